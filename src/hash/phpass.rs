//! The portable hashes of phpass: `$P$` (WordPress), `$H$` (phpBB), and Drupal's `$S$` with SHA-512. Only checks them.

use std::ops::RangeInclusive;

use base64ct::{Base64ShaCrypt, Encoding};

use super::digest::Digest;
use super::encoding::{HashParts, Parsed, crypt_digit};
use super::error::HashError;

/// log₂ of the rounds: from phpass's minimum to the limit of SHA-crypt. WordPress uses 13, Drupal 15 or 16.
const LOG_ROUNDS: RangeInclusive<u32> = 7..=20;
const SALT_BYTES: usize = 8;

/// phpass with its parameters.
#[derive(Clone, Copy, PartialEq)]
pub(super) struct Phpass {
    pub(super) digest: Digest,
    pub(super) rounds: u32,
}

impl Phpass {
    /// The length of a hash in base64. Drupal cuts its hashes inside a byte, so the digits are compared.
    fn digits(self) -> usize {
        if self.digest == Digest::Md5 { 22 } else { 43 }
    }

    pub(super) fn compute(self, password: &[u8], salt: &[u8]) -> Vec<u8> {
        let first = self.digest.compute(salt, password);
        let hash = (0..self.rounds).fold(first, |hash, _| self.digest.compute(&hash, password));
        let mut digits = Base64ShaCrypt::encode_string(&hash).into_bytes();
        digits.truncate(self.digits());
        digits
    }
}

/// Parses one digit for the rounds, the salt and the hash.
pub(super) fn parse(digest: Digest, text: &str) -> Parsed<Phpass> {
    let malformed = || HashError::unusable("a phpass hash has 34 characters, and one of Drupal has 55");
    let (log_rounds, rest) = text.as_bytes().split_first().ok_or_else(malformed)?;
    let (salt, hash) = rest.split_at_checked(SALT_BYTES).ok_or_else(malformed)?;
    let log_rounds = crypt_digit(*log_rounds).filter(|log_rounds| LOG_ROUNDS.contains(log_rounds));
    let log_rounds = log_rounds.ok_or_else(|| HashError::unusable("its phpass rounds are not within 2^7 to 2^20"))?;
    let function = Phpass {
        digest,
        rounds: 1 << log_rounds,
    };
    if hash.len() != function.digits() || hash.iter().any(|digit| crypt_digit(*digit).is_none()) {
        return Err(malformed());
    }
    Ok(HashParts {
        parameters: function,
        salt: salt.to_vec(),
        hash: hash.to_vec(),
    })
}
