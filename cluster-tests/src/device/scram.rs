//! The messages of a client in SCRAM-SHA-256 (RFC 5802 and 7677). It does not check the signature of the server.

use anyhow::{Context as _, Result};
use aws_lc_rs::{digest, hmac, pbkdf2};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

pub(super) const METHOD: &str = "SCRAM-SHA-256";
const HEADER: &str = "n,,";

pub(super) fn first_message(username: &str) -> String {
    format!("{HEADER}n={username},r={}", uuid::Uuid::new_v4().simple())
}

pub(super) fn last_message(password: &str, first_message: &str, challenge: &str) -> Result<String> {
    let field = |prefix: &str| {
        let value = challenge.split(',').find_map(|field| field.strip_prefix(prefix));
        value.with_context(|| format!("the challenge lacks `{prefix}`"))
    };
    let mut salted = [0; 32];
    let salt = STANDARD.decode(field("s=")?)?;
    pbkdf2::derive(
        pbkdf2::PBKDF2_HMAC_SHA256,
        field("i=")?.parse()?,
        &salt,
        password.as_bytes(),
        &mut salted,
    );
    let client_key = sign(&salted, "Client Key");
    let stored_key = digest::digest(&digest::SHA256, client_key.as_ref());

    let without_proof = format!("c={},r={}", STANDARD.encode(HEADER), field("r=")?);
    let bare = first_message.trim_start_matches(HEADER);
    let signature = sign(stored_key.as_ref(), &format!("{bare},{challenge},{without_proof}"));
    let pairs = client_key.as_ref().iter().zip(signature.as_ref());
    let proof: Vec<u8> = pairs.map(|(key, signature)| key ^ signature).collect();
    Ok(format!("{without_proof},p={}", STANDARD.encode(proof)))
}

fn sign(key: &[u8], text: &str) -> hmac::Tag {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text.as_bytes())
}
