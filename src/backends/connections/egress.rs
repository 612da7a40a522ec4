//! Where backends may connect, and which servers may receive a named secret.

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use ipnet::IpNet;
use reqwest::Url;
use serde_json::Value;

use crate::lookups::json::as_list;
use crate::secrets::values::named_secrets;

/// These addresses are denied for the whole process, like a firewall.
pub(crate) static DENIED: ArcSwapOption<DeniedAddresses> = ArcSwapOption::const_empty();

/// The settings of all backends that name a server.
const SERVER_FIELDS: [&str; 8] = [
    "/server",
    "/servers",
    "/url",
    "/endpoint",
    "/health_check",
    "/oauth2/token_endpoint",
    "/proxy",
    "/oauth2/proxy",
];

/// How long a node tries to resolve the name of a server behind a proxy.
const PROXIED_LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);

/// The allowed servers of each named secret.
pub(crate) type SecretHosts = BTreeMap<String, Vec<String>>;

pub(crate) struct DeniedAddresses {
    pub(crate) networks: Vec<IpNet>,
    /// Where this node listens.
    pub(crate) own: Vec<SocketAddr>,
}

impl DeniedAddresses {
    fn check(&self, address: SocketAddr) -> io::Result<()> {
        let ip = address.ip().to_canonical();
        // Only an address of this machine can be bound.
        let is_own =
            |own: &SocketAddr| own.ip() == ip || (own.ip().is_unspecified() && UdpSocket::bind((ip, 0)).is_ok());
        if self.networks.iter().any(|network| network.contains(&ip)) {
            Err(io::Error::other(format!("`backends.deny_addresses` forbids {ip}")))
        } else if self.own.iter().any(|own| own.port() == address.port() && is_own(own)) {
            Err(io::Error::other(format!("{address} is a port of this node")))
        } else {
            Ok(())
        }
    }
}

pub(crate) fn check_address(address: SocketAddr) -> io::Result<()> {
    DENIED.load().as_ref().map_or(Ok(()), |denied| denied.check(address))
}

/// The allowed addresses of a host. The caller must connect to these, because a second lookup could return others.
pub(crate) async fn resolve(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    let mut error = io::Error::new(io::ErrorKind::NotFound, "the host name has no address");
    let found = tokio::net::lookup_host((host, port)).await?;
    let mut allowed = Vec::new();
    for address in found {
        match check_address(address) {
            Ok(()) => allowed.push(address),
            Err(denied) => error = denied,
        }
    }
    if allowed.is_empty() { Err(error) } else { Ok(allowed) }
}

/// Checks a server behind a proxy. All its addresses must be allowed, because the proxy chooses. A name that this node cannot resolve
/// passes: such networks are the reason for a proxy.
pub(crate) async fn check_proxied(host: &str, port: u16) -> io::Result<()> {
    match tokio::time::timeout(PROXIED_LOOKUP_TIMEOUT, tokio::net::lookup_host((host, port))).await {
        Ok(Ok(mut found)) => found.try_for_each(check_address),
        _ => Ok(()),
    }
}

/// The servers in the stored settings of an authenticator, as `host:port`.
pub fn receivers(settings: &str) -> Vec<String> {
    receivers_in(&serde_json::from_str(settings).unwrap_or_default())
}

pub(crate) fn receivers_in(settings: &Value) -> Vec<String> {
    let mut servers = Vec::new();
    for path in SERVER_FIELDS {
        let Some(value) = settings.pointer(path) else {
            continue;
        };
        let is_address = path.starts_with("/server");
        for text in as_list(value).iter().filter_map(Value::as_str) {
            if is_address {
                servers.extend(text.split(',').filter(|text| !text.is_empty()).map(str::to_owned));
            } else if let Ok(url) = Url::parse(text) {
                let host = url.host_str().unwrap_or_default();
                let port = url.port_or_known_default().unwrap_or(0);
                servers.push(format!("{host}:{port}"));
            }
        }
    }
    servers
}

/// Refuses settings that use a bound secret with another server, or without a server.
pub(crate) fn check_secret_hosts(hosts: &SecretHosts, settings: &str) -> Result<(), String> {
    for (name, allowed) in named_secrets(settings)
        .iter()
        .filter_map(|secret| hosts.get_key_value(&secret.name))
    {
        let servers = receivers(settings);
        let is_allowed = |server: &String| allowed.iter().any(|one| one.eq_ignore_ascii_case(server));
        if servers.is_empty() != allowed.is_empty() || !servers.iter().all(is_allowed) {
            return Err(format!(
                "`backends.secret_hosts` does not allow `{name}` for {servers:?}"
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn metadata_services_and_own_ports_are_denied() {
        let denied = DeniedAddresses {
            networks: crate::Settings::default().deny_addresses,
            own: vec!["0.0.0.0:7601".parse().unwrap()],
        };
        for address in [
            "169.254.169.254:80",
            "[::ffff:169.254.169.254]:80",
            "0.0.0.0:80",
            "[fe80::1]:80",
            "127.0.0.2:7601",
        ] {
            assert!(denied.check(address.parse().unwrap()).is_err(), "{address}");
        }
        for address in ["127.0.0.1:5432", "198.51.100.7:7601"] {
            denied.check(address.parse().unwrap()).unwrap();
        }
    }

    #[test]
    fn a_bound_secret_goes_only_to_its_servers() {
        let hosts = SecretHosts::from([("file:db/key".into(), vec!["db:443".into()])]);
        for (settings, is_allowed) in [
            (json!({"server": "DB:443", "password": "file:db/key"}), true),
            (json!({"url": "https://db/x", "headers": {"a": "file:db/key"}}), true),
            (json!({"server": "evil:443", "password": "file:other"}), true),
            (json!({"server": "evil:443", "password": "file://db/.//key"}), false),
            (
                json!({"servers": ["db:443", "evil:1"], "password": "file:db/key"}),
                false,
            ),
            (json!({"secret": "file:db/key"}), false),
            (
                json!({"url": "https://db", "proxy": "http://evil:1", "secrets": {"a": "file:db/key"}}),
                false,
            ),
            (
                json!({"url": "https://db", "oauth2": {"proxy": "http://evil:1", "client_secret": "file:db/key"}}),
                false,
            ),
        ] {
            assert_eq!(
                check_secret_hosts(&hosts, &settings.to_string()).is_ok(),
                is_allowed,
                "{settings}"
            );
        }
    }
}
