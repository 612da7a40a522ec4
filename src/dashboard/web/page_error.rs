//! Error pages.

use std::sync::Arc;

use axum::extract::{FromRequestParts as _, Request, State};
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use maud::html;
use portcullis_server::admin::AdminError;
use portcullis_server::words::capitalized;

use super::request::RequestContext;
use crate::app_state::AppState;
use crate::ui::page::page_without_navigation;
use crate::ui::with_code;

/// An error of a page. [`render_errors`] turns it into a page with the browser's theme.
#[derive(Clone, Debug)]
pub(crate) struct PageError {
    status: StatusCode,
    title: &'static str,
    message: String,
    advice: &'static str,
}

impl PageError {
    fn new(status: StatusCode, title: &'static str, message: impl Into<String>, advice: &'static str) -> Self {
        Self {
            status,
            title,
            message: message.into(),
            advice,
        }
    }

    pub(crate) fn no_such_page() -> Self {
        let message = "There is no page at this address.";
        let advice = "Check the address.";
        Self::new(StatusCode::NOT_FOUND, "Not found", message, advice)
    }

    pub(crate) fn expired(message: impl Into<String>) -> Self {
        let advice = "Start again from the overview.";
        Self::new(StatusCode::GONE, "Expired", message, advice)
    }

    pub(crate) fn forbidden(why: &str) -> Self {
        let advice = "Ask an admin of this cluster for another role.";
        Self::new(StatusCode::FORBIDDEN, "Not allowed", why, advice)
    }

    pub(crate) fn foreign_origin() -> Self {
        let message = "The request came from another site and was refused.";
        let advice = "Open the dashboard at this node's own address and try again.";
        Self::new(StatusCode::FORBIDDEN, "Request refused", message, advice)
    }

    pub(crate) fn invalid_request(message: impl Into<String>) -> Self {
        let advice = "Go back, reload the page and try again.";
        Self::new(StatusCode::BAD_REQUEST, "Invalid request", message, advice)
    }

    pub(crate) fn disk_full(message: impl Into<String>) -> Self {
        let advice = "Free space in the temporary folder of this node, or use another node.";
        Self::new(StatusCode::INSUFFICIENT_STORAGE, "No disk space", message, advice)
    }

    pub(crate) fn too_many(message: impl Into<String>) -> Self {
        let advice = "Wait a minute and try again.";
        Self::new(StatusCode::TOO_MANY_REQUESTS, "Too many requests", message, advice)
    }
}

impl From<AdminError> for PageError {
    fn from(error: AdminError) -> Self {
        let (status, title, advice) = match &error {
            AdminError::NotFound { .. } => (
                StatusCode::NOT_FOUND,
                "Not found",
                "It may have been deleted. Reload the list.",
            ),
            AdminError::AlreadyExists { .. } | AdminError::UserExists { .. } => (
                StatusCode::CONFLICT,
                "Already exists",
                "Choose another name, or edit the existing one.",
            ),
            AdminError::SecretLost { .. } => (
                StatusCode::CONFLICT,
                "Already saved",
                "The form was sent twice. Open it again to get a new secret.",
            ),
            AdminError::RevisionMismatch { .. } => (
                StatusCode::PRECONDITION_FAILED,
                "Changed by another editor",
                "Reload the page to see the current state, and try again.",
            ),
            AdminError::Invalid(_) => (StatusCode::UNPROCESSABLE_ENTITY, "Not saved", "Go back and correct it."),
            AdminError::Forbidden(_) => (StatusCode::FORBIDDEN, "Not allowed", "Ask an admin for the role."),
            AdminError::Precondition(_) => (StatusCode::CONFLICT, "Not possible now", "See the cluster page."),
            AdminError::Unavailable { unknown: true, .. } => (
                StatusCode::SERVICE_UNAVAILABLE,
                "Possibly saved",
                "The change may have been saved. Check the current state before you try again.",
            ),
            AdminError::Unavailable { .. } => (
                StatusCode::SERVICE_UNAVAILABLE,
                "Not saved",
                "Nothing can be changed until the cluster has a leader. Try again in a moment.",
            ),
            AdminError::TooLarge { .. } => (StatusCode::PAYLOAD_TOO_LARGE, "Too large", "Send less at once."),
            AdminError::Deadline(_) => (StatusCode::GATEWAY_TIMEOUT, "Timeout", "Try again in a moment."),
            AdminError::Internal(why) => {
                tracing::error!(%why, "request of the dashboard failed");
                let message = "This node could not process the request. See its log.";
                return Self::new(
                    StatusCode::INTERNAL_SERVER_ERROR,
                    "Internal error",
                    message,
                    "Try another node.",
                );
            }
        };
        Self::new(status, title, capitalized(&format!("{error}.")), advice)
    }
}

