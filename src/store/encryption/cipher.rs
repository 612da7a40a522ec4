//! Encrypts secrets with data keys, and the data keys with a root key.

use aws_lc_rs::aead::{AES_256_GCM_SIV, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::hmac;
use aws_lc_rs::hmac::HMAC_SHA256;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use portcullis_model::auth::{ClusterKey, PasswordRecord, SEALED_PREFIX, SharedKeys, Timestamp};
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

const RING_PLACE: &[u8] = b"key ring";

/// The keys of a cluster. Only [`WrappedKeys`] are stored.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ClusterKeys {
    /// The source of the keys for audit files and dummy salts, which must not change.
    pub permanent: ClusterKey,
    /// The source of the keys for SCRAM exchanges and the credential cache.
    pub logins: ClusterKey,
    /// Data keys with their ids, newest first. The first one encrypts.
    pub data: Vec<(u32, ClusterKey)>,
}

/// The key ring: [`ClusterKeys`], encrypted with the root key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WrappedKeys {
    /// Grows by one with each change.
    pub version: u32,
    /// See [`ClusterKey::id`].
    pub root_id: String,
    /// When the newest data key was created.
    pub rotated_at: Timestamp,
    /// Whether records may still use older data keys.
    pub has_old_records: bool,
    pub ciphertext: Vec<u8>,
}

impl ClusterKeys {
    /// Turns stored random values into keys. So the stored values are no secrets.
    pub(crate) fn derive(&self, mut seeds: SharedKeys) -> SharedKeys {
        for sealing in &mut seeds.sealing {
            sealing.key = self.logins.derive(sealing.key.expose());
        }
        seeds.cache = self.logins.derive(seeds.cache.expose());
        seeds.decoy = self.permanent.derive(seeds.decoy.expose());
        seeds
    }

    pub fn encrypt(&self, root: &ClusterKey) -> Option<Vec<u8>> {
        Cipher::new(root)?.encrypt(RING_PLACE, &Zeroizing::new(postcard::to_vec(self).ok()?))
    }
}

/// A decrypted key ring.
pub struct OpenKeys {
    pub wrapped: WrappedKeys,
    pub root: ClusterKey,
    pub keys: ClusterKeys,
    /// The newest data key comes first.
    data_keys: Vec<DataKey>,
}

struct DataKey {
    /// Each ciphertext of this key begins with this text.
    prefix: String,
    cipher: Cipher,
}

impl OpenKeys {
    /// Decrypts a key ring. Returns `None` if its root key is not among `roots`.
    pub(crate) fn new(wrapped: WrappedKeys, roots: &[ClusterKey]) -> Option<Self> {
        let root = roots.iter().find(|root| root.id() == wrapped.root_id)?.clone();
        let mut bytes = Zeroizing::new(wrapped.ciphertext.clone());
        let keys: ClusterKeys = postcard::from_bytes(Cipher::new(&root)?.decrypt(RING_PLACE, &mut bytes)?).ok()?;
        let mut data_keys = Vec::new();
        for (id, key) in &keys.data {
            data_keys.push(DataKey {
                prefix: format!("{SEALED_PREFIX}{id}:"),
                cipher: Cipher::new(key)?,
            });
        }
        Some(Self {
            data_keys,
            wrapped,
            root,
            keys,
        })
    }

    /// `place` is the key of the record. The result cannot be decrypted in another record.
    pub(crate) fn encrypt(&self, place: &[u8], text: &str) -> Option<String> {
        let newest = self.data_keys.first()?;
        let encoded = URL_SAFE_NO_PAD.encode(newest.cipher.encrypt(place, text.as_bytes())?);
        Some([newest.prefix.as_str(), &encoded].concat())
    }

    /// Like [`Self::encrypt`], without the detour through base64.
    pub(crate) fn encrypt_password(&self, place: &[u8], hash: &PasswordRecord) -> Option<PasswordRecord> {
        self.encrypt_with_each(place, hash.expose()).next()
    }

    /// Encrypts a password hash with each data key, the newest first.
    pub(crate) fn encrypt_with_each(&self, place: &[u8], hash: &str) -> impl Iterator<Item = PasswordRecord> {
        self.data_keys.iter().map_while(move |key| {
            let id = key.prefix.strip_prefix(SEALED_PREFIX)?;
            let sealed = key.cipher.encrypt(place, hash.as_bytes())?;
            Some(PasswordRecord::from_packed([id.as_bytes(), &sealed].concat().into()))
        })
    }

    pub(crate) fn decrypt(&self, place: &[u8], text: &str) -> Option<String> {
        let (encoded, cipher) = self
            .data_keys
            .iter()
            .find_map(|DataKey { prefix, cipher }| Some((text.strip_prefix(prefix)?, cipher)))?;
        let mut bytes = Zeroizing::new(URL_SAFE_NO_PAD.decode(encoded).ok()?);
        str::from_utf8(cipher.decrypt(place, &mut bytes)?)
            .ok()
            .map(str::to_owned)
    }

