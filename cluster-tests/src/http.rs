//! The HTTP client with which tests call a node.

use std::time::Duration;

use anyhow::Result;
use reqwest::{Client, ClientBuilder};

/// The HTTP port closes a connection that is idle for ten seconds. A request that is sent at that moment fails, and reqwest does not
/// repeat it. So the client gives up its connection well before.
const MAX_IDLE_TIME: Duration = Duration::from_secs(5);

/// A client for plain HTTP.
pub fn client() -> Result<Client> {
    Ok(builder().build()?)
}

/// The settings of [`client`], for a caller that needs further ones.
pub fn builder() -> ClientBuilder {
    // Reading the CAs of the system would take longer than most requests.
    let builder = Client::builder().no_proxy().tls_certs_only([]);
    builder.pool_idle_timeout(MAX_IDLE_TIME)
}
