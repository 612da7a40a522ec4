//! For the fuzz target `token`: checks tokens as if their signature were valid.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use portcullis_model::auth::{Credentials, Timestamp};
use portcullis_model::fields;
use serde_json::json;

use super::settings::JwtSettings;
use super::token::SignedToken;

/// Whether the claims are accepted. `None` if the token is malformed.
pub fn check_token(text: &[u8]) -> Option<bool> {
    let settings = json!({
        "algorithm": "hmac-based",
        "secret": "a secret of more than thirty-two bytes",
        "verify_claims": {"sub": "${username}", "realm.role": ["device", 1, true]},
    });
    let settings: JwtSettings = fields::read(&settings).ok()?;
    let claims = SignedToken::parse(text).ok()?.claims().ok()?;
    let client = Credentials {
        username: "ada".to_owned(),
        ..Credentials::default()
    };
    let now = Timestamp(1_700_000_000_000);
    Some(settings.claims.check(&claims, &client, None, now).is_ok())
}

/// Encodes header and payload first, so that the fuzzer reaches the JSON parser.
pub fn check_token_parts(header: &[u8], payload: &[u8]) -> Option<bool> {
    let [header, payload] = [header, payload].map(|part| URL_SAFE_NO_PAD.encode(part));
    check_token(format!("{header}.{payload}.").as_bytes())
}
