//! Lets apply see that a command repeats a stored password hash.
//!
//! Apply compares ciphertexts, and these are equal only under the same data key. So the leader gives such a hash the key under
//! which the user's record knows it.

use portcullis_model::auth::{PasswordRecord, UserKey, UserRecord};
use zeroize::Zeroizing;

use super::cipher::OpenKeys;
use super::secrets::{SecretField, SecretValue};
use crate::command::{Command, user_place, was_upgraded_from};
use crate::handle::Store;

impl Command {
    /// Whether apply leaves a user as it is if the command has the user's own hash.
    pub fn compares_hashes(&self) -> bool {
        matches!(self.without_twins(), Self::ImportUsers(_) | Self::RotateUsers(_))
    }
}

impl Store {
    /// Changes the data keys in an encrypted command. No record may be encrypted again until the command is applied. Blocking.
    pub fn match_stored_hashes(&self, keys: &OpenKeys, command: &mut Command) {
        for SecretField { place, value } in command.secrets() {
            if let SecretValue::Password(hash) = value
                && let Some(user) = self.get::<UserRecord>(&place)
                && let Some(known) = known_ciphertext(keys, &place, &user, hash)
            {
                *hash = known;
            }
        }
    }

    /// Whether a login has replaced this hash by the user's present one.
    pub fn has_upgraded(&self, name: &UserKey, user: &UserRecord, hash: &PasswordRecord) -> bool {
        self.open_keys()
            .is_some_and(|keys| replaced_ciphertext(&keys, &user_place(name), user, hash.expose()).is_some())
    }
}

/// Returns another ciphertext of the same hash, if the user has or has had one.
fn known_ciphertext(keys: &OpenKeys, place: &[u8], user: &UserRecord, sent: &PasswordRecord) -> Option<PasswordRecord> {
    if *sent == user.password {
        return None;
    }
    let decrypt = |hash: &PasswordRecord| keys.decrypt_packed(place, &hash.packed()?).map(Zeroizing::new);
    let hash = decrypt(sent)?;
    for stored in std::iter::once(&user.password).chain(&user.old_password.hash) {
        if decrypt(stored).as_ref() == Some(&hash) {
            return Some(stored.clone());
        }
    }
    replaced_ciphertext(keys, place, user, &hash)
}

/// A user keeps only a digest of the ciphertext that a stronger hash has replaced, and the digest does not name its data key.
fn replaced_ciphertext(keys: &OpenKeys, place: &[u8], user: &UserRecord, hash: &str) -> Option<PasswordRecord> {
    if user.weaker_hash == 0 {
        return None;
    }
    keys.encrypt_with_each(place, hash)
        .find(|encrypted| was_upgraded_from(user, encrypted))
}
