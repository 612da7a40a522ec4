//! Downloads a key set: from its own URL, or from the one that the discovery document of its issuer names.

use std::time::Duration;

use reqwest::header::{ACCEPT, ETAG, HeaderMap, HeaderValue, IF_NONE_MATCH};
use reqwest::redirect::{Action, Attempt, Policy};
use reqwest::{Method, RequestBuilder, StatusCode, Url};
use tokio::task::spawn_blocking;

use super::cache::CachedKeySet;
use super::keys::JwkSet;
use super::settings::KeySetSettings;
use crate::SecretFolder;
use crate::connections::discovery::{DiscoveryDocument, document_url, is_document_url, is_same_issuer, issuer_in};
use crate::http::client::{BodyError, HttpClient};
use crate::http::{client, resolve_headers};

/// Longest time for one request, with DNS and redirects.
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_RESPONSE_SIZE: usize = 256 * 1024;
const MAX_REDIRECTS: usize = 3;
const MAX_ETAG_BYTES: usize = 1024;

pub(super) struct Download<'a> {
    pub(super) settings: &'a KeySetSettings,
    pub(super) secrets_dir: &'a SecretFolder,
    /// What the last download has brought.
    pub(super) last: Option<&'a CachedKeySet>,
}

pub(super) struct FetchedSet {
    pub(super) set: JwkSet,
    pub(super) etag: Option<String>,
    /// The issuer whose discovery document has named the set.
    pub(super) issuer: Option<String>,
}

struct FetchedBody {
    bytes: Vec<u8>,
    etag: Option<String>,
}

/// The texts contain neither headers nor response data.
#[derive(thiserror::Error, Debug)]
enum FetchError {
    /// The server cannot be reached, or has failed.
    #[error("{0}")]
    Unavailable(String),
    /// The server works, but the URL leads to something else.
    #[error("{0}")]
    OtherContent(String),
}

impl Download<'_> {
    /// Returns `None` if the key set has not changed.
    pub(super) async fn run(&self) -> Result<Option<FetchedSet>, String> {
        let endpoint = client::parse_url(&self.settings.endpoint)?;
        let etag = self.last.and_then(|last| last.etag.as_deref());
        let why_no_set = match self.get(&endpoint, etag).await {
            Ok(None) => return Ok(None),
            Ok(Some(FetchedBody { bytes, etag })) => match JwkSet::parse(&bytes) {
                Ok(set) => {
                    return Ok(Some(FetchedSet {
                        set,
                        etag,
                        issuer: None,
                    }));
                }
                Err(why) => match DiscoveryDocument::parse(&bytes, &endpoint) {
                    Some(document) => return self.follow(document).await.map(Some),
                    None => why,
                },
            },
            Err(FetchError::OtherContent(why)) => why,
            Err(FetchError::Unavailable(why)) => return Err(why),
        };
        match self.document_of_issuer(&endpoint).await {
            Some(document) => self.follow(document).await.map(Some),
            None => Err(why_no_set),
        }
    }

    /// Tries whether the endpoint is the URL of an issuer, unless it is known to be something else.
    async fn document_of_issuer(&self, endpoint: &Url) -> Option<DiscoveryDocument> {
        let has_served_keys = self.last.is_some_and(|last| last.issuer.is_none());
        if has_served_keys || endpoint.query().is_some() || is_document_url(endpoint.as_str()) {
            return None;
        }
        let url = client::parse_url(&document_url(endpoint.as_str())).ok()?;
        let body = self.get(&url, None).await.ok()??;
        DiscoveryDocument::parse(&body.bytes, &url)
    }

    async fn follow(&self, document: DiscoveryDocument) -> Result<FetchedSet, String> {
        let checked = document.require_issuer(&self.settings.accepted_issuers());
        checked.map_err(|why| format!("{why}, or let `endpoint` lead to the issuer that you mean"))?;
        let named = document.url("jwks_uri")?;
        let mut set = None;
        if let Some(beside) = self.beside_endpoint(&named, &document.issuer) {
            set = self.keys_at(&beside).await.ok();
        }
        let set = match set {
            Some(set) => set,
            None => self.keys_at(&named).await?,
        };
        Ok(FetchedSet {
            set,
            // The tag of the set would say nothing about the document.
            etag: None,
            issuer: Some(document.issuer),
        })
    }

    /// The URL of the keys under the name by which this node reaches the provider. Keycloak names only its public one.
    fn beside_endpoint(&self, named: &Url, issuer: &str) -> Option<Url> {
        let own_name = issuer_in(&self.settings.endpoint).trim_end_matches('/');
        let path = named.as_str().strip_prefix(issuer.trim_end_matches('/'))?;
        if is_same_issuer(own_name, issuer) || !path.starts_with('/') {
            return None;
        }
        client::parse_url(&format!("{own_name}{path}")).ok()
    }

    async fn keys_at(&self, url: &Url) -> Result<JwkSet, String> {
        let body = self.get(url, None).await;
        let body = body.map_err(|error| format!("the provider's `jwks_uri` has failed: {error}"))?;
        JwkSet::parse(&body.map(|body| body.bytes).unwrap_or_default())
    }

    /// Returns `None` if the content still has this tag.
    async fn get(&self, url: &Url, etag: Option<&str>) -> Result<Option<FetchedBody>, FetchError> {
        let url = url.clone();
        let settings = self.settings.clone();
        let secrets_dir = self.secrets_dir.clone();
        let request = spawn_blocking(move || build_request(url, &settings, &secrets_dir)).await;
        let request = request.map_err(|error| error.to_string()).flatten();
        send(request.map_err(FetchError::Unavailable)?, etag).await
    }
}

