//! How records, commands and replies are encoded: a format byte, then the value.
//!
//! Format 1 is postcard, which has only the order of the fields. Format 2 is CBOR with the number of each field as its key, so a type
//! can grow. A new field goes to the end of its type, and names the first cluster version that knows it:
//!
//! ```text
//! #[serde(default, skip_serializing_if = "is_unset", with = "Since::<2>")]
//! ```
//!
//! While the field is unset, the bytes are those that the release before writes. Once it is set, the value cannot be encoded for an
//! older cluster. Fields and variants are never removed or moved, and variants are never renamed.
//!
//! The code that decodes a type is compiled in each crate that calls [`decode`] for it, so only `store` does.
//! Frames, such as the messages of consensus, have format 1 in every cluster, and [`decode_frame`] needs no CBOR.
//!
//! # Decisions
//!
//! - **CBOR instead of protobuf for records.** Both number their fields. CBOR works through serde on the types of the
//!   domain, so a record needs no second type and no conversion. `serde_cbor_2` writes it. Its reader took megabytes of
//!   machine code, so `auth/encoding/reader.rs` connects serde to the parser of `ciborium-ll`.

mod reader;

use std::cell::Cell;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};
use serde_cbor_2::ser::IoWrite;

use self::reader::Reader;

const POSTCARD: u8 = 1;
const CBOR: u8 = 2;

