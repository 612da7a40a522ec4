//! bcrypt. It uses the first 72 bytes of a password, so new passwords must not be longer.

use base64::Engine;
use base64::alphabet::BCRYPT;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use portcullis_model::fields::Fields;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::encoding::{HashParts, Parsed, number};
use super::error::HashError;

/// The size of the key of the cipher.
pub(super) const MAX_PASSWORD: usize = 72;
const SALT_DIGITS: usize = 22;
const SALT_BYTES: usize = 16;
const HASH_BYTES: usize = 23;
const ROUNDS: std::ops::RangeInclusive<u32> = 4..=16;
/// Fewer rounds make guessing cheap, and more make logins slow.
const ADVISED_ROUNDS: std::ops::RangeInclusive<u32> = 10..=12;

/// Some libraries leave the unused bits of a salt's last digit set, and such strings must still verify.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &BCRYPT,
    GeneralPurposeConfig::new()
        .with_encode_padding(false)
        .with_decode_padding_mode(DecodePaddingMode::RequireNone)
        .with_decode_allow_trailing_bits(true),
);

/// bcrypt with its cost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Bcrypt {
    /// # Salt rounds
    /// Each further round doubles the work.
    #[schemars(range(min = *ROUNDS.start(), max = *ROUNDS.end()))]
    pub salt_rounds: u32,
}

impl Default for Bcrypt {
    fn default() -> Self {
        Self {
            salt_rounds: *ADVISED_ROUNDS.start(),
        }
    }
}

impl Fields for Bcrypt {}

impl Bcrypt {
    pub(super) fn warnings(self) -> Vec<String> {
        let min = ADVISED_ROUNDS.start();
        let max = ADVISED_ROUNDS.end();
        if self.salt_rounds > *max {
            vec![format!(
                "`salt_rounds` above {max} cost each login over a quarter of a second of a core"
            )]
        } else if self.salt_rounds < *min {
            vec![format!("`salt_rounds` below {min} are too few to slow guessing down")]
        } else {
            Vec::new()
        }
    }

    /// Ignores all but the first 72 bytes, as other programs do.
    pub(super) fn compute(self, password: &[u8], salt: &[u8]) -> Result<Vec<u8>, HashError> {
        let salt = salt.try_into().map_err(|_| malformed())?;
        // The password ends with a zero.
        let mut key = Zeroizing::new([password, b"\0"].concat());
        key.truncate(MAX_PASSWORD);
        // The format leaves out the last byte.
        let [hash @ .., _] = ::bcrypt::bcrypt(self.salt_rounds, salt, &key);
        Ok(hash.to_vec())
    }

    /// A crypt string: `$2b$10$`, then salt and hash as 53 digits.
    pub(super) fn encode(self, salt: &[u8], hash: &[u8]) -> String {
        let salt = BASE64.encode(salt);
        let hash = BASE64.encode(hash);
        format!("$2b${:02}${salt}{hash}", self.salt_rounds)
    }
}

/// Parses the fields after `$2a$`, `$2b$` or `$2y$`, which all mean the same computation here.
pub(super) fn parse(fields: &str) -> Parsed<Bcrypt> {
    let (rounds, digits) = fields.split_once('$').ok_or_else(malformed)?;
    // The limit prevents expensive checks of hashes of other programs.
    let salt_rounds =
        number(rounds, &ROUNDS).ok_or_else(|| HashError::unusable("its bcrypt rounds are not within 4 to 16"))?;
    let (salt, hash) = digits.split_at_checked(SALT_DIGITS).ok_or_else(malformed)?;
    let salt = BASE64.decode(salt).map_err(|_| malformed())?;
    let hash = BASE64.decode(hash).map_err(|_| malformed())?;
    if salt.len() != SALT_BYTES || hash.len() != HASH_BYTES {
        return Err(malformed());
    }
    Ok(HashParts {
        parameters: Bcrypt { salt_rounds },
        salt,
        hash,
    })
}

