//! Keys and tokens made by other JWT implementations with `data/tokens.py`.

use anyhow::{Context as _, Result};
use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Value, json};

/// Output of the script.
#[derive(Debug)]
pub struct TokenFixtures(Value);

impl TokenFixtures {
    /// The stored output.
    pub fn stored() -> Result<Self> {
        Self::parse(include_bytes!("../data/tokens.json"))
    }

    /// Parses the output of a run.
    pub fn parse(output: &[u8]) -> Result<Self> {
        Ok(Self(serde_json::from_slice(output)?))
    }

    /// The list `keys` or `tokens`.
    pub fn list(&self, name: &str) -> Result<&Vec<Value>> {
        self.0
            .get(name)
            .and_then(Value::as_array)
            .with_context(|| format!("no list `{name}`"))
    }

    /// A key, as PEM and as JWK.
    pub fn key(&self, kid: &str) -> Result<&Value> {
        let found = self.list("keys")?.iter().find(|key| key["kid"] == kid);
        found.with_context(|| format!("no key `{kid}`"))
    }

    /// The first token with this algorithm.
    pub fn token(&self, alg: &str) -> Result<&str> {
        let found = self.list("tokens")?.iter().find(|token| token["alg"] == alg);
        found
            .and_then(|token| token["token"].as_str())
            .with_context(|| format!("no token of {alg}"))
    }

    /// Token of the key that replaces `rsa` in a rotation.
    pub fn next_token(&self) -> Result<&str> {
        let found = self.list("tokens")?.iter().find(|token| token["kid"] == "rsa-next");
        found
            .and_then(|token| token["token"].as_str())
            .context("no token of the next key")
    }

    /// A JSON Web Key Set with these keys.
    pub fn set(&self, kids: &[&str]) -> Result<String> {
        let keys: Result<Vec<_>> = kids.iter().map(|kid| Ok(self.key(kid)?["jwk"].clone())).collect();
        Ok(json!({"keys": keys?}).to_string())
    }

    /// Public keys as PEM.
    pub fn pems(&self, kids: &[&str]) -> Result<Vec<Value>> {
        kids.iter().map(|kid| Ok(self.key(kid)?["pem"].clone())).collect()
    }

    /// The shared secret in base64.
    pub fn secret(&self) -> Result<String> {
        let text = self
            .0
            .get("secret_base64url")
            .and_then(Value::as_str)
            .context("no secret")?;
        Ok(text.replace('-', "+").replace('_', "/"))
    }

    /// Authenticator settings with the shared secret.
    pub fn by_secret(&self) -> Result<Value> {
        Ok(json!({"algorithm": "hmac-based", "secret": self.secret()?, "secret_base64_encoded": true}))
    }

    /// Authenticator settings with all public keys.
    pub fn by_public_keys(&self) -> Result<Value> {
        let keys = self.pems(&["rsa", "rsa-next", "p256", "p384", "p521", "ed25519"])?;
        Ok(json!({"algorithm": "public-key", "public_key": keys}))
    }
}

/// The secret of [`hs256_token`].
const HS256_SECRET: &str = "c2f1b7a9e04d4c6b8f3a5d7e9b1c0a24";

/// An authenticator that accepts the tokens of [`hs256_token`] with any user name.
pub fn hs256_authenticator() -> Value {
    json!({"mechanism": "jwt", "settings": {"algorithm": "hmac-based", "secret": HS256_SECRET}})
}

/// A token with these claims.
pub fn hs256_token(claims: &Value) -> String {
    let message = [&json!({"alg": "HS256"}), claims]
        .map(|part| URL_SAFE_NO_PAD.encode(part.to_string()))
        .join(".");
    let signature = hmac::sign(
        &hmac::Key::new(hmac::HMAC_SHA256, HS256_SECRET.as_bytes()),
        message.as_bytes(),
    );
    format!("{message}.{}", URL_SAFE_NO_PAD.encode(signature))
}
