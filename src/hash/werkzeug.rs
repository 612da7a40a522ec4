//! `generate_password_hash` of Werkzeug (Flask): `method$salt$hash`. The salt is text, and the hash is hexadecimal.

use super::encoding::{number, split};
use super::error::HashError;
use super::pbkdf2::{self, MacFun};
use super::scrypt::ScryptCost;

const SCRYPT_BYTES: usize = 64;

/// Converts the text after `pbkdf2:`, such as `sha256:600000$salt$hash`.
pub(super) fn pbkdf2(fields: &str) -> Result<String, HashError> {
    let malformed =
        || HashError::unusable("Werkzeug's form is `pbkdf2:sha256:iterations$salt$hash`, with SHA-1 or SHA-2");
    let parts = parse(fields).ok_or_else(malformed)?;
    let [name, iterations] = parts.arguments;
    let mac_fun = match name {
        "sha1" => MacFun::Sha,
        "sha224" => MacFun::Sha224,
        "sha256" => MacFun::Sha256,
        "sha384" => MacFun::Sha384,
        "sha512" => MacFun::Sha512,
        _ => return Err(malformed()),
    };
    // Werkzeug's keys are as long as the hash. A shorter key was cut off, for example by a narrow column.
    if parts.hash.len() != mac_fun.len() as usize {
        return Err(malformed());
    }
    let iterations = number(iterations, &(0..=u32::MAX)).ok_or_else(malformed)?;
    pbkdf2::convert(mac_fun, iterations, parts.salt, &parts.hash)
}

/// Converts the text after `scrypt:`, such as `32768:8:1$salt$hash`.
pub(super) fn scrypt(fields: &str) -> Result<String, HashError> {
    let malformed = || HashError::unusable("Werkzeug's form is `scrypt:N:r:p$salt$hash`, with 128 digits of hash");
    let parts = parse(fields).ok_or_else(malformed)?;
    let [n, block_size, parallelism] = parts.arguments;
    let cost = ScryptCost::from_decimals(n, block_size, parallelism).ok_or_else(malformed)?;
    if parts.hash.len() != SCRYPT_BYTES {
        return Err(malformed());
    }
    Ok(cost.encode(parts.salt, &parts.hash))
}

/// A hash of a method with `N` arguments.
struct WerkzeugHash<'a, const N: usize> {
    arguments: [&'a str; N],
    salt: &'a [u8],
    hash: Vec<u8>,
}

fn parse<const N: usize>(fields: &str) -> Option<WerkzeugHash<'_, N>> {
    let [method, salt, hash] = split(fields)?;
    let arguments: Vec<_> = method.split(':').collect();
    Some(WerkzeugHash {
        arguments: arguments.try_into().ok()?,
        salt: salt.as_bytes(),
        hash: hex::decode(hash).ok()?,
    })
}
