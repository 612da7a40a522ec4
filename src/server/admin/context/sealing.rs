//! Encrypts what a browser holds between two requests, so that every node can continue with it.

use std::time::Duration;

use aws_lc_rs::aead::{AES_256_GCM, Aad, NONCE_LEN, Nonce, RandomizedNonceKey};
use aws_lc_rs::hkdf::{HKDF_SHA256, Salt};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use portcullis_model::auth::{SharedKeys, Timestamp};
use serde::Serialize;
use serde::de::DeserializeOwned;
use zeroize::Zeroizing;

use super::shared::AdminContext;
use crate::admin::error::AdminError;

/// The header holds the id of the key and the time.
const HEADER_BYTES: usize = size_of::<u32>() + size_of::<u64>();

/// One kind of sealed value.
#[derive(Clone, Copy)]
pub struct Seal {
    /// Each purpose has keys of its own, so no value can pass for one of another kind.
    pub purpose: &'static str,
    pub lifetime: Duration,
}

impl Seal {
    /// Only `owner` can open the result. It holds the id of the key, the time, a nonce, and then the encrypted bytes.
    pub fn close(
        self,
        mut body: Vec<u8>,
        owner: &str,
        keys: &SharedKeys,
        now: Timestamp,
    ) -> Result<String, AdminError> {
        let failed = |why: &str| AdminError::Internal(format!("cannot encrypt for the browser: {why}"));
        let newest = keys.sealing.first().ok_or_else(|| failed("there is no key"))?;
        let key = self.derive_key(newest.key.expose());
        let key = key.ok_or_else(|| failed("no key can be derived"))?;
        let mut sealed = [&newest.id.to_be_bytes()[..], &now.0.to_be_bytes()].concat();
        let nonce = key.seal_in_place_append_tag(Aad::from(associated_data(&sealed, owner)), &mut body);
        sealed.extend_from_slice(nonce.map_err(|_| failed("the cipher failed"))?.as_ref());
        sealed.append(&mut body);
        Ok(URL_SAFE_NO_PAD.encode(sealed))
    }

    /// Returns `None` if the value is changed, too old, or of another owner.
    pub fn open(self, sealed: &str, owner: &str, keys: &SharedKeys, now: Timestamp) -> Option<Zeroizing<Vec<u8>>> {
        let sealed = URL_SAFE_NO_PAD.decode(sealed).ok()?;
        let (header, rest) = sealed.split_at_checked(HEADER_BYTES)?;
        let (nonce, body) = rest.split_at_checked(NONCE_LEN)?;
        let (id, sealed_at) = header.split_first_chunk::<4>()?;
        let id = u32::from_be_bytes(*id);
        let sealed_at = u64::from_be_bytes(sealed_at.try_into().ok()?);
        // Another node may have sealed it, and its clock can be ahead.
        if u128::from(now.0.saturating_sub(sealed_at)) > self.lifetime.as_millis() {
            return None;
        }

        let key = keys.sealing.iter().find(|key| key.id == id)?;
        let key = self.derive_key(key.key.expose())?;
        let nonce = Nonce::try_assume_unique_for_key(nonce).ok()?;
        let mut body = Zeroizing::new(body.to_vec());
        let opened = key.open_in_place(nonce, Aad::from(associated_data(header, owner)), &mut body);
        Some(Zeroizing::new(opened.ok()?.to_vec()))
    }

    fn derive_key(self, shared: &[u8]) -> Option<RandomizedNonceKey> {
        let mut key = Zeroizing::new([0; 32]);
        let derived = Salt::new(HKDF_SHA256, &[]).extract(shared);
        let purpose = [self.purpose.as_bytes()];
        derived.expand(&purpose, &AES_256_GCM).ok()?.fill(&mut *key).ok()?;
        RandomizedNonceKey::new(&AES_256_GCM, &*key).ok()
    }
}

fn associated_data(header: &[u8], owner: &str) -> Vec<u8> {
    [header, owner.as_bytes()].concat()
}

impl AdminContext {
    /// Seals a value as JSON, with the keys and the time of this node.
    pub fn seal(&self, seal: Seal, owner: &str, value: &impl Serialize) -> Result<String, AdminError> {
        let keys = self.shared_keys();
        let keys = keys.ok_or_else(|| AdminError::Internal("the cluster has no keys yet".to_owned()))?;
        let json = serde_json::to_vec(value).map_err(|error| AdminError::Internal(error.to_string()))?;
        seal.close(json, owner, &keys, self.clock.now())
    }

    pub fn unseal<T: DeserializeOwned>(&self, seal: Seal, owner: &str, sealed: &str) -> Option<T> {
        let json = seal.open(sealed, owner, &*self.shared_keys()?, self.clock.now())?;
        serde_json::from_slice(&json).ok()
    }
}
