//! Opens the ports of a node.

use std::net::SocketAddr;

use portcullis_cluster::net;
use portcullis_cluster::net::TlsSettings;
use tokio::net::TcpListener;

use super::{NodeError, start_error};
use crate::config::Settings;

/// The open ports, and the addresses at which others reach them.
pub(super) struct Listeners {
    pub(super) api: TcpListener,
    pub(super) peer: TcpListener,
    pub(super) http: Option<TcpListener>,
    pub(super) adapters: Option<TcpListener>,
    pub(super) api_address: String,
    pub(super) peer_address: String,
    pub(super) http_address: String,
}

impl Listeners {
    pub(super) async fn open(settings: &Settings) -> Result<Self, NodeError> {
        let api = bind("api.listen", &settings.api.listen).await?;
        let peer = bind("peer.listen", &settings.peer.listen).await?;
        let http = bind_if_set("http.listen", &settings.http.listen).await?;
        let adapters = bind_if_set("adapters.listen", &settings.adapters.listen).await?;

        let api_address = advertised_address(&settings.api.advertise, &settings.api.listen, api.local_addr());
        let peer_address = advertised_address(&settings.peer.advertise, &settings.peer.listen, peer.local_addr());
        let http_address = http
            .as_ref()
            .map(|http| advertised_address(&settings.http.advertise, &settings.http.listen, http.local_addr()))
            .unwrap_or_default();
        Ok(Self {
            api,
            peer,
            http,
            adapters,
            api_address,
            peer_address,
            http_address,
        })
    }

    pub(super) fn addresses(&self) -> Vec<SocketAddr> {
        let all = [&self.api, &self.peer]
            .into_iter()
            .chain(&self.http)
            .chain(&self.adapters);
        all.filter_map(|listener| listener.local_addr().ok()).collect()
    }

    /// Returns the URL at which the adapters listen, or nothing if they are disabled.
    pub(super) fn adapters_url(&self, settings: &Settings) -> String {
        let Some(port) = &self.adapters else {
            return String::new();
        };
        let address = advertised_address("", &settings.adapters.listen, port.local_addr());
        format!("{}://{address}", scheme(&settings.adapters.tls))
    }

    /// Returns the address of the dashboard, or nothing if it is disabled.
    pub(super) fn dashboard_url(&self, settings: &Settings) -> String {
        if self.http.is_none() || !settings.dashboard.enabled {
            return String::new();
        }
        if !settings.dashboard.url.is_empty() {
            return settings.dashboard.public_url().to_owned();
        }
        format!("{}://{}", scheme(&settings.http.tls), self.http_address)
    }
}

pub(super) fn scheme(tls: &TlsSettings) -> &'static str {
    if tls.is_enabled() { "https" } else { "http" }
}

async fn bind(key: &str, address: &str) -> Result<TcpListener, NodeError> {
    let problem = format!("cannot listen on `{address}` (`{key}`)");
    net::listen(address).await.map_err(start_error(&problem))
}

/// An empty address disables a port.
async fn bind_if_set(key: &str, address: &str) -> Result<Option<TcpListener>, NodeError> {
    if address.is_empty() {
        return Ok(None);
    }
    Ok(Some(bind(key, address).await?))
}

/// Returns the address for others as far as the configuration says it, without opening the port.
pub(crate) fn configured_address(advertise: &str, listen: &str) -> String {
    let address = if advertise.is_empty() { listen } else { advertise };
    address.to_owned()
}

/// Returns the address for others: as configured, or else the own one with the real port.
fn advertised_address(advertise: &str, listen: &str, bound: std::io::Result<SocketAddr>) -> String {
    if !advertise.is_empty() {
        return advertise.to_owned();
    }
    match bound {
        Ok(bound) if listen.ends_with(":0") => bound.to_string(),
        _ => listen.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::{Listeners, Settings, advertised_address, bind};

    #[tokio::test]
    async fn the_dashboard_has_an_address_unless_it_or_http_is_disabled() {
        let mut settings = Settings::default();
        for listen in [
            &mut settings.api.listen,
            &mut settings.peer.listen,
            &mut settings.http.listen,
            &mut settings.adapters.listen,
        ] {
            *listen = "127.0.0.1:0".into();
        }
        let mut listeners = Listeners::open(&settings).await.unwrap();
        let address = listeners.http_address.clone();
        assert_eq!(listeners.dashboard_url(&settings), format!("http://{address}"));
        settings.http.tls.cert = "http.pem".into();
        assert_eq!(listeners.dashboard_url(&settings), format!("https://{address}"));
        settings.dashboard.enabled = false;
        assert_eq!(listeners.dashboard_url(&settings), "");
        settings.dashboard.enabled = true;
        listeners.http = None;
        assert_eq!(listeners.dashboard_url(&settings), "");
    }

    #[test]
    fn a_node_advertises_the_configured_address_or_its_own() {
        let bound = || Ok("127.0.0.1:4711".parse().unwrap());
        assert_eq!(advertised_address("node1:7601", "0.0.0.0:7601", bound()), "node1:7601");
        assert_eq!(advertised_address("", "localhost:7601", bound()), "localhost:7601");
        assert_eq!(advertised_address("", "127.0.0.1:0", bound()), "127.0.0.1:4711");
    }

    #[tokio::test]
    async fn an_address_in_use_is_named_once_with_its_key() {
        let first = bind("api.listen", "127.0.0.1:0").await.unwrap();
        let address = first.local_addr().unwrap().to_string();
        let error = bind("peer.listen", &address).await.unwrap_err().to_string();
        assert!(error.contains(&format!("`{address}` (`peer.listen`)")), "{error}");
        assert_eq!(error.matches("cannot listen on").count(), 1, "{error}");
    }
}
