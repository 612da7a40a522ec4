//! The key that seals tickets and the files of remembered logins and verified passwords.

use aws_lc_rs::aead::{AES_256_GCM_SIV, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use portcullis_model::auth::ClusterKey;

/// What is sealed. Bytes that were sealed for one purpose do not open for another.
#[derive(Clone, Copy)]
pub(crate) enum Purpose {
    Ticket = 1,
    SavedLogins = 2,
    SavedPasswords = 3,
    Readmission = 4,
}

/// All nodes of a cluster have the same key. A restore and a rotation after a compromise each replace it.
pub(crate) struct LoginKey {
    cipher: LessSafeKey,
    /// The key of the cluster that this key is derived from.
    source: ClusterKey,
    /// Tells other nodes whether they have the same key.
    pub(crate) id: String,
}

impl LoginKey {
    pub(super) fn new(logins: &ClusterKey, cluster_id: &str) -> Option<Self> {
        let key = logins.derive(format!("clients of {cluster_id}").as_bytes());
        Some(Self {
            cipher: LessSafeKey::new(UnboundKey::new(&AES_256_GCM_SIV, key.derive(b"cipher").expose()).ok()?),
            source: logins.clone(),
            id: key.id(),
        })
    }

    pub(super) fn is_derived_from(&self, logins: &ClusterKey) -> bool {
        self.source == *logins
    }

    pub(crate) fn seal(&self, purpose: Purpose, mut bytes: Vec<u8>) -> Option<Vec<u8>> {
        let sealed = self
            .cipher
            .seal_in_place_append_tag(nonce(purpose), Aad::empty(), &mut bytes);
        sealed.ok().map(|()| bytes)
    }

    /// `None` if the bytes are damaged, or were sealed with another key.
    pub(crate) fn open<'a>(&self, purpose: Purpose, bytes: &'a mut [u8]) -> Option<&'a [u8]> {
        let plain = self.cipher.open_in_place(nonce(purpose), Aad::empty(), bytes).ok()?;
        Some(plain)
    }
}

/// A repeated nonce of GCM-SIV shows only whether two messages are equal (RFC 8452, section 9). That saves each ticket 12 bytes.
fn nonce(purpose: Purpose) -> Nonce {
    Nonce::assume_unique_for_key([purpose as u8; NONCE_LEN])
}
