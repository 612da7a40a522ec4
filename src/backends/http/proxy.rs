//! The forward proxy of an HTTP client.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use portcullis_model::fields::{DependentField, Violation, check_dependent, section};
use reqwest::header::HeaderValue;
use reqwest::{Proxy, Url};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::route::address_of;
use crate::SecretFolder;
use crate::connections::address::Address;
use crate::connections::ssl::Ssl;
use crate::secrets::values::SecretSource;

/// The fields that name a proxy.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(transform = section("Proxy", &["proxy", "proxy_username", "proxy_password"]))]
pub(crate) struct ProxySettings {
    /// # Proxy
    /// Optional. Such as `http://proxy.internal:3128`.
    proxy: String,
    /// # Proxy user
    /// If the proxy asks for a login.
    proxy_username: String,
    /// # Proxy password
    proxy_password: SecretSource,
}

impl ProxySettings {
    pub(crate) fn is_set(&self) -> bool {
        !self.proxy.is_empty()
    }

    /// `ssl` has the TLS settings for the server behind the proxy.
    pub(crate) fn check(&self, ssl: &Ssl, violations: &mut Vec<Violation>) {
        let has_user = !self.proxy_username.is_empty();
        let has_password = !self.proxy_password.is_empty();
        let fields = [
            DependentField::required("proxy_username", has_user, self.is_set() && (has_user || has_password)),
            DependentField::optional("proxy_password", has_password, self.is_set()),
        ];
        check_dependent("proxy", &fields, violations);
        if let Err(why) = self.address(ssl) {
            violations.push(Violation::new("proxy", why));
        }
    }

    /// Returns `None` if no proxy is set.
    pub(super) fn address(&self, ssl: &Ssl) -> Result<Option<Address>, String> {
        if !self.is_set() {
            return Ok(None);
        }
        let url = Url::parse(&self.proxy).ok();
        let url = url.filter(|url| url.scheme() == "http" && url.path() == "/" && url.query().is_none());
        let url = url.ok_or("must have the form `http://HOST:PORT`")?;
        if !url.username().is_empty() || url.password().is_some() {
            return Err("must not have a user name or password: use `proxy_username` and `proxy_password`".to_owned());
        }
        // The proxy would connect to that name, which `backends.secret_hosts` does not cover.
        if !ssl.server_name_indication.is_empty() {
            return Err("does not work with `server_name_indication`: put that name into the URL".to_owned());
        }
        Ok(Some(address_of(&url)))
    }

    /// The proxy for reqwest. Its name is made up, so that reqwest asks the client's resolver before each connection, even if the proxy
    /// has an IP address. Reads files, so it must not run on an async thread.
    pub(super) fn open(&self, port: u16, secrets_dir: &SecretFolder) -> Result<Proxy, String> {
        let proxy = Proxy::all(format!("http://proxy.invalid:{port}")).map_err(|error| error.to_string())?;
        if self.proxy_username.is_empty() {
            return Ok(proxy);
        }
        let password = self.proxy_password.resolve(secrets_dir)?;
        let authorization = basic_authorization(self.proxy_username.as_bytes(), password.expose())?;
        Ok(proxy.custom_http_auth(authorization))
    }
}

/// The value of a header for Basic authentication (RFC 7617).
pub(super) fn basic_authorization(user: &[u8], password: &[u8]) -> Result<HeaderValue, String> {
    let encoded = STANDARD.encode([user, b":", password].concat());
    let mut value = HeaderValue::from_str(&format!("Basic {encoded}")).map_err(|error| error.to_string())?;
    value.set_sensitive(true);
    Ok(value)
}
