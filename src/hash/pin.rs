//! What a user of a certificate authenticator has in place of a password hash: the SHA-256 of its certificate, or nothing.

/// No password authenticator can read such a record.
pub(super) const PREFIX: &str = "$certificate$";
pub(super) const NO_PASSWORD: &str = "a user of a certificate authenticator has no password";

/// The record for a fingerprint in hex, also as OpenSSL prints it. Empty text pins no certificate.
pub(super) fn import(text: &str) -> Result<String, &'static str> {
    let text = text.strip_prefix(PREFIX).unwrap_or(text);
    let digits = text
        .split_once("ingerprint=")
        .map_or(text, |(_, digits)| digits)
        .trim()
        .replace(':', "");
    let is_valid = text.is_empty() || digits.len() == 64 && digits.bytes().all(|digit| digit.is_ascii_hexdigit());
    is_valid
        .then(|| format!("{PREFIX}{}", digits.to_ascii_lowercase()))
        .ok_or("must be the SHA-256 of a certificate, in 64 hexadecimal digits")
}

/// The fingerprint in a record: empty if it pins no certificate, and `None` if it is another kind of record.
pub fn pinned_certificate(record: &str) -> Option<&str> {
    record.strip_prefix(PREFIX)
}
