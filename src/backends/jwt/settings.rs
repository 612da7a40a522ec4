//! Settings of JWT.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use portcullis_model::auth::Secret;
use portcullis_model::fields::{
    BoundedDuration, DependentField, Fields, KEEPS_SECRETS, Texts, Violation, check_dependent, ignored, marked, nested,
    to_json,
};
use portcullis_model::text;
use portcullis_model::text::{MAX_KEY_BYTES, MAX_PEM_BYTES, PemKind};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::claims::ClaimSettings;
use super::keys::{KeySet, MAX_TRIED_KEYS, VerificationKey};
use crate::SecretFolder;
use crate::connections::discovery::{document_url, issuer_in};
use crate::connections::ssl::Ssl;
use crate::http::client::parse_url;
use crate::http::{HeaderSources, ProxySettings, check_headers, headers_schema};
use crate::secrets::values::SecretSource;
use crate::settings::expected;

/// Length of an HS256 signature. Shorter secrets can be guessed from any token.
const MIN_STRONG_SECRET: usize = 32;
const DEFAULT_MAX_STALE: Duration = Duration::from_secs(3600);

type RefreshInterval = BoundedDuration<1_000, 86_400_000, 300_000>;

/// # JWT
/// Accepts signed tokens.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(
    transform = marked(KEEPS_SECRETS, &["from", "on_missing_jwt", "on_bad_signature"]),
    transform = ignored(&["max_fail_count", "pool_size"]),
)]
#[schemars(extend(
    "x-summary" = "Secret, public key, JWKS or OpenID provider",
    "x-basic" = [
        "from", "use_jwks", "algorithm", "secret", "secret_base64_encoded", "public_key", "issuer", "endpoint", "refresh_interval",
        "audience", "username_claim", "groups_claim", "verify_claims",
    ],
    "x-expects" = expected::token(),
    "examples" = [{
        "use_jwks": true, "endpoint": "https://idp.internal/.well-known/jwks.json", "audience": "mqtt",
        "verify_claims": {"sub": "${username}"},
    }],
    "x-initial" = {"algorithm": "hmac-based", "username_claim": "sub"},
    "x-when" = {
        "endpoint": {"use_jwks": [true]},
        "refresh_interval": {"use_jwks": [true]},
        "headers": {"use_jwks": [true]},
        "max_stale": {"use_jwks": [true]},
        "ssl": {"use_jwks": [true]},
        "proxy": {"use_jwks": [true]},
        "proxy_username": {"use_jwks": [true]},
        "proxy_password": {"use_jwks": [true]},
        "algorithm": {"use_jwks": [false]},
        "secret": {"use_jwks": [false], "algorithm": ["hmac-based"]},
        "secret_base64_encoded": {"use_jwks": [false], "algorithm": ["hmac-based"]},
        "public_key": {"use_jwks": [false], "algorithm": ["public-key"]},
    },
))]
pub(crate) struct JwtSettings {
    /// # JWT from
    /// The field in which clients send the token.
    pub(super) from: TokenField,
    /// # Use a key set
    /// Fetches the keys (JWKS) from the issuer, such as an OpenID provider.
    pub(super) use_jwks: bool,
    /// # Algorithm
    /// A secret verifies HS256, HS384 and HS512. A public key verifies RS, PS, ES and EdDSA.
    pub(super) algorithm: Option<KeyAlgorithm>,
    /// # Secret
    /// Should have at least 32 bytes. Or `file:NAME` or `env:NAME`.
    pub(super) secret: SecretSource,
    /// # Secret is base64
    /// Decodes the secret before it is used.
    secret_base64_encoded: Option<bool>,
    /// # Public key
    /// PEM text of keys or certificates, `file:NAME` or `env:NAME`.
    public_key: Texts,
    #[serde(flatten)]
    pub(super) key_set: KeySetSettings,
    #[serde(flatten)]
    pub(super) claims: ClaimSettings,
    /// # Without a token
    /// What happens to a client that sends no token.
    pub(super) on_missing_jwt: Fallback,
    /// # Unknown signature
    /// What happens to a token that none of the keys has signed.
    pub(super) on_bad_signature: Fallback,
}

