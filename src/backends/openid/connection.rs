//! The requests of a node to the provider. Each has a deadline, and a limit for its response.

use std::sync::Arc;
use std::time::Duration;

use portcullis_model::auth::Secret;
use portcullis_model::fields;
use reqwest::header::{ACCEPT, HeaderMap};
use reqwest::{Method, RequestBuilder, Response, StatusCode, Url};
use serde_json::Value;
use tokio::task::spawn_blocking;

use super::flow::ProviderFailure;
use super::settings::OpenIdSettings;
use crate::SecretFolder;
use crate::connections::discovery::{DiscoveryDocument, document_url};
use crate::connections::egress::{SecretHosts, check_secret_hosts};
use crate::http::client::{HttpClient, JSON, describe, parse_url, read_body};
use crate::http::token_request::{TokenRequest, TokenResponse};
use crate::jwt::ProviderKeys;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// The response of the token endpoint can have three tokens with all groups of a person.
const MAX_PROVIDER_RESPONSE: usize = 512 << 10;

/// Where a node finds the secrets that settings name, and where it may send them.
#[derive(Clone, Default)]
pub struct SecretAccess {
    pub(crate) folder: SecretFolder,
    pub(crate) hosts: Arc<SecretHosts>,
}

/// A provider whose discovery document has been read.
pub(super) struct Connection {
    requests: Requests,
    pub(super) document: DiscoveryDocument,
}

#[derive(Clone)]
struct Requests {
    settings: Arc<OpenIdSettings>,
    secrets: SecretAccess,
}

impl Connection {
    pub(super) async fn open(settings: &Arc<OpenIdSettings>, secrets: &SecretAccess) -> Result<Self, String> {
        let requests = Requests {
            settings: Arc::clone(settings),
            secrets: secrets.clone(),
        };
        let url = parse_url(&document_url(&settings.issuer))?;
        let body = read(requests.get(&url).await?).await;
        let body = body.map_err(|why| format!("cannot read {url}: {why}"))?;
        let document = DiscoveryDocument::parse(&body, &url);
        let document = document.ok_or_else(|| format!("{url} is not the document of an OpenID provider"))?;
        if document.issuer.contains("{tenantid}") {
            return Err(
                "this issuer stands for all tenants of Entra ID: put your directory ID into its URL".to_owned(),
            );
        }
        document.require_issuer(&[&settings.issuer])?;
        Ok(Self { requests, document })
    }

    pub(super) async fn keys(&self) -> Result<ProviderKeys, String> {
        let body = read(self.requests.get(&self.document.url("jwks_uri")?).await?).await;
        ProviderKeys::parse(&body.map_err(|why| format!("the provider's `jwks_uri` has failed: {why}"))?)
    }

    /// Sends a grant to the token endpoint. A code is not used up by a request whose client was not accepted.
    pub(super) async fn exchange(&self, grant: &[(&str, &str)]) -> Result<TokenResponse, String> {
        let url = self.document.url("token_endpoint")?;
        self.exchange_as(&self.requests.client_secret(&url).await?, grant).await
    }

    pub(super) async fn exchange_as(&self, secret: &Secret, grant: &[(&str, &str)]) -> Result<TokenResponse, String> {
        let client = self.requests.client(&self.document.url("token_endpoint")?).await?;
        let request = TokenRequest {
            client_id: &self.requests.settings.client_id,
            secret,
            grant,
            max_response_bytes: MAX_PROVIDER_RESPONSE,
        };
        let has_secret = !secret.expose().is_empty();
        let mut response = request.send(&client, has_secret).await;
        if has_secret && response.as_ref().is_ok_and(refuses_client) {
            response = request.send(&client, false).await;
        }
        response.map_err(|why| format!("the provider's `token_endpoint` has failed: {why}"))
    }

    /// Asks for a page as a browser would, but follows no redirect.
    pub(super) async fn visit(&self, url: &Url) -> Result<Response, String> {
        let request = self.requests.client(url).await?.request(Method::GET);
        request.send().await.map_err(describe)
    }

    /// Returns a JSON object, or a signed token. ADFS refuses most access tokens here, which is no outage.
    pub(super) async fn user_info(&self, access_token: &str) -> Result<Vec<u8>, ProviderFailure> {
        let failed = |why: String| format!("the provider's `userinfo_endpoint` has failed: {why}");
        let request = self.requests.get(&self.document.url("userinfo_endpoint")?).await?;
        let response = send(request.bearer_auth(access_token)).await.map_err(failed)?;
        let is_refused = response.status().is_client_error() && response.status() != StatusCode::TOO_MANY_REQUESTS;
        match body_of(response).await.map_err(failed) {
            Ok(body) => Ok(body),
            Err(why) if is_refused => Err(ProviderFailure::Refused(why)),
            Err(why) => Err(ProviderFailure::Unavailable(why)),
        }
    }
}

/// Keycloak and Glewlwyd say `unauthorized_client` for a wrong secret.
pub(super) fn refuses_client(response: &TokenResponse) -> bool {
    response.status == StatusCode::UNAUTHORIZED
        || matches!(response.error_code(), Some("invalid_client" | "unauthorized_client"))
}

impl Requests {
    async fn get(&self, url: &Url) -> Result<RequestBuilder, String> {
        Ok(self.client(url).await?.request(Method::GET).header(ACCEPT, JSON))
    }

    async fn client(&self, url: &Url) -> Result<HttpClient, String> {
        let mut sent = (*self.settings).clone();
        sent.client_secret = Default::default();
        self.check_receiver(&sent, url)?;
        if parse_url(&sent.issuer)?.origin() != url.origin() {
            sent.ssl.server_name_indication.clear();
        }
        let url = url.clone();
        let folder = self.secrets.folder.clone();
        let client = spawn_blocking(move || {
            HttpClient::new(url, HeaderMap::new(), &sent.ssl, &sent.proxy, &folder, |builder| {
                builder.timeout(REQUEST_TIMEOUT)
            })
        });
        client.await.map_err(|error| error.to_string())?
    }

    async fn client_secret(&self, receiver: &Url) -> Result<Secret, String> {
        self.check_receiver(&self.settings, receiver)?;
        let Self { settings, secrets } = self.clone();
        let secret = spawn_blocking(move || settings.client_secret.resolve(&secrets.folder));
        secret.await.map_err(|error| error.to_string())?
    }

    /// The discovery document chooses the servers, so `backends.secret_hosts` is checked for each request.
    fn check_receiver(&self, sent: &OpenIdSettings, receiver: &Url) -> Result<(), String> {
        let mut json = fields::to_json(sent);
        if let Value::Object(fields) = &mut json {
            fields.insert("url".to_owned(), receiver.as_str().into());
        }
        check_secret_hosts(&self.secrets.hosts, &json.to_string())
    }
}

async fn read(request: RequestBuilder) -> Result<Vec<u8>, String> {
    body_of(send(request).await?).await
}

async fn send(request: RequestBuilder) -> Result<Response, String> {
    request.send().await.map_err(|error| {
        if error.is_timeout() {
            return format!("no response within {REQUEST_TIMEOUT:?}");
        }
        describe(error)
    })
}

async fn body_of(response: Response) -> Result<Vec<u8>, String> {
    if response.status() != StatusCode::OK {
        return Err(format!("the server returned status {}", response.status().as_u16()));
    }
    let body = read_body(response, MAX_PROVIDER_RESPONSE).await;
    body.map_err(|error| error.to_string())
}
