//! Passwords and keys: wiped from memory when dropped, and never printed.

use std::fmt;
use std::sync::Arc;

use aws_lc_rs::hmac;
use serde::{Deserialize, Serialize};
use zeroize::{Zeroize, Zeroizing};

use super::clock::Timestamp;

/// A password, token or key in plain text. It has no `Display` and no `Serialize`, and its `Debug` prints `***`.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(Zeroizing<Vec<u8>>);

impl Secret {
    pub fn new(bytes: impl Into<Vec<u8>>) -> Self {
        Self(Zeroizing::new(bytes.into()))
    }

    /// The only access to the bytes: search for this name to see where secrets are used.
    pub fn expose(&self) -> &[u8] {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

/// 32 random bytes. Its `Debug` prints `***`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterKey([u8; 32]);

impl ClusterKey {
    /// Another key, or a tag: the HMAC-SHA256 of `input`.
    #[must_use]
    pub fn derive(&self, input: &[u8]) -> Self {
        let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &self.0), input);
        let mut bytes = [0; 32];
        bytes.copy_from_slice(tag.as_ref());
        Self(bytes)
    }

    /// A name for messages, which does not reveal the key.
    pub fn id(&self) -> String {
        hex::encode(self.derive(b"id").0.split_at(4).0)
    }

    pub const fn new(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }

    /// The only access to the bytes.
    pub const fn expose(&self) -> &[u8; 32] {
        &self.0
    }
}

impl Drop for ClusterKey {
    fn drop(&mut self) {
        self.0.zeroize();
    }
}

impl fmt::Debug for ClusterKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

/// A key that encrypts the state of an exchange.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SealingKey {
    /// The id is stored with each ciphertext.
    pub id: u32,
    pub key: ClusterKey,
    pub since: Timestamp,
}

/// The keys that all nodes of a cluster share.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedKeys {
    /// The newest key comes first, and encrypts. All keys decrypt.
    pub sealing: Vec<SealingKey>,
    /// Unknown users get salts derived from this key. It never changes, because a changed salt would show that a user does not exist.
    pub decoy: ClusterKey,
    /// The key of the tags in the credential cache.
    pub cache: ClusterKey,
}

/// The port to the shared keys, which are held in memory.
pub trait KeyRing: Send + Sync {
    /// `None` until the cluster has created them.
    fn shared_keys(&self) -> Option<Arc<SharedKeys>>;
}

const HIDDEN_TOKEN: &str = "(a token)";
/// `{"` in Base64.
const TOKEN_START: &str = "eyJ";

/// Replaces a user name that is a JWT (see `from` in the settings of `jwt`), because logs must not contain valid tokens. The header of a
/// JWT is a JSON object, which begins with `ey` in Base64.
pub fn without_token(username: &str) -> &str {
    let is_token = username.starts_with("ey") && username.matches('.').count() == 2;
    if is_token { HIDDEN_TOKEN } else { username }
}

/// Replaces each JWT in a text, such as a topic. RabbitMQ writes the dots of a token as slashes.
pub fn without_tokens_in(text: &str) -> String {
    let mut shown = String::new();
    let mut rest = text;
    while let Some(start) = rest.find(TOKEN_START) {
        let (before, candidate) = rest.split_at(start);
        shown.push_str(before);
        match after_token(candidate) {
            Some(after) => {
                shown.push_str(HIDDEN_TOKEN);
                rest = after;
            }
            None => {
                shown.push_str(TOKEN_START);
                rest = candidate.strip_prefix(TOKEN_START).unwrap_or_default();
            }
        }
    }
    shown + rest
}

/// The text behind the token with which this one begins.
fn after_token(text: &str) -> Option<&str> {
    let is_base64 = |letter: char| letter.is_ascii_alphanumeric() || "-_=".contains(letter);
    let payload = text.trim_start_matches(is_base64).strip_prefix(['.', '/'])?;
    let signature = payload
        .strip_prefix('e')?
        .trim_start_matches(is_base64)
        .strip_prefix(['.', '/'])?;
    Some(signature.trim_start_matches(is_base64))
}

#[cfg(test)]
mod tests {
    use super::{ClusterKey, Secret, without_tokens_in};

    #[test]
    fn a_token_is_removed_from_any_place_in_a_text() {
        for (text, shown) in [
            ("status/eyJhbGc.eyJzdWI.c2ln_-/kwh", "status/(a token)/kwh"),
            ("a-eyJhbGc/eyJzdWI/c2ln eyJa.e30.b", "a-(a token) (a token)"),
            ("keyJar/lid/open", "keyJar/lid/open"),
        ] {
            assert_eq!(without_tokens_in(text), shown);
        }
    }

    #[test]
    fn secrets_and_keys_cannot_be_printed() {
        let key = ClusterKey::new([0x41; 32]);
        assert_eq!(format!("{:?} {key:?}", Secret::new("hunter2")), "*** ***");
    }
}
