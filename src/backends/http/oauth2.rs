//! OAuth 2.0 client credentials for HTTP backends (RFC 6749 §4.4).

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use portcullis_model::auth::Secret;
use portcullis_model::fields::{BoundedDuration, Fields, Violation, nested};
use reqwest::StatusCode;
use reqwest::header::{HeaderMap, HeaderValue};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::client::{HttpClient, parse_url};
use super::proxy::ProxySettings;
use super::token_request::{TokenRequest, TokenResponse};
use crate::SecretFolder;
use crate::connections::ssl::Ssl;
use crate::secrets::values::SecretSource;

/// Maximum length of a response, in bytes.
const MAX_RESPONSE: usize = 64 << 10;

/// # OAuth 2.0
/// Sends an access token with each request.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub(super) struct OAuth2Settings {
    /// # Enable OAuth 2.0
    /// Fetches an access token, and sends it as the header `authorization`.
    pub(super) enable: bool,
    /// # Grant type
    /// How the token is requested.
    grant_type: GrantType,
    /// # Token endpoint
    /// URL that issues the tokens, such as `https://idp.internal/oauth/token`.
    #[schemars(extend("x-mask" = "query"))]
    pub(super) token_endpoint: String,
    /// # Client ID
    /// The name of Portcullis at the token endpoint.
    client_id: String,
    /// # Client secret
    client_secret: SecretSource,
    /// # Scope
    /// Optional. What the token is requested for, separated by spaces, such as `mqtt.read mqtt.login`.
    scope: String,
    /// # Timeout
    /// How long the token endpoint may take.
    timeout: BoundedDuration<100, 60_000, 5_000>,
    /// # TLS
    #[serde(deserialize_with = "nested")]
    pub(super) ssl: Ssl,
    #[serde(flatten)]
    proxy: ProxySettings,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(extend("x-labels" = {"client_credentials": "Client credentials"}))]
enum GrantType {
    #[default]
    ClientCredentials,
}

impl Fields for OAuth2Settings {
    fn check(&mut self, violations: &mut Vec<Violation>) {
        for (name, is_missing) in [
            ("token_endpoint", self.token_endpoint.is_empty()),
            ("client_id", self.client_id.is_empty()),
            ("client_secret", self.client_secret.is_empty()),
        ] {
            if self.enable && is_missing {
                violations.push(Violation::new(name, "is required"));
            }
        }
        if !self.token_endpoint.is_empty()
            && let Err(why) = parse_url(&self.token_endpoint)
        {
            violations.push(Violation::new("token_endpoint", why));
        }
        self.proxy.check(&self.ssl, violations);
    }
}

impl OAuth2Settings {
    /// The proxy for the token endpoint: its own, or else that of the authenticator.
    pub(super) fn proxy_or<'a>(&'a self, shared: &'a ProxySettings) -> &'a ProxySettings {
        if self.proxy.is_set() { &self.proxy } else { shared }
    }
}

/// The server that issues access tokens.
pub(super) struct TokenEndpoint {
    client: HttpClient,
    settings: OAuth2Settings,
    secrets_dir: SecretFolder,
    /// Whether the secret was last accepted with Basic authentication, and not in the body.
    uses_basic: AtomicBool,
}

pub(super) struct IssuedToken {
    /// The value of the `authorization` header.
    pub(super) authorization: HeaderValue,
    /// Some servers name no lifetime.
    pub(super) lifetime: Option<Duration>,
}

impl TokenEndpoint {
    /// Reads files, so it must not run on an async thread. Does not connect.
    pub(super) fn new(
        settings: &OAuth2Settings,
        proxy: &ProxySettings,
        secrets_dir: &SecretFolder,
    ) -> Result<Self, String> {
        let endpoint = parse_url(&settings.token_endpoint)?;
        let proxy = settings.proxy_or(proxy);
        let client = HttpClient::new(
            endpoint,
            HeaderMap::new(),
            &settings.ssl,
            proxy,
            secrets_dir,
            |builder| builder.timeout(*settings.timeout).pool_max_idle_per_host(0),
        )?;
        Ok(Self {
            client,
            settings: settings.clone(),
            secrets_dir: secrets_dir.clone(),
            uses_basic: AtomicBool::new(false),
        })
    }

    pub(super) async fn fetch(&self) -> Result<IssuedToken, String> {
        let secret = self.settings.client_secret.resolve(&self.secrets_dir)?;
        let uses_basic = self.uses_basic.load(Ordering::Relaxed);
        let first = self.request(&secret, uses_basic).await?;
        if !matches!(first.status.as_u16(), 400 | 401 | 403) {
            return first.token();
        }
        // Many servers accept only one of the two methods of RFC 6749 §2.3.1.
        let second = self.request(&secret, !uses_basic).await?;
        if second.status == StatusCode::OK {
            self.uses_basic.store(!uses_basic, Ordering::Relaxed);
        } else if first.error_code().is_some_and(|code| code != "invalid_client") {
            return first.token();
        }
        second.token()
    }

    async fn request(&self, secret: &Secret, uses_basic: bool) -> Result<TokenResponse, String> {
        let OAuth2Settings { client_id, scope, .. } = &self.settings;
        let mut grant = vec![("grant_type", "client_credentials")];
        if !scope.is_empty() {
            grant.push(("scope", scope.as_str()));
        }
        let request = TokenRequest {
            client_id,
            secret,
            grant: &grant,
            max_response_bytes: MAX_RESPONSE,
        };
        request.send(&self.client, uses_basic).await
    }
}

impl TokenResponse {
    fn token(&self) -> Result<IssuedToken, String> {
        if self.status != StatusCode::OK {
            return Err(format!("the server returned {}", self.shown_status()));
        }
        let fields = self.fields.as_ref().ok_or("the response is not a JSON object")?;
        let token = fields.get("access_token").and_then(Value::as_str).unwrap_or_default();
        let mut authorization = match HeaderValue::from_bytes(format!("Bearer {token}").as_bytes()) {
            Ok(authorization) if !token.is_empty() => authorization,
            _ => return Err("the response has no `access_token`".to_owned()),
        };
        authorization.set_sensitive(true);
        // Some issuers send the number as text.
        let seconds = fields.get("expires_in");
        let seconds = seconds.and_then(|seconds| seconds.as_f64().or_else(|| seconds.as_str()?.parse().ok()));
        Ok(IssuedToken {
            authorization,
            lifetime: seconds.map(|seconds| Duration::from_secs(seconds as u64)),
        })
    }
}
