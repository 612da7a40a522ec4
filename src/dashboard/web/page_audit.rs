//! Records submitted forms, sensitive pages and denied requests in the audit log.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::{Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use portcullis_cluster::net::client_address;
use portcullis_server::audit;
use portcullis_server::audit::{AuditClass, AuditEvent, AuditOutcome};

use super::cookies;
use super::origin::changes_data;
use super::page_error::PageError;
use super::request::SESSION_COOKIE;
use crate::app_state::AppState;

pub(crate) async fn record(State(app): State<Arc<AppState>>, request: Request, next: Next) -> Response {
    let admin = &app.admin;
    let path = request.uri().path();
    let class = audit_class(request.method(), path);
    let session = cookies::read(request.headers(), SESSION_COOKIE).and_then(|secret| admin.sign_in.session(&secret));
    let event = AuditEvent {
        method: format!("{} {path}", request.method()),
        address: client_address(request.extensions())
            .map(|ip| ip.to_canonical().to_string())
            .unwrap_or_default(),
        interface: "dashboard".to_owned(),
        ..session
            .map(|session| admin.history.event_by(&session.account.name))
            .unwrap_or_default()
    };

    let call = async {
        let response = match admin.context.require_audit(class) {
            Ok(()) => next.run(request).await,
            Err(error) => PageError::from(error).into_response(),
        };
        audit::annotate(|event| set_outcome(event, class, response.status()));
        response
    };
    admin.context.audit.record_call(class, Box::new(event), call).await
}

fn audit_class(method: &Method, path: &str) -> AuditClass {
    if changes_data(method, path) {
        AuditClass::Change
    } else if path.starts_with("/operators") {
        AuditClass::Sensitive
    } else if path == "/changes/events" {
        AuditClass::Read
    } else {
        AuditClass::Unrecorded
    }
}

/// An operation may have set the outcome already, because a form that fails can still redirect.
fn set_outcome(event: &mut AuditEvent, class: AuditClass, status: StatusCode) {
    if !event.outcome.is_empty() {
        return;
    }

    let is_anonymous = event.actor.is_empty() && event.action.is_empty() && class != AuditClass::Unrecorded;
    let (outcome, reason) = if status == StatusCode::FORBIDDEN {
        (AuditOutcome::Denied, "PERMISSION_DENIED".to_owned())
    } else if is_anonymous {
        (AuditOutcome::Denied, "UNAUTHENTICATED".to_owned())
    } else if status >= StatusCode::BAD_REQUEST {
        (AuditOutcome::Failed, status.to_string())
    } else {
        (AuditOutcome::Ok, String::new())
    };
    event.outcome = outcome.into();
    event.reason = reason;
}
