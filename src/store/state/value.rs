//! Values of the database, in the formats of [`portcullis_model::auth::encoding`].

use portcullis_model::auth::encoding::EncodingError;
use portcullis_model::auth::{NewUser, encoding};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::error::StoreError;

/// A value with texts for people follows this byte and its own CRC-32.
const UNHASHED: u8 = 0x82;

/// The size limits of a record: in a cluster of version 1, of a user, and of all others.
pub(crate) const MAX_OLD_VALUE: usize = 16 << 10;
const MAX_USER: usize = 64 << 10;
const MAX_VALUE: usize = 512 << 10;

/// The size limit of a record in a cluster of this version.
pub(crate) const fn max_bytes(version: u32) -> usize {
    if version < 2 { MAX_OLD_VALUE } else { MAX_VALUE }
}

/// The size limit of a user in a cluster of this version.
pub(crate) const fn max_user_bytes(version: u32) -> usize {
    if version < 2 { MAX_OLD_VALUE } else { MAX_USER }
}

/// The limit in bytes, if a cluster of this version certainly refuses the user. Encrypting its password adds a few more bytes.
pub fn exceeded_user_limit(version: u32, user: &NewUser) -> Option<usize> {
    let limit = max_user_bytes(version);
    (encode_for(version, user).ok()?.len() > limit).then_some(limit)
}

/// Encodes in format 1, for what every release must read and what never grows.
pub(crate) fn encode<T: Serialize>(value: &T) -> Result<Vec<u8>, StoreError> {
    encoding::encode_frame(value).map_err(|error| damaged::<T>(&error.to_string()))
}

/// Like [`encode`]. Replaces the content of a buffer, and returns that.
pub(crate) fn encode_into<T: Serialize>(buffer: Vec<u8>, value: &T) -> Result<Vec<u8>, StoreError> {
    encoding::encode_frame_into(buffer, value).map_err(|error| damaged::<T>(&error.to_string()))
}

/// Encodes for a cluster of this version.
pub(crate) fn encode_for<T: Serialize>(version: u32, value: &T) -> Result<Vec<u8>, StoreError> {
    encoding::encode(version, value).map_err(|error| damaged::<T>(&error.to_string()))
}

/// Encodes a record with texts for people. From version 2 on, only its key is part of the state hash, so a release can reword them.
pub(crate) fn encode_unhashed<T: Serialize>(version: u32, value: &T) -> Result<Vec<u8>, StoreError> {
    let bytes = encode_for(version, value)?;
    if version < 2 {
        return Ok(bytes);
    }
    Ok([&[UNHASHED][..], &crc32fast::hash(&bytes).to_le_bytes(), &bytes].concat())
}

/// The checksum and the value that [`encode_unhashed`] has joined.
fn unhashed(bytes: &[u8]) -> Option<(u32, &[u8])> {
    let (checksum, value) = bytes.strip_prefix(&[UNHASHED])?.split_first_chunk()?;
    Some((u32::from_le_bytes(*checksum), value))
}

pub(crate) fn decode<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, StoreError> {
    whole(encoding::decode(unhashed(bytes).map_or(bytes, |(_, value)| value)))
}

/// Decodes what only [`encode`] writes.
pub(crate) fn decode_frame<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, StoreError> {
    whole(encoding::decode_frame(bytes))
}

/// The decoded value, unless bytes follow it.
fn whole<T>(decoded: Result<(T, &[u8]), EncodingError>) -> Result<T, StoreError> {
    match decoded {
        Ok((value, [])) => Ok(value),
        Ok(_) => Err(damaged::<T>("it is too long")),
        Err(EncodingError::UnknownFormat) => Err(StoreError::UnknownFormat("a record".to_owned())),
        Err(error) => Err(damaged::<T>(&error.to_string())),
    }
}

/// Bytes that cannot be decoded although their checksum is right are not damaged: another release has written them.
pub(crate) fn not_understood(what: &str) -> impl FnOnce(StoreError) -> StoreError {
    move |error| match error {
        StoreError::Damaged { .. } => StoreError::UnknownFormat(what.to_owned()),
        error => error,
    }
}

/// Decodes only the first fields of a record.
pub(crate) fn decode_start<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Option<T> {
    let (start, _rest) = encoding::decode(bytes).ok()?;
    Some(start)
}

/// The first eight bytes of a SHA-256. A damaged value changes it, even if that value is not hashed otherwise.
pub(crate) fn hash(key: &[u8], value: &[u8]) -> u64 {
    let mut hasher = Sha256::new();
    hasher.update((key.len() as u64).to_le_bytes());
    hasher.update(key);
    if unhashed(value).is_none_or(|(checksum, value)| crc32fast::hash(value) != checksum) {
        hasher.update(value);
    }
    let digest: [u8; 32] = hasher.finalize().into();
    digest.first_chunk().map_or(0, |head| u64::from_le_bytes(*head))
}

fn damaged<T>(why: &str) -> StoreError {
    StoreError::damaged(std::any::type_name::<T>(), why)
}

#[cfg(test)]
mod tests {
    use super::{decode, encode_unhashed, hash};

    #[test]
    fn from_version_2_on_a_text_can_be_reworded_but_not_damaged() {
        let hash_of = |version, text: &str| hash(b"key", &encode_unhashed(version, &text).unwrap());
        assert_ne!(hash_of(1, "exists"), hash_of(1, "is taken"));
        assert_eq!(hash_of(2, "exists"), hash_of(2, "is taken"));
        let bytes = encode_unhashed(2, &"exists").unwrap();
        assert_eq!(decode::<&str>(&bytes).unwrap(), "exists");
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_ne!(hash(b"key", &flipped), hash(b"key", &bytes), "bit {bit}");
        }
    }
}
