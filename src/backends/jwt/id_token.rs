//! Checks the ID token of a sign-in (OpenID Connect Core 1.0, section 3.1.3.7).

use portcullis_model::auth::Timestamp;
use serde_json::Value;

use super::claim_values::Claims;
use super::claims::ClaimSettings;
use super::keys::{JwkSet, SignatureCheck};
use super::token::{SignedToken, TokenError};
use crate::lookups::json;

/// A token of Keycloak lists all groups of a person, however many they are.
const MAX_ID_TOKEN_BYTES: usize = 128 << 10;
/// Section 2 of the specification sets this limit.
const MAX_SUBJECT_BYTES: usize = 255;

/// The public keys of a provider.
pub(crate) struct ProviderKeys(JwkSet);

pub(crate) struct ExpectedIdToken<'a> {
    pub(crate) issuer: &'a str,
    pub(crate) client_id: &'a str,
    pub(crate) nonce: &'a str,
}

pub(crate) struct IdToken {
    pub(crate) subject: String,
    pub(crate) claims: Claims,
}

impl ProviderKeys {
    pub(crate) fn parse(key_set: &[u8]) -> Result<Self, String> {
        JwkSet::parse(key_set).map(Self)
    }

    /// Fails if no token can be verified.
    pub(crate) fn require_usable(&self) -> Result<(), String> {
        if self.0.jwks.is_empty() {
            return Err(self.0.remark());
        }
        Ok(())
    }

    /// Returns the claims of a token that the provider has signed for this client. It need not have an `exp`.
    pub(crate) fn read_signed(
        &self,
        text: &str,
        expected: &ExpectedIdToken<'_>,
        now: Timestamp,
    ) -> Result<Claims, String> {
        let token = SignedToken::parse_up_to(text.as_bytes(), MAX_ID_TOKEN_BYTES).map_err(|error| match error {
            TokenError::NotAToken => "it is no signed token; turn its encryption off".to_owned(),
            TokenError::Malformed(why) => why,
        })?;
        if token.algorithm.starts_with("HS") {
            return Err("it is signed with a shared secret; choose RS256 or ES256 at the provider".to_owned());
        }
        match self.0.keys.check(&token) {
            SignatureCheck::Valid => {}
            SignatureCheck::Invalid => return Err("its signature is wrong".to_owned()),
            SignatureCheck::UnknownKey => return Err("none of the provider's keys has signed it".to_owned()),
        }

        let claims = token.claims()?;
        let registered = ClaimSettings::for_audience(expected.client_id);
        let checked = registered.check_registered(&claims, Some(expected.issuer), now);
        checked.map_err(|rejection| rejection.detail)?;
        Ok(claims)
    }

    pub(crate) fn verify(&self, text: &str, expected: &ExpectedIdToken<'_>, now: Timestamp) -> Result<IdToken, String> {
        let claims = self.read_signed(text, expected, now)?;
        if !claims.contains_key("exp") {
            return Err("it has no `exp`".to_owned());
        }
        let text_of = |name: &str| claims.get(name).and_then(Value::as_str);
        let has_other_audience = claims.get("aud").is_some_and(|all| json::as_list(all).len() > 1);
        if (has_other_audience || claims.contains_key("azp")) && text_of("azp") != Some(expected.client_id) {
            return Err("it was issued to another client (`azp`)".to_owned());
        }
        if text_of("nonce") != Some(expected.nonce) {
            return Err("it belongs to another sign-in (`nonce`)".to_owned());
        }
        let subject = text_of("sub").unwrap_or_default().to_owned();
        if !(1..=MAX_SUBJECT_BYTES).contains(&subject.len()) {
            return Err(format!("its `sub` must be a text of 1 to {MAX_SUBJECT_BYTES} bytes"));
        }
        Ok(IdToken { subject, claims })
    }
}
