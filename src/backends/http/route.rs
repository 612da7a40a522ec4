//! Finds the addresses that an HTTP client connects to: those of the server, or of its proxy.

use std::io;
use std::net::SocketAddr;

use reqwest::Url;
use reqwest::dns::{Addrs, Name, Resolve, Resolving};

use super::proxy::ProxySettings;
use crate::connections::address::Address;
use crate::connections::egress;
use crate::connections::ssl::Ssl;

/// The name or address in a URL, without brackets.
pub(super) fn host(url: &Url) -> String {
    url.host_str().unwrap_or_default().trim_matches(['[', ']']).to_owned()
}

pub(super) fn address_of(url: &Url) -> Address {
    Address {
        host: host(url),
        port: url.port_or_known_default().unwrap_or_default(),
    }
}

/// The way to a server.
#[derive(Clone)]
pub(super) struct Route {
    pub(super) server: Address,
    pub(super) proxy: Option<Address>,
}

impl Route {
    pub(super) fn new(url: &Url, ssl: &Ssl, proxy: &ProxySettings) -> Result<Self, String> {
        Ok(Self {
            server: address_of(url),
            proxy: proxy.address(ssl).map_err(|why| format!("`proxy` {why}"))?,
        })
    }

    /// The addresses to connect to. Fails if the server or the proxy is forbidden.
    pub(super) async fn first_hop(&self) -> io::Result<Vec<SocketAddr>> {
        let Some(proxy) = &self.proxy else {
            return self.server.resolve().await;
        };
        egress::check_proxied(&self.server.host, self.server.port).await?;
        proxy.resolve().await
    }
}

/// Resolves every name to the first hop.
impl Resolve for Route {
    fn resolve(&self, _name: Name) -> Resolving {
        let route = self.clone();
        Box::pin(async move {
            // Port zero keeps the port of the URL.
            let addresses = route.first_hop().await?.into_iter();
            Ok(Box::new(addresses.map(|address| SocketAddr::new(address.ip(), 0))) as Addrs)
        })
    }
}
