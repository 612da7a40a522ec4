//! Passwords that Portcullis generates. From 128 bits on they are too long to guess, so a fast hash protects them as well as a slow one.

use std::fmt;
use std::str::FromStr;

use hmac::{Hmac, KeyInit as _, Mac as _};
use sha2::Sha256;
use zeroize::Zeroizing;

use super::algorithm::Algorithm;
use super::digest::Digest;
use super::error::HashError;

pub(super) const PREFIX: &str = "$generated$";
/// The alphabet has no characters that look alike, or that need quotes in a shell, a URL or a spreadsheet.
const LETTERS: &[u8; 32] = b"abcdefghijkmnpqrstuvwxyz23456789";
/// The usual number of letters in a password. Each letter has five random bits.
const LENGTH: usize = 32;
const MIN_GENERATED_LENGTH: usize = 12;
/// A shorter password has fewer than 128 bits.
const MIN_FAST_LENGTH: usize = 26;
/// Fewer than one in 10¹² random passwords with a fast hash has fewer different letters.
const MIN_DIFFERENT_LETTERS: usize = 7;

/// The number of letters of a generated password. Some firmware keeps fewer than the default.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PasswordLength(usize);

impl Default for PasswordLength {
    fn default() -> Self {
        Self(LENGTH)
    }
}

impl FromStr for PasswordLength {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Self::new(text.trim().parse().unwrap_or(0))
    }
}

impl PasswordLength {
    pub fn new(letters: u32) -> Result<Self, String> {
        if !(MIN_GENERATED_LENGTH..=LENGTH).contains(&(letters as usize)) {
            return Err(format!("must be a number from {MIN_GENERATED_LENGTH} to {LENGTH}"));
        }
        Ok(Self(letters as usize))
    }

    /// Reads a field of the API, in which 0 means the default.
    pub fn or_default(letters: u32) -> Result<Self, String> {
        if letters == 0 {
            Ok(Self::default())
        } else {
            Self::new(letters)
        }
    }

    pub const fn letters(self) -> u32 {
        self.0 as u32
    }

    pub const fn needs_slow_hash(self) -> bool {
        self.0 < MIN_FAST_LENGTH
    }

    /// The algorithm for such a password in a database with `usual`. `None` stands for [`hash_generated`].
    pub fn algorithm(self, usual: &Algorithm) -> Option<Algorithm> {
        if usual.is_scram() {
            return Some(usual.clone());
        }
        if !self.needs_slow_hash() {
            return None;
        }
        let is_weak = matches!(usual, Algorithm::Digest(_)) || !usual.warnings().is_empty();
        Some(if is_weak {
            Algorithm::recommended()
        } else {
            usual.clone()
        })
    }
}

pub fn generate_password(length: PasswordLength) -> Result<Zeroizing<String>, HashError> {
    Ok(letters_of(&*random_bytes()?, length))
}

fn random_bytes() -> Result<Zeroizing<[u8; LENGTH]>, HashError> {
    let mut bytes = Zeroizing::new([0; LENGTH]);
    getrandom::fill(&mut *bytes).map_err(|error| HashError::NoRandomness(error.to_string()))?;
    Ok(bytes)
}

fn letters_of(bytes: &[u8], length: PasswordLength) -> Zeroizing<String> {
    let letters = bytes.iter().filter_map(|byte| LETTERS.get(usize::from(byte % 32)));
    Zeroizing::new(letters.take(length.0).copied().map(char::from).collect())
}

/// Whether a password can be a result of [`generate_password`]. A person's choice seldom has so many different letters.
pub fn looks_generated(password: &str, length: PasswordLength) -> bool {
    let different = LETTERS.iter().filter(|letter| password.as_bytes().contains(letter));
    password.len() == length.0
        && password.bytes().all(|letter| LETTERS.contains(&letter))
        && (length.needs_slow_hash() || different.count() >= MIN_DIFFERENT_LETTERS)
}

/// A secret from which the passwords of many users follow. So two steps or two attempts get the same passwords without storing them.
#[derive(Clone, PartialEq, Eq)]
pub struct PasswordSeed(Zeroizing<[u8; LENGTH]>);

impl PasswordSeed {
    pub fn random() -> Result<Self, HashError> {
        Ok(Self(random_bytes()?))
    }

    /// `None` unless there are 32 bytes.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        Some(Self(Zeroizing::new(bytes.try_into().ok()?)))
    }

    pub fn expose(&self) -> &[u8] {
        &*self.0
    }

    /// The password tells nothing about the seed or about the password of another user.
    pub fn password_of(&self, namespace: &str, user_id: &str, length: PasswordLength) -> Zeroizing<String> {
        // HMAC pads a shorter key with zeros (RFC 2104 section 2).
        let mut key = hmac::digest::Key::<Hmac<Sha256>>::default();
        key.iter_mut()
            .zip(self.expose())
            .for_each(|(byte, secret)| *byte = *secret);
        let mut mac = Hmac::<Sha256>::new(&key);
        // A namespace has no slash.
        for part in [namespace, "/", user_id] {
            mac.update(part.as_bytes());
        }
        letters_of(&mac.finalize().into_bytes(), length)
    }
}

impl fmt::Debug for PasswordSeed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PasswordSeed")
    }
}

/// Hashes a result of [`generate_password`] that needs no slow hash. The hash is too fast for any other password.
pub fn hash_generated(password: &[u8]) -> String {
    format!("{PREFIX}disable$${}", Digest::Sha256.hex(password).as_str())
}

/// A hash that no password has.
pub fn unusable_hash() -> String {
    format!("{PREFIX}disable$${}", "0".repeat(64))
}

/// Whether [`hash_generated`] has made this hash. Such a hash is never replaced by a slow one.
pub fn is_generated(hash: &str) -> bool {
    hash.starts_with(PREFIX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Hasher, StoredHash};

    #[test]
    fn a_seed_gives_each_user_its_own_password_again_and_again() {
        let seed = PasswordSeed::from_bytes(&[7; 32]).unwrap();
        // From Python: hmac.digest(bytes([7] * 32), b"acme/ann", "sha256"), each byte modulo 32.
        assert_eq!(
            seed.password_of("acme", "ann", PasswordLength(32)).as_str(),
            "bvsbkzarze2hw5dykbiiz7qyw5dwcemw"
        );
        let others = [
            seed.password_of("", "acme/ann", PasswordLength(32)),
            seed.password_of("acme", "bob", PasswordLength(32)),
            PasswordSeed::random()
                .unwrap()
                .password_of("acme", "ann", PasswordLength(32)),
        ];
        for other in others {
            assert!(
                looks_generated(&other, PasswordLength(32))
                    && other != seed.password_of("acme", "ann", PasswordLength(32))
            );
        }
        for chosen in ["secret", &"a".repeat(32), "Abcdefghijkmnpqrstuvwxyz23456789"] {
            assert!(!looks_generated(chosen, PasswordLength(32)));
        }
    }

    #[test]
    fn a_generated_password_is_checked_without_the_pool() {
        let [password, other] = [(); 2].map(|()| generate_password(PasswordLength(32)).unwrap());
        assert_eq!(password.len(), LENGTH);
        let stored = StoredHash::parse(&hash_generated(password.as_bytes())).unwrap();
        let check = |password: &str| Hasher::verify_at_once(&stored, password.as_bytes()).unwrap().unwrap();
        assert!(check(&password) && !check(&other));
        assert_eq!(
            stored.description(&hash_generated(password.as_bytes())),
            "for a generated password"
        );
    }
}
