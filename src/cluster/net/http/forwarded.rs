//! Finds the address of a client behind the reverse proxies that the operator trusts.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use http::HeaderMap;
use ipnet::IpNet;
use portcullis_model::auth::parse_network;

const FORWARDED_FOR: &str = "x-forwarded-for";
/// This address stands for one that cannot be read. The address of the proxy would pass the limits of an API key.
const UNKNOWN: IpAddr = IpAddr::V4(Ipv4Addr::UNSPECIFIED);

/// The proxies whose header `X-Forwarded-For` counts. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct TrustedProxies(Arc<[IpNet]>);

impl TrustedProxies {
    /// Leaves out the entries for which [`Self::entry_error`] has an error.
    pub fn new(entries: &[String]) -> Self {
        let valid = entries.iter().filter(|entry| Self::entry_error(entry).is_none());
        Self(valid.filter_map(|entry| parse_network(entry)).collect())
    }

    /// Why a list of proxies cannot have this entry.
    pub fn entry_error(entry: &str) -> Option<&'static str> {
        match parse_network(entry) {
            None => Some("must list addresses or networks, such as 10.0.0.0/8"),
            Some(network) if network.prefix_len() == 0 => {
                Some("must not include all addresses, because every client could then choose its own")
            }
            Some(_) => None,
        }
    }

    pub(super) fn contains(&self, address: IpAddr) -> bool {
        self.0.iter().any(|network| network.contains(&address.to_canonical()))
    }

    /// The client of a request that has come from `peer`. Each proxy appends the address from which it was called, so the client can
    /// have invented all that stands before the last untrusted one.
    pub(super) fn client_of(&self, peer: SocketAddr, headers: &HeaderMap) -> SocketAddr {
        if !self.contains(peer.ip()) {
            return peer;
        }
        let lines = headers.get_all(FORWARDED_FOR).iter().rev();
        let entries = lines.flat_map(|line| line.as_bytes().rsplit(|byte| *byte == b','));
        let mut client = peer.ip();
        for entry in entries {
            client = parse_entry(entry).unwrap_or(UNKNOWN);
            if !self.contains(client) {
                break;
            }
        }
        SocketAddr::new(client, 0)
    }
}

/// Some load balancers add the port.
fn parse_entry(entry: &[u8]) -> Option<IpAddr> {
    let text = str::from_utf8(entry).ok()?.trim();
    let address = match text.parse::<SocketAddr>() {
        Ok(with_port) => with_port.ip(),
        Err(_) => text.trim_matches(['[', ']']).parse().ok()?,
    };
    Some(address.to_canonical())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_client_is_the_last_address_that_is_no_trusted_proxy() {
        let proxies = TrustedProxies::new(&["10.0.0.0/24".to_owned(), "0.0.0.0/0".to_owned()]);
        for (peer, lines, client) in [
            ("192.0.2.1:9", &["198.51.100.1"][..], "192.0.2.1"),
            ("10.0.0.1:9", &[], "10.0.0.1"),
            ("[::ffff:10.0.0.1]:9", &["192.0.2.1"], "192.0.2.1"),
            ("10.0.0.1:9", &["10.0.0.9, 192.0.2.1"], "192.0.2.1"),
            ("10.0.0.1:9", &["ü, 198.51.100.1", "192.0.2.1 ,10.0.0.2"], "192.0.2.1"),
            ("10.0.0.1:9", &["192.0.2.1:4711"], "192.0.2.1"),
            ("10.0.0.1:9", &["[2001:db8::1]:4711"], "2001:db8::1"),
            ("10.0.0.1:9", &["192.0.2.1, unknown"], "0.0.0.0"),
        ] {
            let mut headers = HeaderMap::new();
            for line in lines {
                headers.append(FORWARDED_FOR, line.as_bytes().try_into().unwrap());
            }
            let found = proxies.client_of(peer.parse().unwrap(), &headers);
            assert_eq!(found.ip().to_string(), client, "{peer} {lines:?}");
        }
    }
}
