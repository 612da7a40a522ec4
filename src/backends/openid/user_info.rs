//! Adds the claims of the `userinfo_endpoint` to those of an ID token. Many providers put groups and names only there.

use portcullis_model::auth::Timestamp;
use serde_json::Value;

use super::roles::EMAIL_CONFIRMATIONS;
use crate::jwt::{Claims, ExpectedIdToken, IdToken, ProviderKeys};
use crate::lookups::json;

/// Reads a JSON object, or a token that the provider has signed for this client (Core 1.0, section 5.3.2).
pub(super) fn parse(
    body: &[u8],
    keys: &ProviderKeys,
    expected: &ExpectedIdToken<'_>,
    now: Timestamp,
) -> Result<Claims, String> {
    if let Ok(claims) = json::object(body) {
        return Ok(claims);
    }
    let signed = keys.read_signed(String::from_utf8_lossy(body).trim(), expected, now);
    signed.map_err(|why| {
        format!("the provider's `userinfo_endpoint` has returned no JSON object and no valid token: {why}")
    })
}

/// The claims of the token stay as they are.
pub(super) fn add_to(token: &mut IdToken, mut info: Claims) -> Result<(), String> {
    if info.get("sub").and_then(Value::as_str) != Some(&token.subject) {
        return Err("the provider's `userinfo_endpoint` describes another person than the ID token".to_owned());
    }
    // A confirmation counts only for the address that has come with it.
    for name in EMAIL_CONFIRMATIONS {
        if !token.claims.contains_key("email") {
            token.claims.remove(name);
        } else if token.claims.get("email") != info.get("email") {
            info.remove(name);
        }
    }
    for (name, value) in info {
        token.claims.entry(name).or_insert(value);
    }
    Ok(())
}
