//! The addresses at which a broker or proxy reaches the nodes.

use std::fmt;
use std::net::IpAddr;

use axum::http::Uri;
use portcullis_cluster::NodeStatus;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct AdapterAddress {
    pub(super) has_tls: bool,
    /// An IPv6 address has its brackets.
    pub(super) host: String,
    pub(super) port: u16,
}

impl Default for AdapterAddress {
    fn default() -> Self {
        Self {
            has_tls: false,
            host: "127.0.0.1".to_owned(),
            port: 7603,
        }
    }
}

impl AdapterAddress {
    /// Accepts only what is safe in every configuration file.
    pub(super) fn parse(url: &str) -> Option<Self> {
        let (scheme, authority) = url.trim_end_matches('/').split_once("://")?;
        let has_tls = scheme == "https";
        let is_plain = authority
            .chars()
            .all(|letter| letter.is_ascii_alphanumeric() || ".-_:[]".contains(letter));
        if !is_plain || !["http", "https"].contains(&scheme) {
            return None;
        }

        let uri: Uri = url.parse().ok()?;
        let host = uri.host().filter(|host| !host.is_empty())?;
        let port = match authority.strip_prefix(host)? {
            "" if has_tls => 443,
            "" => 80,
            _ => uri.port_u16()?,
        };
        Some(Self {
            has_tls,
            host: host.to_owned(),
            port,
        })
    }

    pub(super) fn scheme(&self) -> &'static str {
        if self.has_tls { "https" } else { "http" }
    }

    pub(super) fn ip(&self) -> Option<IpAddr> {
        self.host.trim_matches(['[', ']']).parse().ok()
    }

    pub(super) fn is_loopback(&self) -> bool {
        self.host == "localhost" || self.ip().is_some_and(|ip| ip.is_loopback())
    }

    fn is_unspecified(&self) -> bool {
        self.ip().is_some_and(|ip| ip.is_unspecified())
    }
}

impl fmt::Display for AdapterAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}:{}", self.scheme(), self.host, self.port)
    }
}

/// The open ports for adapters.
#[derive(Debug, Default)]
pub(super) struct AdapterPorts {
    /// The address of this node comes first. The list is empty if every node has its port off.
    pub(super) addresses: Vec<AdapterAddress>,
    /// Whether no node takes connections from other machines.
    pub(super) is_local: bool,
}

impl AdapterPorts {
    /// `browser_host` is the `Host` header of the request.
    pub(super) fn of(mut nodes: Vec<NodeStatus>, this_node: u64, browser_host: &str) -> Self {
        nodes.sort_by_key(|node| (!node.answered, node.id != this_node));
        let urls = nodes.iter().filter_map(|node| {
            Some((
                node.report.as_ref()?.adapters_url.as_deref()?,
                &*node.member.api_address,
            ))
        });
        Self::new(urls, browser_host)
    }

    /// `nodes` yields the URL at which the adapters of each node listen, with the address of its API.
    fn new<'a>(nodes: impl Iterator<Item = (&'a str, &'a str)>, browser_host: &str) -> Self {
        let open: Vec<_> = nodes
            .filter_map(|(url, api)| Some((AdapterAddress::parse(url)?, api)))
            .collect();
        let mut ports = Self {
            addresses: Vec::new(),
            is_local: open.iter().all(|(address, _)| address.is_loopback()),
        };
        for (mut address, api) in open {
            if address.is_loopback() && !ports.is_local {
                continue;
            }
            if address.is_unspecified() {
                address.host = reachable_host(api, browser_host);
            }
            if !ports.addresses.contains(&address) {
                ports.addresses.push(address);
            }
        }
        ports
    }
}

/// A host for a port that listens on all addresses: that of the API, or else the one that the browser uses. Loopback is the last choice.
fn reachable_host(api: &str, browser_host: &str) -> String {
    let mut known: Vec<_> = [api, browser_host]
        .iter()
        .filter_map(|host| AdapterAddress::parse(&format!("http://{host}")))
        .collect();
    known.retain(|other| !other.is_unspecified());
    known.sort_by_key(AdapterAddress::is_loopback);
    known.into_iter().next().unwrap_or_default().host
}

#[cfg(test)]
mod tests {
    use super::{AdapterAddress, AdapterPorts};

    #[test]
    fn a_port_gets_a_host_that_a_broker_can_reach() {
        let all = "https://0.0.0.0:7603";
        let local = "http://127.0.0.1:7603";
        for (nodes, expected, is_local) in [
            (
                &[(all, "n1:7600"), ("http://[::]:1", "[fd00::2]:7600")][..],
                "https://n1:7603 http://[fd00::2]:1",
                false,
            ),
            (&[(all, "127.0.0.1:7600")], "https://dashboard:7603", false),
            (&[(local, "n1:7600"), (all, "n2:7600")], "https://n2:7603", false),
            (&[(local, "n1:7600"), (local, "n2:7600"), ("", "n3:7600")], local, true),
            (&[("", "n1:7600")], "", true),
        ] {
            let ports = AdapterPorts::new(nodes.iter().copied(), "dashboard:7602");
            let urls: Vec<_> = ports.addresses.iter().map(ToString::to_string).collect();
            assert_eq!((&*urls.join(" "), ports.is_local), (expected, is_local));
        }
    }

    #[test]
    fn an_address_has_only_a_scheme_a_host_and_a_port() {
        assert_eq!(
            AdapterAddress::parse("https://auth.example/").unwrap().to_string(),
            "https://auth.example:443"
        );
        for url in [
            "n1:7603",
            "ftp://n1",
            "http://",
            "http://a@n1",
            "http://n1/x",
            "http://n1;x",
            "http://n1:99999",
        ] {
            assert_eq!(AdapterAddress::parse(url), None, "{url}");
        }
    }
}
