//! Refuses requests for unknown host names. Otherwise a web page could point its own name at a node (DNS rebinding).

use std::net::IpAddr;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use http::StatusCode;
use http::header::HOST;
use http::uri::Authority;

const REFUSAL: &str = "This node does not serve this host name. Add it to `http.hosts` in the node's configuration.\n";

pub(super) async fn check_host(State(names): State<Arc<[String]>>, request: Request, next: Next) -> Response {
    if !names_only_served_hosts(&request, &names) {
        return (StatusCode::MISDIRECTED_REQUEST, REFUSAL).into_response();
    }
    next.run(request).await
}

/// Checks the `Host` header and the URI. Health checks of load balancers may name no host at all. Browsers always do.
fn names_only_served_hosts(request: &Request, names: &[String]) -> bool {
    if let Some(header) = request.headers().get(HOST) {
        let authority = Authority::try_from(header.as_bytes());
        let host = authority.as_ref().map_or("", Authority::host);
        if !is_served(host, names) {
            return false;
        }
    }
    request.uri().host().is_none_or(|host| is_served(host, names))
}

fn is_served(host: &str, names: &[String]) -> bool {
    let is_address = host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
    is_address || host.eq_ignore_ascii_case("localhost") || names.iter().any(|name| name.eq_ignore_ascii_case(host))
}