fn malformed() -> HashError {
    HashError::unusable("a bcrypt hash is `$2b$`, two digits, `$` and 53 digits of base64")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::{Algorithm, HashError, StoredHash};

    fn verify(hash: &str, password: &[u8]) -> bool {
        StoredHash::parse(hash)
            .unwrap()
            .verify(password, &mut Vec::new())
            .unwrap()
    }

    /// From the test sets of jBCrypt and crypt_blowfish, and from EMQX.
    #[test]
    fn published_bcrypt_hashes_are_verified() {
        let seventy_two = [0xaa, 0x55].repeat(36);
        for (password, hash) in [
            (
                b"".as_slice(),
                "$2a$08$HqWuK6/Ng6sg9gQzbLrgb.Tl.ZHfXLhvt/SgVyWhQqgqcZ7ZuUtye",
            ),
            (b"a", "$2a$06$m0CrhHm10qJ3lXRY.5zDGO3rS2KdeeWLuGmsfGlMfOxih58VYVfxe"),
            (b"abc", "$2a$06$If6bvum7DFjUnE9p2uDeDu0YHzrHM6tf.iqN8.yx.jNN1ILEf7h0i"),
            (b"abc", "$2b$06$If6bvum7DFjUnE9p2uDeDu0YHzrHM6tf.iqN8.yx.jNN1ILEf7h0i"),
            (b"abc", "$2y$06$If6bvum7DFjUnE9p2uDeDu0YHzrHM6tf.iqN8.yx.jNN1ILEf7h0i"),
            (b"U*U", "$2a$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW"),
            (
                b"\xff\xff\xa3",
                "$2y$05$/OK.fbVrR/bpIqNJ5ianF.CE5elHaaO4EbggVDjb8P19RukzXSM3e",
            ),
            (b"\xa3", "$2a$05$/OK.fbVrR/bpIqNJ5ianF.Sa7shbm4.OzKpvFnX1pQLmQW96oUlCq"),
            (
                &seventy_two,
                "$2a$05$/OK.fbVrR/bpIqNJ5ianF.R9xrDjiycxMbQE2bp.vgqlYpW5wx2yy",
            ),
            (
                b"bcrypt",
                "$2b$12$wtY3h20mUjjmeaClpqZVveDWGlHzCGsvuThMlneGHA7wVeFYyns2u",
            ),
            (
                b"0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789chars after 72 are ignored",
                "$2a$05$abcdefghijklmnopqrstuu5s2v8.iXieOjg/.AySBTTZIIVFJeBui",
            ),
        ] {
            assert!(verify(hash, password), "{hash}");
        }
        assert!(!verify(
            "$2a$06$If6bvum7DFjUnE9p2uDeDu0YHzrHM6tf.iqN8.yx.jNN1ILEf7h0i",
            b"ABC"
        ));
    }

    #[test]
    fn new_passwords_for_bcrypt_have_at_most_72_bytes() {
        let bcrypt = Algorithm::parse(&json!({"name": "bcrypt", "salt_rounds": 4})).unwrap();
        let hash = |password: &[u8]| bcrypt.hash(password, &mut Vec::new());
        assert!(verify(&hash(&[b'x'; 72]).unwrap(), &[b'x'; 72]));
        assert_eq!(hash(&[b'x'; 73]), Err(HashError::TooLong { limit: 72 }));
    }

    #[test]
    fn bcrypt_hashes_that_are_too_expensive_or_malformed_are_refused() {
        for hash in [
            "$2b$31$If6bvum7DFjUnE9p2uDeDu0YHzrHM6tf.iqN8.yx.jNN1ILEf7h0i",
            "$2x$06$If6bvum7DFjUnE9p2uDeDu0YHzrHM6tf.iqN8.yx.jNN1ILEf7h0i",
            "$2b$06$If6bvum7DFjUnE9p2uDeDu0YHzrHM6tf",
        ] {
            assert!(StoredHash::parse(hash).is_err(), "{hash}");
        }
    }
}