// serde passes no context to the fields of a value.
thread_local! {
    /// The cluster version that is being encoded or decoded. Outside of this module, binary data is postcard.
    static VERSION: Cell<u32> = const { Cell::new(1) };
    /// A field was too new for that version.
    static IS_TOO_NEW: Cell<bool> = const { Cell::new(false) };
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EncodingError {
    #[error("this change needs a newer cluster version: upgrade all nodes, then run `portcullis cluster finalise`")]
    NeedsNewerVersion,
    #[error("the data has an unknown format: it is from another version of Portcullis")]
    UnknownFormat,
    #[error("{0}")]
    Invalid(String),
}

fn invalid(error: impl ToString) -> EncodingError {
    EncodingError::Invalid(error.to_string())
}

/// Sets [`VERSION`] until it is dropped.
struct VersionGuard(u32);

impl VersionGuard {
    fn set(version: u32) -> Self {
        Self(VERSION.replace(version))
    }
}

impl Drop for VersionGuard {
    fn drop(&mut self) {
        VERSION.set(self.0);
    }
}

/// Encodes a value so that every node of a cluster with this version can decode it.
pub fn encode<T: Serialize>(version: u32, value: &T) -> Result<Vec<u8>, EncodingError> {
    // The records of most users fit into this capacity.
    let mut bytes = Vec::with_capacity(256);
    if version < 2 {
        return encode_frame_into(bytes, value);
    }
    with_version(version, || {
        bytes.push(CBOR);
        // Most items have one byte. The library's own writer for a `Vec` would make two calls for each.
        let mut encoder = serde_cbor_2::Serializer::new(IoWrite::new(&mut bytes)).packed_format();
        value.serialize(&mut encoder).map_err(invalid)?;
        Ok(bytes)
    })
}

/// Encodes in format 1, which every release reads.
pub fn encode_frame<T: Serialize>(value: &T) -> Result<Vec<u8>, EncodingError> {
    encode_frame_into(Vec::with_capacity(256), value)
}

/// Encodes like [`encode_frame`], but reuses a buffer. Its old content is lost.
pub fn encode_frame_into<T: Serialize>(mut bytes: Vec<u8>, value: &T) -> Result<Vec<u8>, EncodingError> {
    bytes.clear();
    bytes.push(POSTCARD);
    with_version(1, || {
        postcard::to_extend(value, &mut bytes).map_err(invalid)?;
        Ok(bytes)
    })
}

/// Runs an encoder. Fails if it meets a field that this cluster version does not know.
fn with_version(
    version: u32,
    encode: impl FnOnce() -> Result<Vec<u8>, EncodingError>,
) -> Result<Vec<u8>, EncodingError> {
    let _version = VersionGuard::set(version);
    IS_TOO_NEW.set(false);
    let encoded = encode();
    if IS_TOO_NEW.get() {
        return Err(EncodingError::NeedsNewerVersion);
    }
    encoded
}

/// Decodes a value of any format. Also returns the bytes behind it.
pub fn decode<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<(T, &'a [u8]), EncodingError> {
    let Some((&CBOR, body)) = bytes.split_first() else {
        return decode_frame(bytes);
    };
    let _version = VersionGuard::set(u32::MAX);
    let mut reader = Reader::new(body);
    let value = T::deserialize(&mut reader).map_err(invalid)?;
    Ok((value, reader.rest()))
}

/// Decodes a value of format 1. Also returns the bytes behind it.
pub fn decode_frame<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<(T, &'a [u8]), EncodingError> {
    match bytes.split_first() {
        Some((&POSTCARD, body)) => postcard::take_from_bytes(body).map_err(invalid),
        Some(_) => Err(EncodingError::UnknownFormat),
        None => Err(invalid("it is empty")),
    }
}

/// Whether format 2 is being encoded or decoded.
pub(super) fn is_cbor() -> bool {
    VERSION.get() >= 2
}

/// Whether a field has its default, and so is left out.
pub fn is_unset<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Encodes a field that was added with cluster version `N`. It cannot be an `Option` of an `Option`, and a time is a number
/// of milliseconds, not a `Duration`.
pub struct Since<const N: u32>;

impl<const N: u32> Since<N> {
    pub fn serialize<T: Serialize, S: Serializer>(value: &T, serializer: S) -> Result<S::Ok, S::Error> {
        if !serializer.is_human_readable() && VERSION.get() < N {
            IS_TOO_NEW.set(true);
            return Err(ser::Error::custom(EncodingError::NeedsNewerVersion));
        }
        value.serialize(serializer)
    }

    pub fn deserialize<'de, T, D>(deserializer: D) -> Result<T, D::Error>
    where
        T: Deserialize<'de> + Default + PartialEq,
        D: Deserializer<'de>,
    {
        if deserializer.is_human_readable() {
            return T::deserialize(deserializer);
        }
        if !is_cbor() {
            return Ok(T::default());
        }
        let value = T::deserialize(deserializer)?;
        // An unset field is never written. This is `Some(None)`, which CBOR cannot tell from `None`.
        if is_unset(&value) {
            return Err(de::Error::custom("a field has lost its value"));
        }
        Ok(value)
    }
}

/// Encodes an `Option` of an `Option`, for which CBOR has only one `null`.
pub(super) mod nested_option {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    pub(in crate::auth) fn serialize<T: Serialize, S: Serializer>(
        value: &Option<Option<T>>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        if super::is_cbor() {
            value.as_ref().map(|inner| (inner,)).serialize(serializer)
        } else {
            value.serialize(serializer)
        }
    }

    pub(in crate::auth) fn deserialize<'de, T: Deserialize<'de>, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Option<Option<T>>, D::Error> {
        if super::is_cbor() {
            Ok(Option::<(Option<T>,)>::deserialize(deserializer)?.map(|(inner,)| inner))
        } else {
            Deserialize::deserialize(deserializer)
        }
    }
}

/// Encodes a `Duration` as seconds and nanoseconds, because serde finds its fields only by their names.
pub mod duration {
    use std::time::Duration;

    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    /// A `Duration`, or an `Option` of one.
    pub trait AsPair: Serialize + for<'de> Deserialize<'de> {
        type Pair: Serialize + for<'de> Deserialize<'de>;

        fn to_pair(&self) -> Self::Pair;
        fn from_pair(pair: Self::Pair) -> Self;
    }

    impl AsPair for Duration {
        type Pair = (u64, u32);

        fn to_pair(&self) -> Self::Pair {
            (self.as_secs(), self.subsec_nanos())
        }

        fn from_pair((seconds, nanos): Self::Pair) -> Self {
            Self::from_secs(seconds).saturating_add(Self::from_nanos(nanos.into()))
        }
    }

    impl<T: AsPair> AsPair for Option<T> {
        type Pair = Option<T::Pair>;

        fn to_pair(&self) -> Self::Pair {
            self.as_ref().map(T::to_pair)
        }

        fn from_pair(pair: Self::Pair) -> Self {
            pair.map(T::from_pair)
        }
    }

    pub fn serialize<T: AsPair, S: Serializer>(value: &T, serializer: S) -> Result<S::Ok, S::Error> {
        if super::is_cbor() {
            value.to_pair().serialize(serializer)
        } else {
            value.serialize(serializer)
        }
    }

    pub fn deserialize<'de, T: AsPair, D: Deserializer<'de>>(deserializer: D) -> Result<T, D::Error> {
        if super::is_cbor() {
            T::Pair::deserialize(deserializer).map(T::from_pair)
        } else {
            T::deserialize(deserializer)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Released {
        name: String,
    }

    #[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
    struct Grown {
        name: String,
        #[serde(default, skip_serializing_if = "is_unset", with = "Since::<2>")]
        second: Option<Option<u8>>,
        #[serde(default, skip_serializing_if = "is_unset", with = "Since::<3>")]
        third: String,
    }

    fn grown(second: Option<Option<u8>>, third: &str) -> Grown {
        Grown {
            name: "a".into(),
            second,
            third: third.into(),
        }
    }

    #[test]
    fn unset_fields_leave_the_bytes_of_the_release_before() {
        for version in 1..=3 {
            let released = encode(version, &[Released { name: "a".into() }, Released { name: "a".into() }]).unwrap();
            let values = [grown(None, ""), grown(None, "")];
            assert_eq!(encode(version, &values).unwrap(), released);
            assert_eq!(decode(&released), Ok((values, &[][..])));
        }
    }

    #[test]
    fn a_field_that_is_set_needs_its_version() {
        for (value, since) in [(grown(Some(Some(7)), ""), 2), (grown(None, "x"), 3)] {
            assert_eq!(encode(since - 1, &value), Err(EncodingError::NeedsNewerVersion));
            assert!(postcard::to_vec(&value).is_err());
            assert_eq!(decode::<Grown>(&encode(since, &value).unwrap()).unwrap().0, value);
            let json = serde_json::to_string(&value).unwrap();
            assert_eq!(serde_json::from_str::<Grown>(&json).unwrap(), value);
        }
    }

    /// The bytes follow RFC 8949: a map of two pairs, with the keys 0 and 2.
    #[test]
    fn format_2_is_cbor_with_the_numbers_of_the_fields() {
        assert_eq!(encode(3, &grown(None, "x")).unwrap(), b"\x02\xa2\x00\x61a\x02\x61x");
    }

    #[test]
    fn a_frame_has_format_1_and_no_other() {
        let frame = encode_frame(&grown(None, "")).unwrap();
        assert_eq!(frame, b"\x01\x01a");
        assert_eq!(decode_frame(&frame), Ok((grown(None, ""), &[][..])));
        let newer = encode(2, &grown(None, "")).unwrap();
        assert_eq!(decode_frame::<Grown>(&newer), Err(EncodingError::UnknownFormat));
    }

    #[test]
    fn a_value_that_cbor_cannot_hold_is_an_error() {
        assert!(decode::<Grown>(&encode(2, &grown(Some(None), "")).unwrap()).is_err());
    }

    #[test]
    fn errors_do_not_quote_the_data() {
        let error = decode::<u8>(&encode(2, &"hush").unwrap()).unwrap_err();
        assert!(!error.to_string().contains("hush"), "{error}");
        assert_eq!(decode::<u8>(&[3, 0]), Err(EncodingError::UnknownFormat));
    }
}
