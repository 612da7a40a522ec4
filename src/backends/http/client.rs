//! HTTP clients of backends, with limits on size, time and redirects.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use portcullis_model::text::deepest_cause;
use reqwest::header::{CONTENT_TYPE, HOST, HeaderMap, HeaderValue};
use reqwest::redirect::Policy;
use reqwest::{Client, ClientBuilder, Method, RequestBuilder, Response, Url};

use super::proxy::ProxySettings;
use super::route::{Route, host};
use crate::SecretFolder;
use crate::connections::egress;
use crate::connections::ssl::Ssl;

pub(crate) const JSON: &str = "application/json";
/// A cancelled request does not close an HTTP/2 connection. So a ping tests a connection that has requests and is silent for this long.
const PING_INTERVAL: Duration = Duration::from_secs(1);
const PING_TIMEOUT: Duration = Duration::from_secs(2);

/// A client of one server.
pub(crate) struct HttpClient {
    client: Client,
    url: Url,
    headers: HeaderMap,
}

impl HttpClient {
    /// `configure` sets timeouts. Redirects are off by default. Reads files, so it must not run on an async thread.
    pub(crate) fn new(
        mut url: Url,
        mut headers: HeaderMap,
        ssl: &Ssl,
        proxy: &ProxySettings,
        secrets_dir: &SecretFolder,
        configure: impl FnOnce(ClientBuilder) -> ClientBuilder,
    ) -> Result<Self, String> {
        let no_tls = |error: reqwest::Error| format!("cannot set up TLS: {}", deepest_cause(&error));
        let mut builder = Client::builder()
            .no_proxy()
            .referer(false)
            .http2_keep_alive_interval(PING_INTERVAL)
            .http2_keep_alive_timeout(PING_TIMEOUT)
            .user_agent(concat!("portcullis/", env!("CARGO_PKG_VERSION")))
            .redirect(Policy::none());
        builder = ssl.material(secrets_dir)?.apply(builder).map_err(no_tls)?;

        let route = Route::new(&url, ssl, proxy)?;
        let port = route.server.port;
        if let Some(address) = &route.proxy {
            builder = builder.proxy(proxy.open(address.port, secrets_dir)?);
        }
        builder = builder.dns_resolver(Arc::new(route));

        let server_name = &ssl.server_name_indication;
        if !server_name.is_empty() {
            // reqwest verifies the host of the URL. So the URL gets the expected name, which resolves to the addresses of the host.
            if let Ok(value) = HeaderValue::from_str(url.authority()) {
                headers.insert(HOST, value);
            }
            url.set_host(Some(server_name))
                .map_err(|error| format!("`server_name_indication` is not a host name: {error}"))?;
        }

        // reqwest does not ask the resolver about an IP address.
        if let Ok(ip) = host(&url).parse() {
            egress::check_address(SocketAddr::new(ip, port)).map_err(|error| error.to_string())?;
        }
        Ok(Self {
            client: configure(builder).build().map_err(no_tls)?,
            url,
            headers,
        })
    }

    pub(crate) fn request(&self, method: Method) -> RequestBuilder {
        self.request_to(method, &self.url)
    }

    /// A request to another path and query of the server.
    pub(super) fn request_to(&self, method: Method, path: &Url) -> RequestBuilder {
        let mut url = self.url.clone();
        url.set_path(path.path());
        url.set_query(path.query());
        self.client.request(method, url).headers(self.headers.clone())
    }
}

/// Describes an error for operators, without URL and headers, which can contain client data.
pub(crate) fn describe(error: reqwest::Error) -> String {
    let cause = deepest_cause(&error.without_url());
    // The library does not export the type of this error.
    match cause.strip_prefix("tunnel error: ") {
        Some(why) => format!("the proxy did not connect to the server ({why}): check its rules and `proxy_password`"),
        None => cause,
    }
}

/// Parses a URL. Credentials in it are refused, because only headers are hidden.
pub(crate) fn parse_url(text: &str) -> Result<Url, String> {
    let url = Url::parse(text).map_err(|error| format!("is not a URL: {error}"))?;
    if !matches!(url.scheme(), "http" | "https") || !url.has_host() {
        return Err("must begin with https:// or http://".to_owned());
    }
    if !url.username().is_empty() || url.password().is_some() {
        return Err("must not have a user name or password: use a header".to_owned());
    }
    Ok(url)
}

pub(crate) fn is_json(headers: &HeaderMap) -> bool {
    let media_type = media_type(headers);
    media_type == JSON || media_type.starts_with("application/") && media_type.ends_with("+json")
}

/// The content type without parameters, in lower case.
pub(super) fn media_type(headers: &HeaderMap) -> String {
    let content_type = headers
        .get(CONTENT_TYPE)
        .map(|value| String::from_utf8_lossy(value.as_bytes()));
    let media_type = content_type
        .as_deref()
        .unwrap_or_default()
        .split(';')
        .next()
        .unwrap_or_default();
    media_type.trim().to_ascii_lowercase()
}

/// Why a response cannot be read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BodyError {
    #[error("the response is longer than {0} bytes")]
    TooLong(usize),
    #[error("{}", deepest_cause(.0))]
    Broken(reqwest::Error),
}

pub(crate) async fn read_body(mut response: Response, max_length: usize) -> Result<Vec<u8>, BodyError> {
    let broken = |error: reqwest::Error| BodyError::Broken(error.without_url());
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(broken)? {
        if body.len() + chunk.len() > max_length {
            return Err(BodyError::TooLong(max_length));
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body)
}
