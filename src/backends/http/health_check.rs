//! The health check of an HTTP server.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::select_ok;
use portcullis_model::auth::{ProviderError, Reason};
use portcullis_model::text::deepest_cause;
use reqwest::{Method, Url};
use rustls::pki_types::ServerName;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use super::client::{HttpClient, describe};
use super::proxy::ProxySettings;
use super::route::{Route, host};
use crate::SecretFolder;
use crate::connections::ssl::Ssl;

/// Checks that a server or its proxy can be reached, without sending a login.
pub(super) struct HealthCheck {
    route: Route,
    /// The check includes a handshake if the URL has https and there is no proxy.
    tls: Option<TlsHandshake>,
    connect_timeout: Duration,
    /// Sends the request of the `health_check` setting.
    client: Option<HttpClient>,
}

struct TlsHandshake {
    connector: TlsConnector,
    name: ServerName<'static>,
}

impl HealthCheck {
    /// Reads files, so it must not run on an async thread. Does not connect.
    pub(super) fn new(
        server: &Url,
        ssl: &Ssl,
        proxy: &ProxySettings,
        secrets_dir: &SecretFolder,
        connect_timeout: Duration,
        client: Option<HttpClient>,
    ) -> Result<Self, String> {
        let route = Route::new(server, ssl, proxy)?;
        let tls = if server.scheme() == "https" && route.proxy.is_none() {
            let name = match ssl.server_name_indication.as_str() {
                "" => host(server),
                name => name.to_owned(),
            };
            let config = Arc::new(ssl.material(secrets_dir)?.client_config()?);
            let name = ServerName::try_from(name).map_err(|error| error.to_string())?;
            Some(TlsHandshake {
                connector: TlsConnector::from(config),
                name,
            })
        } else {
            None
        };
        Ok(Self {
            route,
            tls,
            connect_timeout,
            client,
        })
    }

    /// Opens and closes a connection, then sends the request of the settings. The result of that request does not stop logins.
    pub(super) async fn run(&self) -> Result<(), ProviderError> {
        let Ok(connected) = timeout(self.connect_timeout, self.connect()).await else {
            let why = format!("no connection within {:?}", self.connect_timeout);
            return Err(ProviderError::new(Reason::BackendTimeout, why));
        };
        connected.map_err(|error| ProviderError::new(Reason::BackendUnavailable, deepest_cause(&error)))?;

        let Some(client) = &self.client else {
            return Ok(());
        };
        let why = match client.request(Method::GET).send().await {
            Ok(response) if !response.status().is_server_error() => return Ok(()),
            Ok(response) => format!("the health check returned status {}", response.status().as_u16()),
            Err(error) => format!("the health check failed: {}", describe(error)),
        };
        Err(ProviderError::health_check(why))
    }

    async fn connect(&self) -> io::Result<()> {
        // Tries all addresses at once, because one reachable address is enough for logins.
        let addresses = self.route.first_hop().await?.into_iter();
        let attempts: Vec<_> = addresses.map(|address| Box::pin(TcpStream::connect(address))).collect();

        let (stream, _others) = select_ok(attempts).await?;
        if let Some(TlsHandshake { connector, name }) = &self.tls {
            let mut stream = connector.connect(name.clone(), stream).await?;
            // Errors do not matter: the server was reached.
            let _closed = stream.shutdown().await;
        }
        Ok(())
    }
}
