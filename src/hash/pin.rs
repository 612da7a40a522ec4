//! What a user of a certificate authenticator has in place of a password hash: the SHA-256 of its certificate, or nothing.

/// No password authenticator can read such a record.
pub(super) const PREFIX: &str = portcullis_model::auth::CERTIFICATE_RECORD;
pub(super) const NO_PASSWORD: &str = "a user of a certificate authenticator has no password";

/// The record for a fingerprint in hex, also as OpenSSL prints it. Empty text pins no certificate.
pub(super) fn import(text: &str) -> Result<String, &'static str> {
    let text = text.strip_prefix(PREFIX).unwrap_or(text);
    if text.is_empty() {
        return Ok(PREFIX.to_owned());
    }
    // The label can be `Fingerprint=` or `fingerprint=`.
    let fingerprint = text.split_once("ingerprint=").map_or(text, |(_, digits)| digits);
    let digits = fingerprint.trim().replace(':', "");
    if digits.len() != 64 || !digits.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        return Err("must be the SHA-256 of a certificate, in 64 hexadecimal digits");
    }
    Ok(format!("{PREFIX}{}", digits.to_ascii_lowercase()))
}

/// The fingerprint in a record: empty if it pins no certificate, and `None` if it is another kind of record.
pub fn pinned_certificate(record: &str) -> Option<&str> {
    record.strip_prefix(PREFIX)
}
