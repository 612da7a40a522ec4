//! Explains how to create the first dashboard account with a setup token.

use std::net::IpAddr;

use crate::cli::hosts::{has_address, host, is_loopback};

/// `dashboard_url` comes from the node that created the token; `endpoint` is the address at which the caller reached that node.
pub(in crate::cli) fn instructions(token: &str, dashboard_url: &str, endpoint: &str) -> String {
    let page = setup_page(token, dashboard_url, endpoint);
    format!(
        "To create the first dashboard account, open {page}\nIt has this token, which is valid once, for 24 hours:\n{token}"
    )
}

/// The token is in the fragment, which a browser sends to no server or proxy.
pub(in crate::cli) fn setup_link(token: &str, dashboard_url: &str) -> String {
    format!("{dashboard_url}/setup#token={token}")
}

fn setup_page(token: &str, dashboard_url: &str, endpoint: &str) -> String {
    link_to_open(&setup_link(token, dashboard_url), dashboard_url, endpoint)
}

/// Completes "open …" with a link that begins with `dashboard_url`, which can be empty or name no machine.
pub(in crate::cli) fn link_to_open(link: &str, dashboard_url: &str, endpoint: &str) -> String {
    if dashboard_url.is_empty() {
        let why = "this one has no dashboard: see `http.listen` and `dashboard.enabled`";
        return format!("this page on another node ({why}):\n{link}");
    }
    let called = host(endpoint);
    let host = host(dashboard_url);
    if has_address(&host, IpAddr::is_unspecified) {
        format!("this link:\n{}", link.replacen(&host, &called, 1))
    } else if is_loopback(&host) && !is_loopback(&called) {
        format!("this link on that node's machine:\n{link}")
    } else {
        format!("this link:\n{link}")
    }
}

#[cfg(test)]
mod tests {
    use super::setup_page;

    #[test]
    fn the_setup_page_has_a_host_that_the_caller_can_reach() {
        for (dashboard_url, endpoint, page) in [
            (
                "http://127.0.0.1:7612",
                "http://127.0.0.1:7610",
                "http://127.0.0.1:7612/setup",
            ),
            ("https://node1:443", "https://10.0.0.1:7600", "https://node1:443/setup"),
            ("https://0.0.0.0:7602", "https://node1:7600", "https://node1:7602/setup"),
            (
                "http://[::]:7602",
                "http://[fd00::1]:7600",
                "http://[fd00::1]:7602/setup",
            ),
            (
                "http://127.0.0.1:7602",
                "https://node1:7600",
                "on that node's machine:\nhttp://127.0.0.1:7602/setup",
            ),
        ] {
            let text = setup_page("pcs_a", dashboard_url, endpoint);
            assert!(text.ends_with(&format!("{page}#token=pcs_a")), "{text}");
        }
    }

    #[test]
    fn a_node_without_a_dashboard_refers_to_another_node() {
        assert!(setup_page("pcs_a", "", "http://127.0.0.1:7600").contains("another node"));
    }
}
