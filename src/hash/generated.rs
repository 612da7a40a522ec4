//! Passwords that Portcullis generates. They are too long to guess, so a fast hash protects them as well as a slow one.

use zeroize::Zeroizing;

use super::digest::Digest;
use super::error::HashError;

pub(super) const PREFIX: &str = "$generated$";
/// The alphabet has no characters that look alike, or that need quotes in a shell, a URL or a spreadsheet.
const LETTERS: &[u8; 32] = b"abcdefghijkmnpqrstuvwxyz23456789";
/// The number of letters in a password. Each letter has five random bits.
const LENGTH: usize = 32;

/// Generates a password with 160 random bits.
pub fn generate_password() -> Result<Zeroizing<String>, HashError> {
    let mut bytes = Zeroizing::new([0; LENGTH]);
    getrandom::fill(&mut *bytes).map_err(|error| HashError::NoRandomness(error.to_string()))?;
    let letters = bytes.iter().filter_map(|byte| LETTERS.get(usize::from(byte % 32)));
    Ok(Zeroizing::new(letters.copied().map(char::from).collect()))
}

/// Hashes a result of [`generate_password`]. The hash is too fast for any other password.
pub fn hash_generated(password: &[u8]) -> String {
    format!("{PREFIX}disable$${}", Digest::Sha256.hex(password).as_str())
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
    fn a_generated_password_is_checked_without_the_pool() {
        let [password, other] = [(); 2].map(|()| generate_password().unwrap());
        assert_eq!(password.len(), LENGTH);
        let stored = StoredHash::parse(&hash_generated(password.as_bytes())).unwrap();
        let check = |password: &str| Hasher::verify_at_once(&stored, password.as_bytes()).unwrap().unwrap();
        assert!(check(&password) && !check(&other));
    }
}
