//! `generate_password_hash` of Werkzeug (Flask): `method$salt$hash`. The salt is text, and the hash is hexadecimal.

use super::encoding::{number, split};
use super::error::HashError;
use super::pbkdf2::{self, MacFun};
use super::scrypt;

/// Converts the text after `pbkdf2:`, such as `sha256:600000$salt$hash`.
pub(super) fn pbkdf2(fields: &str) -> Result<String, HashError> {
    let malformed =
        || HashError::unusable("Werkzeug's form is `pbkdf2:sha256:iterations$salt$hash`, with SHA-1 or SHA-2");
    let ([name, iterations], salt, key) = parse(fields).ok_or_else(malformed)?;
    let mac_fun = match name {
        "sha1" => MacFun::Sha,
        "sha224" => MacFun::Sha224,
        "sha256" => MacFun::Sha256,
        "sha384" => MacFun::Sha384,
        "sha512" => MacFun::Sha512,
        _ => return Err(malformed()),
    };
    // Its keys are as long as the hash, so a column that was too short shows here.
    let iterations = number(iterations, &(0..=u32::MAX)).filter(|_| key.len() == mac_fun.len() as usize);
    pbkdf2::convert(mac_fun, iterations.ok_or_else(malformed)?, salt, &key)
}

/// Converts the text after `scrypt:`, such as `32768:8:1$salt$hash`.
pub(super) fn scrypt(fields: &str) -> Result<String, HashError> {
    let converted = parse(fields).and_then(|(cost, salt, hash)| {
        let cost = scrypt::cost_with_logarithm(cost).filter(|_| hash.len() == 64)?;
        Some(scrypt::encode(cost, salt, &hash))
    });
    converted.ok_or_else(|| HashError::unusable("Werkzeug's form is `scrypt:N:r:p$salt$hash`, with 128 digits of hash"))
}

/// The `N` arguments of the method, the salt and the hash.
fn parse<const N: usize>(fields: &str) -> Option<([&str; N], &[u8], Vec<u8>)> {
    let [method, salt, hash] = split(fields)?;
    let arguments: Vec<_> = method.split(':').collect();
    Some((arguments.try_into().ok()?, salt.as_bytes(), hex::decode(hash).ok()?))
}
