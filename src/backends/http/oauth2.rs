//! OAuth 2.0 client credentials for HTTP backends (RFC 6749 §4.4).

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use percent_encoding::percent_encode;
use portcullis_model::auth::Secret;
use portcullis_model::fields::{BoundedDuration, Fields, Violation, nested};
use reqwest::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderValue};
use reqwest::{Method, StatusCode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::client::{HttpClient, JSON, describe, parse_url, read_body};
use super::proxy::{ProxySettings, basic_authorization};
use super::settings::FORM;
use super::template::ENCODED;
use crate::json;
use crate::secrets::SecretSource;
use crate::ssl::Ssl;

/// Maximum length of a response, in bytes.
const MAX_RESPONSE: usize = 64 << 10;
/// Maximum length of an error code that is shown, in bytes.
const MAX_ERROR_CODE: usize = 40;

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
    secrets_dir: PathBuf,
    /// Whether the secret was last accepted with Basic authentication, and not in the body.
    uses_basic: AtomicBool,
}

struct TokenResponse {
    status: StatusCode,
    /// The body, if it is a JSON object.
    fields: Option<Map<String, Value>>,
}

pub(super) struct IssuedToken {
    /// The value of the `authorization` header.
    pub(super) authorization: HeaderValue,
    /// Some servers name no lifetime.
    pub(super) lifetime: Option<Duration>,
}

impl TokenEndpoint {
    /// Reads files, so it must not run on an async thread. Does not connect.
    pub(super) fn new(settings: &OAuth2Settings, proxy: &ProxySettings, secrets_dir: &Path) -> Result<Self, String> {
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
            secrets_dir: secrets_dir.to_owned(),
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
        let mut request = self.client.request(Method::POST).header(ACCEPT, JSON);
        let secret_text = String::from_utf8_lossy(secret.expose());
        let mut fields = vec![("grant_type", "client_credentials")];
        if uses_basic {
            let id = percent_encode(client_id.as_bytes(), ENCODED).to_string();
            let secret = percent_encode(secret.expose(), ENCODED).to_string();
            request = request.header(AUTHORIZATION, basic_authorization(id.as_bytes(), secret.as_bytes())?);
        } else {
            fields.extend([("client_id", client_id.as_str()), ("client_secret", &*secret_text)]);
        }
        if !scope.is_empty() {
            fields.push(("scope", scope.as_str()));
        }
        let form = form_urlencoded::Serializer::new(String::new())
            .extend_pairs(fields)
            .finish();

        let response = request.header(CONTENT_TYPE, FORM).body(form).send().await;
        let response = response.map_err(describe)?;
        let status = response.status();
        let fields = match read_body(response, MAX_RESPONSE).await {
            Ok(body) => json::object(&body).ok(),
            Err(error) if status == StatusCode::OK => return Err(error.to_string()),
            Err(_) => None,
        };
        Ok(TokenResponse { status, fields })
    }
}

impl TokenResponse {
    /// The code of RFC 6749 §5.2. Descriptions are not shown, because they can quote the secret.
    fn error_code(&self) -> Option<&str> {
        let code = self.fields.as_ref()?.get("error")?.as_str()?;
        let is_code = code.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_');
        (is_code && code.len() <= MAX_ERROR_CODE).then_some(code)
    }

    fn token(&self) -> Result<IssuedToken, String> {
        if self.status != StatusCode::OK {
            let code = self.error_code().map(|code| format!(" (`{code}`)")).unwrap_or_default();
            return Err(format!("the server returned status {}{code}", self.status.as_u16()));
        }
        let fields = self.fields.as_ref().ok_or("the response is not a JSON object")?;
        let token = fields.get("access_token").and_then(Value::as_str).unwrap_or_default();
        let mut authorization = match HeaderValue::from_str(&format!("Bearer {token}")) {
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