    /// Like [`Self::decrypt`], for the result of [`PasswordRecord::packed`].
    pub(crate) fn decrypt_packed(&self, place: &[u8], packed: &[u8]) -> Option<String> {
        let (sealed, cipher) = self.data_keys.iter().find_map(|DataKey { prefix, cipher }| {
            let id = prefix.as_bytes().get(SEALED_PREFIX.len()..)?;
            Some((packed.strip_prefix(id)?, cipher))
        })?;
        let (nonce, ciphertext) = sealed.split_first_chunk::<NONCE_LEN>()?;
        let mut bytes = ciphertext.to_vec();
        let length = cipher
            .key
            .open_in_place(Nonce::from(nonce), Aad::from(place), &mut bytes)
            .ok()?
            .len();
        bytes.truncate(length);
        String::from_utf8(bytes).ok()
    }

    /// `None` if the text already has the newest key, or cannot be decrypted.
    pub(crate) fn reencrypt(&self, place: &[u8], text: &str) -> Option<String> {
        if text.starts_with(&self.data_keys.first()?.prefix) {
            return None;
        }
        self.encrypt(place, &Zeroizing::new(self.decrypt(place, text)?))
    }
}

/// AES-256-GCM-SIV. The nonce follows from place and value, so that apply can see that an import changes nothing.
struct Cipher {
    key: LessSafeKey,
    nonce_key: hmac::Key,
}

impl Cipher {
    fn new(key: &ClusterKey) -> Option<Self> {
        Some(Self {
            key: LessSafeKey::new(UnboundKey::new(&AES_256_GCM_SIV, key.derive(b"cipher").expose()).ok()?),
            nonce_key: hmac::Key::new(HMAC_SHA256, key.derive(b"nonce").expose()),
        })
    }

    fn encrypt(&self, place: &[u8], plain: &[u8]) -> Option<Vec<u8>> {
        let mut mac = hmac::Context::with_key(&self.nonce_key);
        for part in [&(place.len() as u64).to_be_bytes(), place, plain] {
            mac.update(part);
        }
        let nonce: [u8; NONCE_LEN] = *mac.sign().as_ref().first_chunk()?;
        let mut bytes = plain.to_vec();
        let tag = self
            .key
            .seal_in_place_separate_tag(Nonce::from(&nonce), Aad::from(place), &mut bytes)
            .ok()?;
        Some([&nonce, bytes.as_slice(), tag.as_ref()].concat())
    }

    fn decrypt<'a>(&self, place: &[u8], bytes: &'a mut [u8]) -> Option<&'a [u8]> {
        let (nonce, rest) = bytes.split_first_chunk_mut::<NONCE_LEN>()?;
        Some(
            self.key
                .open_in_place(Nonce::from(&*nonce), Aad::from(place), rest)
                .ok()?,
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open(ids: &[u8], root: u8) -> Option<OpenKeys> {
        let key = |byte| ClusterKey::new([byte; 32]);
        let keys = ClusterKeys {
            permanent: key(0),
            logins: key(0),
            data: ids.iter().map(|id| (u32::from(*id), key(*id))).collect(),
        };
        let wrapped = WrappedKeys {
            root_id: key(9).id(),
            ciphertext: keys.encrypt(&key(9))?,
            ..WrappedKeys::default()
        };
        OpenKeys::new(wrapped, &[key(root)])
    }

    #[test]
    fn a_secret_is_readable_only_unchanged_in_its_record_and_with_the_root_key() {
        let keys = open(&[1], 9).unwrap();
        let sealed = keys.encrypt(b"ann", "hash").unwrap();
        assert_eq!(keys.decrypt(b"ann", &sealed).unwrap(), "hash");
        assert_eq!(keys.decrypt(b"bob", &sealed), None);
        assert_eq!(keys.decrypt(b"ann", "hash"), None);
        (0..sealed.len()).for_each(|end| assert_eq!(keys.decrypt(b"ann", &sealed[..end]), None));
        assert!(open(&[1], 8).is_none());
    }

    /// The expected text was computed with Python's `cryptography`.
    #[test]
    fn the_stored_format_does_not_change() {
        assert_eq!(
            open(&[1], 9).unwrap().encrypt(b"ann", "hash").unwrap(),
            "sealed:1:1:Wej8hMLOx2Hte5EkNJZyVMv57zGBDcqwq2axP-cneck"
        );
    }

    #[test]
    fn an_old_data_key_cannot_read_what_was_encrypted_again() {
        let old = open(&[1], 9).unwrap();
        let new = open(&[2, 1], 9).unwrap();
        let sealed = new.reencrypt(b"ann", &old.encrypt(b"ann", "hash").unwrap()).unwrap();
        assert_eq!(new.decrypt(b"ann", &sealed).unwrap(), "hash");
        assert_eq!(
            (old.decrypt(b"ann", &sealed), new.reencrypt(b"ann", &sealed)),
            (None, None)
        );
    }
}
