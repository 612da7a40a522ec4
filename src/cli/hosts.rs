//! The host of a URL, and whether it is this machine.

use std::net::IpAddr;

use http::Uri;

/// Returns the host of a URL. An IPv6 address keeps its brackets.
pub(super) fn host(url: &str) -> String {
    let uri = url.parse::<Uri>().unwrap_or_default();
    uri.host().unwrap_or_default().to_owned()
}

pub(super) fn is_loopback(host: &str) -> bool {
    host == "localhost" || has_address(host, IpAddr::is_loopback)
}

pub(super) fn has_address(host: &str, property: impl Fn(&IpAddr) -> bool) -> bool {
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    address.is_ok_and(|address| property(&address))
}
