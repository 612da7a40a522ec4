//! The encoders of Spring Security's `DelegatingPasswordEncoder`. Its hashes name no parameters, so those of its defaults apply.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::digest::Digest;
use super::encoding::{HashParts, Parsed, from_base64, split};
use super::error::HashError;
use super::pbkdf2::{self, MacFun};
use super::scrypt::ScryptCost;

/// Rounds of `{sha256}`.
pub(super) const SHA256_ROUNDS: u32 = 1024;
const KEY_BYTES: usize = 32;

/// Converts salt and key of `Pbkdf2PasswordEncoder`. The length of the salt shows which defaults made them.
pub(super) fn pbkdf2(digits: &str) -> Result<String, HashError> {
    let bytes = from_hex_or_base64(digits);
    match bytes.split_last_chunk::<KEY_BYTES>() {
        Some((salt, key)) if salt.len() == 8 => pbkdf2::convert(MacFun::Sha, 185_000, salt, key),
        Some((salt, key)) if salt.len() == 16 => pbkdf2::convert(MacFun::Sha256, 310_000, salt, key),
        _ => Err(HashError::unusable(
            "Spring's {pbkdf2} can only be checked with its default settings, which give 80 or 96 hexadecimal digits",
        )),
    }
}

/// Converts `$<cost>$<salt>$<hash>` of `SCryptPasswordEncoder`. The cost has log₂ N, r and p as hexadecimal bytes.
pub(super) fn scrypt(fields: &str) -> Result<String, HashError> {
    let malformed = || HashError::unusable("Spring's form is `{scrypt}$cost$salt$hash`");
    let [cost, salt, hash] = fields.strip_prefix('$').and_then(split).ok_or_else(malformed)?;
    let cost = u32::from_str_radix(cost, 16).map_err(|_| malformed())?;
    let cost = ScryptCost {
        log_n: cost >> 16,
        block_size: (cost >> 8) & 0xff,
        parallelism: cost & 0xff,
    };
    Ok(cost.encode(&from_base64(salt)?, &from_base64(hash)?))
}

/// Converts `{salt}<digest>` of `MessageDigestPasswordEncoder` to this scheme of LDAP, which also has the salt after the password.
/// The salt is optional, and includes its braces.
pub(super) fn digest(digest: Digest, scheme: &str, text: &str) -> Result<String, HashError> {
    let salt_length = match text.find('}') {
        Some(end) if text.starts_with('{') => end + 1,
        _ => 0,
    };
    let (salt, digits) = text.split_at(salt_length);
    let hash = from_hex_or_base64(digits);
    if digest.len() != Some(hash.len()) {
        return Err(HashError::unusable("its digest has the wrong length"));
    }
    let salted = if salt.is_empty() { "" } else { "S" };
    let base64 = STANDARD.encode([hash.as_slice(), salt.as_bytes()].concat());
    Ok(format!("{{{salted}{scheme}}}{base64}"))
}

/// Whether the text after `{sha256}` is Spring's. LDAP has the same prefix, and 44 digits of base64.
pub(super) fn is_sha256(digits: &str) -> bool {
    digits.len() == 80
}

/// Parses salt and hash of `StandardPasswordEncoder`.
pub(super) fn parse_sha256(digits: &str) -> Parsed<()> {
    let mut salt = hex::decode(digits).map_err(|_| HashError::unusable("its digest is not hexadecimal"))?;
    let hash = salt.split_off(salt.len().saturating_sub(KEY_BYTES));
    Ok(HashParts {
        parameters: (),
        salt,
        hash,
    })
}

pub(super) fn compute_sha256(password: &[u8], salt: &[u8]) -> Vec<u8> {
    let first = Digest::Sha256.compute(salt, password);
    (1..SHA256_ROUNDS).fold(first, |hash, _| Digest::Sha256.compute(&hash, b""))
}

/// Encoders write base64 with `encodeHashAsBase64`. Other text gives no bytes.
fn from_hex_or_base64(digits: &str) -> Vec<u8> {
    hex::decode(digits).or_else(|_| from_base64(digits)).unwrap_or_default()
}
