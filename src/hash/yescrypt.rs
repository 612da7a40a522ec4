//! yescrypt (`$y$`), the default of crypt(3) on Debian, Ubuntu and Fedora. Only checks the hashes of other programs.

use ::yescrypt::Params;
use base64ct::{Base64ShaCrypt, Encoding};

use super::encoding::{HashParts, Parsed, split};
use super::error::HashError;
use super::scrypt::MAX_MEMORY;

/// The smallest N that crypt(3) writes.
const MIN_BLOCKS: u64 = 1024;
const HASH_BYTES: usize = 32;

/// Parses `j9T$salt$hash`.
pub(super) fn parse(fields: &str) -> Parsed<Params> {
    let [cost, salt, hash] = split(fields).ok_or_else(invalid)?;
    // crypt(3) writes only the mode, N and r. Further parameters would multiply the work.
    if cost.len() != 3 || !cost.starts_with('j') {
        return Err(invalid());
    }
    let params: Params = cost.parse().map_err(|_| invalid())?;
    let salt = Base64ShaCrypt::decode_vec(salt).map_err(|_| invalid())?;
    let hash = Base64ShaCrypt::decode_vec(hash).map_err(|_| invalid())?;
    if params.n() < MIN_BLOCKS || memory(&params) > MAX_MEMORY || hash.len() != HASH_BYTES {
        return Err(invalid());
    }
    Ok(HashParts {
        parameters: params,
        salt,
        hash,
    })
}

pub(super) fn compute(params: &Params, password: &[u8], salt: &[u8]) -> Result<Vec<u8>, HashError> {
    let mut hash = vec![0; HASH_BYTES];
    ::yescrypt::yescrypt(password, salt, params, &mut hash).map_err(|_| invalid())?;
    Ok(hash)
}

/// The memory that a check needs, in bytes.
pub(super) fn memory(params: &Params) -> u64 {
    params.n().saturating_mul(128 * u64::from(params.r()))
}

fn invalid() -> HashError {
    HashError::unusable("its yescrypt cost, salt or hash are missing or out of range (at most 1 GiB of memory)")
}
