//! Refuses requests for unknown host names. Otherwise a web page could point its own name at a node (DNS rebinding).

use std::net::IpAddr;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use http::StatusCode;
use http::header::HOST;
use http::uri::Authority;

use crate::net::reload::ServedCertificate;

const REFUSAL: &str = "This node does not serve this host name. Add it to `http.hosts` in the node's configuration.\n";
/// Load balancers send names of their own choice, and these paths show no data.
const HEALTH_PATHS: [&str; 2] = ["/healthz", "/readyz"];

/// The names that a port serves besides `localhost` and IP addresses.
pub(super) struct ServedHosts {
    pub(super) names: Vec<String>,
    pub(super) certificate: ServedCertificate,
}

pub(super) async fn check_host(State(hosts): State<Arc<ServedHosts>>, request: Request, next: Next) -> Response {
    if !HEALTH_PATHS.contains(&request.uri().path()) && !hosts.cover(&request) {
        return (StatusCode::MISDIRECTED_REQUEST, REFUSAL).into_response();
    }
    next.run(request).await
}

impl ServedHosts {
    /// Checks the `Host` header and the URI. Programs may name no host at all. Browsers always do.
    fn cover(&self, request: &Request) -> bool {
        if let Some(header) = request.headers().get(HOST) {
            let authority = Authority::try_from(header.as_bytes());
            if !self.contain(authority.as_ref().map_or("", Authority::host)) {
                return false;
            }
        }
        request.uri().host().is_none_or(|host| self.contain(host))
    }

    fn contain(&self, host: &str) -> bool {
        let is_address = host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
        is_address
            || host.eq_ignore_ascii_case("localhost")
            || self.names.iter().any(|name| name.eq_ignore_ascii_case(host))
            || self.certificate.is_valid_for(host)
    }
}
