//! A stored password hash.

use std::borrow::Cow;
use std::fmt;
use std::sync::OnceLock;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::de::Visitor;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use zeroize::Zeroize as _;

use crate::auth::encoding::is_cbor;

/// The start of an encrypted text. The id of the data key follows, then a colon, then nonce, ciphertext and tag in base64.
pub const SEALED_PREFIX: &str = "sealed:1:";

/// A password hash with its algorithm, parameters and salt, encoded by the `hash` module. Its `Debug` prints `***`.
#[derive(Clone)]
pub struct PasswordRecord {
    /// An encrypted hash as format 2 stores it. Nodes mostly pass it on, so its text is made only when it is needed.
    packed: Option<Box<[u8]>>,
    text: OnceLock<String>,
}

impl Drop for PasswordRecord {
    fn drop(&mut self) {
        if let Some(text) = self.text.get_mut() {
            text.zeroize();
        }
    }
}

impl PartialEq for PasswordRecord {
    fn eq(&self, other: &Self) -> bool {
        match (&self.packed, &other.packed) {
            (Some(own), Some(others)) => own == others,
            _ => self.expose() == other.expose(),
        }
    }
}

impl Eq for PasswordRecord {}

impl PasswordRecord {
    pub fn new(encoded: impl Into<String>) -> Self {
        Self {
            packed: None,
            text: encoded.into().into(),
        }
    }

    /// An encrypted hash in the form of [`Self::packed`].
    pub const fn from_packed(packed: Box<[u8]>) -> Self {
        Self {
            packed: Some(packed),
            text: OnceLock::new(),
        }
    }

    /// Lets the store encrypt and decrypt the hash in place.
    #[expect(clippy::expect_used, reason = "`expose` has set it")]
    pub fn expose_mut(&mut self) -> &mut String {
        self.expose();
        self.packed = None;
        self.text.get_mut().expect("it has a text")
    }

    pub fn expose(&self) -> &str {
        self.text
            .get_or_init(|| self.packed.as_deref().and_then(Self::unpacked).unwrap_or_default())
    }

    /// An encrypted hash without its prefix and without base64, which saves a third.
    pub fn packed(&self) -> Option<Cow<'_, [u8]>> {
        if let Some(packed) = &self.packed {
            return Some(Cow::Borrowed(packed));
        }
        let text = self.expose();
        let (id, base64) = text.strip_prefix(SEALED_PREFIX)?.split_once(':')?;
        let mut bytes = Vec::with_capacity(text.len());
        bytes.extend_from_slice(id.as_bytes());
        bytes.push(b':');
        URL_SAFE_NO_PAD.decode_vec(base64, &mut bytes).ok()?;
        Some(bytes.into())
    }

    fn unpacked(bytes: &[u8]) -> Option<String> {
        let (id, ciphertext) = bytes.split_at(bytes.iter().position(|byte| *byte == b':')? + 1);
        let mut text = String::with_capacity(SEALED_PREFIX.len() + bytes.len().div_ceil(3) * 4);
        text.extend([SEALED_PREFIX, str::from_utf8(id).ok()?]);
        URL_SAFE_NO_PAD.encode_string(ciphertext, &mut text);
        Some(text)
    }
}

impl fmt::Debug for PasswordRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

impl Serialize for PasswordRecord {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if is_cbor()
            && let Some(bytes) = self.packed()
        {
            return serializer.serialize_bytes(&bytes);
        }
        serializer.serialize_str(self.expose())
    }
}

impl<'de> Deserialize<'de> for PasswordRecord {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if is_cbor() {
            deserializer.deserialize_any(TextOrPacked)
        } else {
            String::deserialize(deserializer).map(Self::new)
        }
    }
}

struct TextOrPacked;

impl Visitor<'_> for TextOrPacked {
    type Value = PasswordRecord;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a password hash")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<PasswordRecord, E> {
        Ok(PasswordRecord::new(text))
    }

    fn visit_bytes<E: de::Error>(self, bytes: &[u8]) -> Result<PasswordRecord, E> {
        let id = bytes
            .iter()
            .position(|byte| *byte == b':')
            .and_then(|end| bytes.get(..end));
        if id.is_none_or(|id| str::from_utf8(id).is_err()) {
            return Err(E::custom("an encrypted hash names no key"));
        }
        Ok(PasswordRecord::from_packed(bytes.into()))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::PasswordRecord;
    use crate::auth::encoding::{decode, encode};

    #[test]
    fn format_2_stores_an_encrypted_hash_as_bytes() {
        let encoded = encode(2, &PasswordRecord::new("sealed:1:7:AAEC")).unwrap();
        assert_eq!(encoded, b"\x02\x457:\x00\x01\x02");
    }

    proptest! {
        #[test]
        fn every_text_comes_back_unchanged(text in "(sealed:1:)?[0-9é]{0,2}:?[A-Za-z0-9_:=-]{0,12}", version in 1..=2_u32) {
            let encoded = encode(version, &PasswordRecord::new(&*text)).unwrap();
            let (decoded, _) = decode::<PasswordRecord>(&encoded).unwrap();
            prop_assert_eq!(decoded.expose(), text);
        }
    }
}