impl IntoResponse for PageError {
    fn into_response(self) -> Response {
        let mut response = self.status.into_response();
        response.extensions_mut().insert(self);
        response
    }
}

/// Whether axum has refused the request, for example because of an invalid query.
fn is_refused_by_axum(response: &Response) -> bool {
    let content_type = response.headers().get(CONTENT_TYPE);
    let is_text = content_type.is_some_and(|name| name.as_bytes().starts_with(b"text/plain"));
    response.status().is_client_error() && is_text
}

/// Renders error pages.
pub(crate) async fn render_errors(State(app): State<Arc<AppState>>, request: Request, next: Next) -> Response {
    let (mut parts, body) = request.into_parts();
    let Ok(context) = RequestContext::from_request_parts(&mut parts, &app).await;
    let mut response = next.run(Request::from_parts(parts, body)).await;
    let error = match response.extensions_mut().remove::<PageError>() {
        Some(error) => error,
        None if is_refused_by_axum(&response) => PageError::invalid_request("The address or the form is invalid."),
        None => return response,
    };
    let body = html! {
        p { (with_code(&error.message)) }
        p.muted { (error.advice) }
        p { a.button href="/" { "Overview" } }
    };
    (error.status, page_without_navigation(&context, error.title, body)).into_response()
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use axum::extract::{FromRequestParts as _, Query};
    use axum::http::Request;

    use super::{AdminError, IntoResponse as _, PageError, StatusCode, is_refused_by_axum};

    #[test]
    fn an_error_page_explains_the_error_in_a_sentence() {
        let error = PageError::from(AdminError::NotFound {
            kind: "user".into(),
            name: "ann".into(),
        });
        assert_eq!(error.status, StatusCode::NOT_FOUND);
        assert_eq!(error.message, "User `ann` does not exist.");
    }

    #[test]
    fn an_unknown_outcome_is_not_reported_as_a_failure() {
        let error = |unknown| {
            PageError::from(AdminError::Unavailable {
                reason: portcullis_server::admin::UnavailableReason::NoQuorum,
                why: "no quorum".into(),
                retry_after: std::time::Duration::from_secs(1),
                unknown,
            })
        };
        assert_eq!(error(false).title, "Not saved");
        assert_eq!(error(true).title, "Possibly saved");
        assert!(error(true).advice.contains("before you try again"));
    }

    #[tokio::test]
    async fn errors_of_axum_get_an_error_page() {
        let (mut parts, ()) = Request::get("/?revision=many").body(()).unwrap().into_parts();
        let read = Query::<HashMap<String, u64>>::from_request_parts(&mut parts, &()).await;
        assert!(is_refused_by_axum(&read.unwrap_err().into_response()));
        assert!(!is_refused_by_axum(&(StatusCode::OK, "fine").into_response()));
        assert!(!is_refused_by_axum(&StatusCode::UNAUTHORIZED.into_response()));
    }

    #[test]
    fn internal_errors_are_not_shown() {
        let error = PageError::from(AdminError::Internal("/var/lib/secret: no such file".into()));
        assert!(!error.message.contains("secret"), "{}", error.message);
    }
}
