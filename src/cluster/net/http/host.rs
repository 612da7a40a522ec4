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
    let is_served = |authority: Option<Authority>| {
        let host = authority.as_ref().map_or("", Authority::host);
        let mut names = names.iter().map(String::as_str).chain(["localhost"]);
        host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok() || names.any(|name| name.eq_ignore_ascii_case(host))
    };
    // Health checks of load balancers may name no host. Browsers always do.
    let in_header = request
        .headers()
        .get(HOST)
        .map(|host| Authority::try_from(host.as_bytes()).ok());
    if in_header
        .into_iter()
        .chain(request.uri().authority().cloned().map(Some))
        .all(is_served)
    {
        next.run(request).await
    } else {
        (StatusCode::MISDIRECTED_REQUEST, REFUSAL).into_response()
    }
}