/// The field of a client that has the token.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(extend("x-labels" = {"password": "Password", "username": "Username"}))]
pub(super) enum TokenField {
    #[default]
    Password,
    Username,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
#[schemars(extend("x-labels" = {"": "None (tick “Use a key set”)", "hmac-based": "Secret (HMAC)", "public-key": "Public key"}))]
pub(super) enum KeyAlgorithm {
    HmacBased,
    PublicKey,
}

/// What to do with clients that this authenticator cannot judge.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(extend("x-labels" = {"ignore": "Ask the next step", "deny": "Deny the client"}))]
pub(super) enum Fallback {
    #[default]
    Ignore,
    Deny,
}

/// The fields for `use_jwks`.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(transform = marked(KEEPS_SECRETS, &["headers"]))]
pub(super) struct KeySetSettings {
    /// # JWKS endpoint
    /// URL of the key set. If it is empty, the URL of the issuer leads to it.
    #[schemars(extend("x-mask" = "query"))]
    pub(super) endpoint: String,
    /// # Headers
    /// Sent with each request for the key set.
    #[schemars(schema_with = "headers_schema")]
    headers: Map<String, Value>,
    #[serde(skip)]
    pub(super) header_sources: HeaderSources,
    /// The setting `issuer`.
    #[serde(skip)]
    issuers: Vec<String>,
    /// # Refresh interval
    /// How often the keys are fetched. Default: 5 minutes.
    refresh_interval: Option<RefreshInterval>,
    /// # Offline time
    /// How long the keys are used while the endpoint fails. Default: 1 hour, but at least 2 refresh intervals.
    max_stale: Option<BoundedDuration<0, 2_592_000_000>>,
    /// # TLS
    #[serde(deserialize_with = "nested")]
    ssl: Option<Ssl>,
    #[serde(flatten)]
    pub(super) proxy: ProxySettings,
}

impl Fields for JwtSettings {
    fn check(&mut self, violations: &mut Vec<Violation>) {
        self.claims.read_expected(violations);
        self.claims.identity.check(violations);
        self.use_keys_of_issuer();
        self.remove_unused_defaults();
        let key_set = &self.key_set;
        let fields = [
            DependentField::required("algorithm", self.algorithm.is_some(), !self.use_jwks),
            DependentField::required("endpoint", !key_set.endpoint.is_empty(), self.use_jwks),
            DependentField::optional("headers", !key_set.headers.is_empty(), self.use_jwks),
            DependentField::optional("refresh_interval", key_set.refresh_interval.is_some(), self.use_jwks),
            DependentField::optional("max_stale", key_set.max_stale.is_some(), self.use_jwks),
            DependentField::optional("ssl", key_set.ssl.is_some(), self.use_jwks),
            DependentField::optional("proxy", key_set.proxy.is_set(), self.use_jwks),
        ];
        check_dependent("use_jwks", &fields, violations);
        key_set.proxy.check(&key_set.ssl(), violations);

        let algorithm = if self.use_jwks { None } else { self.algorithm };
        if self.use_jwks {
            self.key_set.check(violations);
        } else if algorithm.is_none() {
            return;
        }
        let is_hmac = algorithm == Some(KeyAlgorithm::HmacBased);
        let is_public = algorithm == Some(KeyAlgorithm::PublicKey);
        let fields = [
            DependentField::required("secret", !self.secret.is_empty(), is_hmac),
            DependentField::optional("secret_base64_encoded", self.secret_base64_encoded.is_some(), is_hmac),
            DependentField::required("public_key", !self.public_key.is_empty(), is_public),
        ];
        check_dependent(
            if self.use_jwks { "use_jwks" } else { "algorithm" },
            &fields,
            violations,
        );

        if is_hmac {
            self.secret_base64_encoded.get_or_insert(false);
        }
        match self.keys(None) {
            Ok(_) => self.repair_keys(),
            Err(violation) => violations.push(violation),
        }
    }
}

impl JwtSettings {
    /// Fills in the endpoint if only the URL of an issuer is given. The stored endpoint then decides where secret headers may go.
    fn use_keys_of_issuer(&mut self) {
        for issuer in &mut self.claims.issuer.0 {
            *issuer = issuer_in(issuer).to_owned();
        }
        self.key_set.issuers.clone_from(&self.claims.issuer.0);
        let has_other_keys = self.algorithm.is_some() || !self.secret.is_empty() || !self.public_key.is_empty();
        if let Some(endpoint) = endpoints_of(&self.claims.issuer).next()
            && self.key_set.endpoint.is_empty()
            && !has_other_keys
        {
            self.use_jwks = true;
            self.key_set.endpoint = endpoint;
        }
    }

