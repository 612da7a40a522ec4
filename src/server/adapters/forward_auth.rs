//! Forward authentication of nginx, Caddy and Traefik, and the HTTP service of Envoy.

use axum::response::IntoResponse as _;
use http::header::{RETRY_AFTER, WWW_AUTHENTICATE};
use http::{HeaderMap, StatusCode};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use portcullis_model::auth::{Credentials, Reason};

use super::call::{AdapterCall, CallError, CallResult, GuessDenial, HttpResult};
use super::messages::{authorization, header};
use super::visitor_groups::{DemandedGroups, GROUPS_HEADER, TENANT_HEADER, VisitorGroups, tenant_header};

pub(super) const USER_HEADER: &str = "remote-user";
pub(super) const CHALLENGE: &str = r#"Basic realm="Portcullis", charset="UTF-8""#;
/// Proxies drop spaces around a header, so `admin ` would become `admin`.
const ESCAPED: &AsciiSet = &CONTROLS.add(b' ').add(b'%');

/// A visitor whose login is allowed.
pub(super) enum KnownVisitor {
    /// The fields are the values of [`USER_HEADER`], [`GROUPS_HEADER`] and [`TENANT_HEADER`].
    Admitted {
        user: String,
        groups: String,
        tenant: String,
    },
    /// The visitor is in none of the groups that the proxy demands.
    Outsider,
}

/// The method, the query and the path behind the adapter's name can be the visitor's, so they decide nothing.
pub(super) async fn serve(call: &AdapterCall<'_>, headers: &HeaderMap, demanded: Option<DemandedGroups>) -> HttpResult {
    // The proxy has added the last address. The visitor can invent the others.
    let addresses = header(headers, "x-forwarded-for");
    let address = addresses.rsplit(',').next().unwrap_or_default();
    let visitor = Credentials {
        peer_host: address.trim().to_owned(),
        ..Credentials::default()
    };
    let result = log_in(call, &header(headers, "authorization"), visitor, demanded).await;
    // nginx would turn status 429 into 500.
    let retry_after = GuessDenial::of(&result).map(|limit| [(RETRY_AFTER, limit.seconds())]);
    Ok(match call.outcome(result)? {
        // Envoy takes 204 for a denial.
        Some(KnownVisitor::Admitted { user, groups, tenant }) => {
            let headers = [(USER_HEADER, user), (GROUPS_HEADER, groups), (TENANT_HEADER, tenant)];
            (StatusCode::OK, headers).into_response()
        }
        Some(KnownVisitor::Outsider) => StatusCode::FORBIDDEN.into_response(),
        None => (StatusCode::UNAUTHORIZED, retry_after, [(WWW_AUTHENTICATE, CHALLENGE)]).into_response(),
    })
}

/// Decides about a visitor with this `Authorization` header.
pub(super) async fn log_in(
    call: &AdapterCall<'_>,
    header: &str,
    mut visitor: Credentials,
    demanded: Option<DemandedGroups>,
) -> CallResult<KnownVisitor> {
    let sent = match authorization(header) {
        Err(CallError::Malformed(why)) => {
            call.refuse(visitor, why);
            return Err(CallError::Denied);
        }
        read => read?,
    };
    visitor.username = sent.username;
    visitor.password = sent.password;
    visitor.is_bearer = sent.is_bearer;
    visitor.is_beyond_rules = true;
    let mut named = Credentials {
        username: visitor.username.clone(),
        listener: visitor.listener.clone(),
        peer_host: visitor.peer_host.clone(),
        ..Credentials::default()
    };
    let identity = call.log_in(visitor).await?;
    // A token proves its subject, but not the user name beside it.
    if let Some(subject) = &identity.subject {
        named.username.clone_from(subject);
    }

    let mut groups = VisitorGroups::of(&identity, call.only_namespace.as_deref());
    if let Some(demanded) = &demanded
        && let Err(why) = groups.require(demanded)
    {
        call.login.list_denial(&call.request(named), Reason::NotAuthorized, why);
        return Ok(KnownVisitor::Outsider);
    }
    Ok(KnownVisitor::Admitted {
        user: utf8_percent_encode(&named.username, ESCAPED).to_string(),
        groups: groups.header(),
        tenant: tenant_header(&identity, call.only_namespace.as_deref()),
    })
}
