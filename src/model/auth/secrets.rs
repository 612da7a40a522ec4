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

/// Replaces a user name that is a JWT (see `from` in the settings of `jwt`), because logs must not contain valid tokens. The header of a
/// JWT is a JSON object, which begins with `ey` in Base64.
pub fn without_token(username: &str) -> &str {
    let is_token = username.starts_with("ey") && username.matches('.').count() == 2;
    if is_token { "(a token)" } else { username }
}

#[cfg(test)]
mod tests {
    use super::{ClusterKey, Secret};

    #[test]
    fn secrets_and_keys_cannot_be_printed() {
        let key = ClusterKey::new([0x41; 32]);
        assert_eq!(format!("{:?} {key:?}", Secret::new("hunter2")), "*** ***");
    }
}