    /// Removes the defaults that [`Fields::check`] has stored for another source of keys, so that they do not block a change of it.
    fn remove_unused_defaults(&mut self) {
        if self.use_jwks || self.algorithm != Some(KeyAlgorithm::HmacBased) {
            self.secret_base64_encoded.take_if(|is_encoded| !*is_encoded);
        }
        if !self.use_jwks {
            let key_set = &mut self.key_set;
            key_set
                .refresh_interval
                .take_if(|interval| **interval == *RefreshInterval::default());
            key_set.ssl.take_if(|ssl| to_json(ssl) == to_json(&Ssl::default()));
        }
    }

    /// The configured keys. Without a folder, those that each node reads are left out.
    pub(super) fn keys(&self, secrets_dir: Option<&SecretFolder>) -> Result<KeySet, Violation> {
        let keys = match self.algorithm {
            Some(KeyAlgorithm::HmacBased) => {
                let readings = self.read_secret(secrets_dir);
                let readings = readings.map_err(|why| Violation::new("secret", why))?;
                let key = |secret: &Secret| VerificationKey::from_secret(secret.expose());
                readings.iter().map(key).collect()
            }
            Some(KeyAlgorithm::PublicKey) => {
                let keys = self.read_public_keys(secrets_dir);
                keys.map_err(|why| Violation::new("public_key", why))?
            }
            None => Vec::new(),
        };
        Ok(KeySet(keys))
    }

    /// Replaces the keys in the settings with their strict form, which is all that nodes of version 0.1.0 read.
    fn repair_keys(&mut self) {
        if self.secret_base64_encoded == Some(true)
            && let [secret] = self.read_secret(None).unwrap_or_default().as_slice()
        {
            self.secret = SecretSource::Value(Secret::new(STANDARD.encode(secret.expose())));
        }
        for key in &mut self.public_key.0 {
            if let Ok(pem) = text::repair_pem(key.as_bytes(), PemKind::PublicKeys)
                && pem.trim_end() != key.trim_end()
            {
                *key = pem.to_string();
            }
        }
    }

    /// A secret in a file or variable can have several readings, and tokens may be signed with any of them.
    fn read_secret(&self, secrets_dir: Option<&SecretFolder>) -> Result<Vec<Secret>, String> {
        let Some(saved) = read(&self.secret, secrets_dir, MAX_KEY_BYTES)? else {
            return Ok(Vec::new());
        };
        let readings = if self.secret_base64_encoded == Some(true) {
            vec![decode_secret(&saved).ok_or("must be base64, as `secret_base64_encoded` says")?]
        } else if self.secret.value().is_some() {
            vec![saved]
        } else {
            let readings = text::secret_readings(saved.expose());
            readings.iter().map(|bytes| Secret::new(bytes.as_slice())).collect()
        };
        if readings.first().is_none_or(|secret| secret.expose().is_empty()) {
            return Err("must not be empty".to_owned());
        }
        Ok(readings)
    }

    fn read_public_keys(&self, secrets_dir: Option<&SecretFolder>) -> Result<Vec<VerificationKey>, String> {
        let mut keys = Vec::new();
        for text in self.public_key.iter() {
            if let Some(pem) = read(&SecretSource::try_from(text.clone())?, secrets_dir, MAX_PEM_BYTES)? {
                keys.extend(VerificationKey::from_pem(pem.expose())?);
            }
        }
        if keys.len() > MAX_TRIED_KEYS {
            return Err(format!(
                "must not have more than {MAX_TRIED_KEYS} keys: use a key set (`use_jwks`)"
            ));
        }
        Ok(keys)
    }

