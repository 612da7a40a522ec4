//! Values of the database: a version byte, then postcard.

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::error::StoreError;

/// Another byte stands for another format.
const VERSION: u8 = 1;

/// sled keeps larger values in separate files that it never syncs.
pub(super) const MAX_VALUE: usize = 16 << 10;

pub(super) fn encode<T: Serialize>(value: &T) -> Result<Vec<u8>, StoreError> {
    postcard::to_extend(value, vec![VERSION]).map_err(|error| damaged::<T>(&error.to_string()))
}

pub(super) fn decode<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, StoreError> {
    let body = match bytes.split_first() {
        Some((&VERSION, body)) => body,
        Some(_) => return Err(StoreError::UnknownFormat("a record".to_owned())),
        None => return Err(damaged::<T>("it is empty")),
    };
    match postcard::take_from_bytes(body) {
        Ok((value, [])) => Ok(value),
        Ok(_) => Err(damaged::<T>("it is too long")),
        Err(error) => Err(damaged::<T>(&error.to_string())),
    }
}

/// For bytes whose checksum is right. If they cannot be decoded, they are not damaged: another release has written them.
pub(super) fn not_understood(what: &str) -> impl FnOnce(StoreError) -> StoreError {
    move |error| match error {
        StoreError::Damaged { .. } => StoreError::UnknownFormat(what.to_owned()),
        error => error,
    }
}

/// Decodes only the first fields of a record.
pub(super) fn decode_start<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Option<T> {
    postcard::from_bytes(bytes.strip_prefix(&[VERSION])?).ok()
}

/// The first eight bytes of a SHA-256.
pub(super) fn hash(key: &[u8], value: &[u8]) -> u64 {
    let mut hasher = Sha256::new();
    hasher.update((key.len() as u64).to_le_bytes());
    hasher.update(key);
    hasher.update(value);
    let digest: [u8; 32] = hasher.finalize().into();
    digest.first_chunk().map_or(0, |head| u64::from_le_bytes(*head))
}

fn damaged<T>(why: &str) -> StoreError {
    StoreError::damaged(std::any::type_name::<T>(), why)
}