/// Reads certificates and secret headers, so it must not run on an async thread.
fn build_request(url: Url, settings: &KeySetSettings, secrets_dir: &SecretFolder) -> Result<RequestBuilder, String> {
    let mut ssl = settings.ssl();
    let mut headers = HeaderMap::new();
    // The headers can be secrets, and a discovery document can name any server.
    if client::parse_url(&settings.endpoint)?.origin() == url.origin() {
        headers = resolve_headers(&settings.header_sources, secrets_dir)?;
    } else {
        ssl.server_name_indication.clear();
    }
    headers.entry(ACCEPT).or_insert(HeaderValue::from_static(client::JSON));
    let client = HttpClient::new(url, headers, &ssl, &settings.proxy, secrets_dir, |builder| {
        builder
            .timeout(FETCH_TIMEOUT)
            .redirect(Policy::custom(follow_on_same_host))
    })?;
    Ok(client.request(Method::GET))
}

fn follow_on_same_host(attempt: Attempt<'_>) -> Action {
    let first = attempt.previous().first().map(Url::origin);
    if first != Some(attempt.url().origin()) {
        attempt.error("the endpoint redirects to another host")
    } else if attempt.previous().len() > MAX_REDIRECTS {
        attempt.error("the endpoint redirects too often")
    } else {
        attempt.follow()
    }
}

async fn send(mut request: RequestBuilder, etag: Option<&str>) -> Result<Option<FetchedBody>, FetchError> {
    if let Some(etag) = etag {
        request = request.header(IF_NONE_MATCH, etag);
    }
    let response = request.send().await.map_err(describe)?;
    let status = response.status();
    if status == StatusCode::NOT_MODIFIED && etag.is_some() {
        return Ok(None);
    }
    if status != StatusCode::OK {
        let why = format!("the endpoint returned status {}", status.as_u16());
        if status.is_server_error() {
            return Err(FetchError::Unavailable(why));
        }
        return Err(FetchError::OtherContent(why));
    }
    let etag = response.headers().get(ETAG).and_then(|etag| etag.to_str().ok());
    let etag = etag.filter(|etag| etag.len() <= MAX_ETAG_BYTES).map(str::to_owned);
    match client::read_body(response, MAX_RESPONSE_SIZE).await {
        Ok(bytes) => Ok(Some(FetchedBody { bytes, etag })),
        Err(BodyError::TooLong(_)) => Err(FetchError::OtherContent(
            "the key set is larger than 256 KiB".to_owned(),
        )),
        Err(BodyError::Broken(error)) => Err(describe(error)),
    }
}

fn describe(error: reqwest::Error) -> FetchError {
    if error.is_timeout() {
        return FetchError::Unavailable(format!("the endpoint did not respond within {FETCH_TIMEOUT:?}"));
    }
    if error.is_redirect() {
        return FetchError::OtherContent(client::describe(error));
    }
    FetchError::Unavailable(client::describe(error))
}