    /// Warnings about the settings. Without a folder, secrets that each node reads are left out.
    pub(super) fn warnings_with(&self, secrets_dir: Option<&SecretFolder>) -> Vec<String> {
        let mut warnings = self.claims.placeholder_warnings();
        if self.use_jwks {
            warnings.extend(self.key_set.warnings());
            warnings.extend(self.claims.audience_warning());
            return warnings;
        }
        let is_padded = |secret: &Secret| secret.expose().trim_ascii() != secret.expose();
        if self.secret.value().is_some_and(is_padded) {
            warnings
                .push("`secret` begins or ends with a space or a line end, which counts as a part of it".to_owned());
        }
        let readings = self.read_secret(secrets_dir).unwrap_or_default();
        let is_weak = readings
            .first()
            .is_some_and(|secret| secret.expose().len() < MIN_STRONG_SECRET);
        if is_weak {
            warnings.push(format!(
                "`secret` has fewer than {MIN_STRONG_SECRET} bytes: anyone with a token can guess it and sign others"
            ));
        }
        warnings
    }
}

/// The discovery documents of those issuers that are URLs.
fn endpoints_of(issuers: &[String]) -> impl Iterator<Item = String> {
    let urls = issuers.iter().filter(|issuer| parse_url(issuer).is_ok());
    urls.map(|issuer| document_url(issuer))
}

/// An endpoint that was filled in from an issuer moves with it, unless the operator has changed both.
pub(crate) fn follow_issuer(changed: &mut Map<String, Value>, stored: &Value) {
    let Some(endpoint) = stored
        .get("endpoint")
        .filter(|old| changed.get("endpoint") == Some(old))
    else {
        return;
    };
    let documents_in = |issuers: Option<&Value>| {
        let issuers = issuers.and_then(|issuers| Texts::deserialize(issuers).ok());
        Vec::from_iter(endpoints_of(&issuers.unwrap_or_default()).map(Value::from))
    };
    let new_documents = documents_in(changed.get("issuer"));
    if documents_in(stored.get("issuer")).contains(endpoint)
        && !new_documents.contains(endpoint)
        && let Some(first) = new_documents.into_iter().next()
    {
        changed.insert("endpoint".to_owned(), first);
    }
}

fn decode_secret(saved: &Secret) -> Option<Secret> {
    let encoded = text::key(saved.expose()).ok()?;
    // Programs wrap base64 between its groups of four letters. A phrase with spaces is no base64.
    let mut lines_before_last = encoded.split_whitespace().rev().skip(1);
    if !lines_before_last.all(|line| line.len().is_multiple_of(4)) {
        return None;
    }
    let bytes = text::decode_base64(&encoded)?;
    Some(Secret::new(bytes.as_slice()))
}

fn read(source: &SecretSource, secrets_dir: Option<&SecretFolder>, limit: usize) -> Result<Option<Secret>, String> {
    match secrets_dir {
        Some(secrets_dir) => source.read(secrets_dir, limit).map(Some),
        None => Ok(source.value().cloned()),
    }
}

impl KeySetSettings {
    fn check(&mut self, violations: &mut Vec<Violation>) {
        if !self.endpoint.is_empty()
            && let Err(why) = parse_url(&self.endpoint)
        {
            violations.push(Violation::new("endpoint", why));
        }
        self.header_sources = check_headers(&mut self.headers, violations);
        self.refresh_interval.get_or_insert_default();
        self.ssl.get_or_insert_default();
    }

    /// A discovery document must name one of these. A node can reach a provider under another name than its clients do.
    pub(super) fn accepted_issuers(&self) -> Vec<&str> {
        if self.issuers.is_empty() {
            return vec![issuer_in(&self.endpoint)];
        }
        self.issuers.iter().map(String::as_str).collect()
    }

    pub(super) fn refresh_interval(&self) -> Duration {
        *self.refresh_interval.unwrap_or_default()
    }

    /// Maximum age of the keys during an outage. The default is at least two intervals, so that one failure does not matter.
    pub(super) fn max_stale(&self) -> Duration {
        let default = DEFAULT_MAX_STALE.max(self.refresh_interval() * 2);
        self.max_stale.map_or(default, |given| *given)
    }

    pub(super) fn ssl(&self) -> Ssl {
        self.ssl.clone().unwrap_or_default()
    }

    fn warnings(&self) -> Vec<String> {
        let Ok(url) = parse_url(&self.endpoint) else {
            return Vec::new();
        };
        let is_local = ["localhost", "127.0.0.1", "[::1]"].contains(&url.host_str().unwrap_or_default());
        if is_local && !self.proxy.is_set() {
            return Vec::new();
        }
        if url.scheme() == "http" {
            return vec![
                "`endpoint` has no TLS: anyone in the network can replace the keys and let clients in".to_owned(),
            ];
        }
        self.ssl().warnings("ssl", true)
    }
}
