//! Plain text, and single rounds of MD5 and SHA with the salt before or after the password. A check takes less than a microsecond.

use hmac::{EagerHash, Hmac, KeyInit, Mac};
use md5::Md5;
use portcullis_model::fields::Fields;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use sha1::Sha1;
use sha2::{Sha256, Sha384, Sha512};
use zeroize::Zeroizing;

use super::encoding::{HashParts, MAX_PASSWORD, MAX_SALT, Parsed, from_base64, from_hex, split, to_base64, to_hex};
use super::error::HashError;

/// Bytes of a stored plain password, which can contain its salt.
pub(super) const MAX_PLAIN: usize = MAX_PASSWORD + MAX_SALT;

/// The position of the salt in the hashed text.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(extend("x-labels" = {"prefix": "Before the password (prefix)", "suffix": "After the password (suffix)", "disable": "No salt"}))]
pub enum SaltPosition {
    /// No salt.
    Disable,
    /// Salt, then password.
    #[default]
    Prefix,
    /// Password, then salt.
    Suffix,
}

impl SaltPosition {
    const fn name(self) -> &'static str {
        match self {
            Self::Disable => "disable",
            Self::Prefix => "prefix",
            Self::Suffix => "suffix",
        }
    }
}

/// The function that hashes salt and password. Each makes a guess more expensive than the one before.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Digest {
    Plain,
    Md5,
    /// SHA-1.
    Sha,
    #[default]
    Sha256,
    /// Settings cannot name SHA-384, but hashes of other programs use it.
    Sha384,
    Sha512,
}

impl Digest {
    /// The digests that settings can name.
    pub(super) const ALL: [Self; 5] = [Self::Plain, Self::Md5, Self::Sha, Self::Sha256, Self::Sha512];

    /// The name in EMQX's settings.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Plain => "plain",
            Self::Md5 => "md5",
            Self::Sha => "sha",
            Self::Sha256 => "sha256",
            Self::Sha384 => "sha384",
            Self::Sha512 => "sha512",
        }
    }

    /// Bytes of the result; `None` for plain text.
    pub(super) const fn len(self) -> Option<usize> {
        match self {
            Self::Plain => None,
            Self::Md5 => Some(16),
            Self::Sha => Some(20),
            Self::Sha256 => Some(32),
            Self::Sha384 => Some(48),
            Self::Sha512 => Some(64),
        }
    }

    /// The digest of a password in hexadecimal digits.
    pub(super) fn hex(self, password: &[u8]) -> Zeroizing<String> {
        Zeroizing::new(hex::encode(Zeroizing::new(self.compute(password, b""))))
    }

    /// The digest of two joined texts.
    pub(super) fn compute(self, first: &[u8], second: &[u8]) -> Vec<u8> {
        fn digest<D: sha2::Digest>(first: &[u8], second: &[u8]) -> Vec<u8> {
            D::new().chain_update(first).chain_update(second).finalize().to_vec()
        }
        match self {
            Self::Plain => [first, second].concat(),
            Self::Md5 => digest::<Md5>(first, second),
            Self::Sha => digest::<Sha1>(first, second),
            Self::Sha256 => digest::<Sha256>(first, second),
            Self::Sha384 => digest::<Sha384>(first, second),
            Self::Sha512 => digest::<Sha512>(first, second),
        }
    }

    /// The HMAC of a message. Plain text has none, and gives no bytes.
    pub(super) fn hmac(self, key: &[u8], message: &[u8]) -> Vec<u8> {
        /// HMAC accepts keys of any length, so this never fails. An empty result would match nothing.
        fn hmac<D: EagerHash>(key: &[u8], message: &[u8]) -> Vec<u8> {
            let Ok(mac) = <Hmac<D> as KeyInit>::new_from_slice(key) else {
                return Vec::new();
            };
            mac.chain_update(message).finalize().into_bytes().to_vec()
        }
        match self {
            Self::Plain => Vec::new(),
            Self::Md5 => hmac::<Md5>(key, message),
            Self::Sha => hmac::<Sha1>(key, message),
            Self::Sha256 => hmac::<Sha256>(key, message),
            Self::Sha384 => hmac::<Sha384>(key, message),
            Self::Sha512 => hmac::<Sha512>(key, message),
        }
    }
}

/// A hash function and the position of the salt.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SaltedDigest {
    /// Settings give the digest as the `name` of the algorithm.
    #[serde(skip)]
    pub digest: Digest,
    /// # Salt position
    /// Where the salt is joined to the password before hashing.
    pub salt_position: SaltPosition,
}

impl Fields for SaltedDigest {}

impl SaltedDigest {
    pub(super) fn warnings(self) -> Vec<String> {
        let name = self.digest.name();
        if self.digest == Digest::Plain {
            return vec!["`plain` stores passwords as they are, for everyone who can read a backup".into()];
        }
        let mut warnings = vec![format!(
            "`{name}` is one round of a fast hash: an attacker who steals the table guesses most passwords in it"
        )];
        if self.salt_position == SaltPosition::Disable {
            warnings.push("`salt_position` disable gives users with the same password the same hash".into());
        }
        warnings
    }

    pub(super) fn compute(self, password: &[u8], salt: &[u8]) -> Vec<u8> {
        match self.salt_position {
            SaltPosition::Disable => self.digest.compute(password, b""),
            SaltPosition::Prefix => self.digest.compute(salt, password),
            SaltPosition::Suffix => self.digest.compute(password, salt),
        }
    }

    /// Checks the length of a stored hash.
    pub(super) fn with_hash(self, salt: Vec<u8>, hash: Vec<u8>) -> Parsed<Self> {
        let has_length = match self.digest.len() {
            None => hash.len() <= MAX_PLAIN,
            Some(length) => hash.len() == length,
        };
        if !has_length {
            return Err(HashError::unusable("its digest has the wrong length"));
        }
        Ok(HashParts {
            parameters: self,
            salt,
            hash,
        })
    }

    /// Converts a hash that RabbitMQ has made with this function: base64 of the salt, followed by the digest.
    pub(super) fn convert_rabbitmq(self, base64: &str) -> Option<String> {
        const SALT_BYTES: usize = 4;
        // Hexadecimal digits are valid base64 too.
        if self.salt_position != SaltPosition::Prefix || base64.bytes().all(|digit| digit.is_ascii_hexdigit()) {
            return None;
        }
        let length = self.digest.len()?;
        let bytes = from_base64(base64).ok()?;
        if bytes.len() != SALT_BYTES + length {
            return None;
        }
        let (salt, hash) = bytes.split_at(SALT_BYTES);
        Some(self.encode(salt, hash))
    }

    /// `$sha256$prefix$<salt>$<hash>`. The salt and plain text are base64, the hash is hexadecimal.
    pub(super) fn encode(self, salt: &[u8], hash: &[u8]) -> String {
        let name = self.digest.name();
        let position = self.salt_position.name();
        let salt = to_base64(salt);
        let hash = match self.digest {
            Digest::Plain => to_base64(hash),
            _ => to_hex(hash),
        };
        ["", name, position, &salt, &hash].join("$")
    }
}

/// Parses the fields after the name.
pub(super) fn parse(digest: Digest, fields: &str) -> Parsed<SaltedDigest> {
    let [position, salt, hash] =
        split(fields).ok_or_else(|| HashError::unusable("a digest has the form `$name$position$salt$hash`"))?;
    let salt_position = [SaltPosition::Disable, SaltPosition::Prefix, SaltPosition::Suffix]
        .into_iter()
        .find(|known| known.name() == position)
        .ok_or_else(|| HashError::unusable("its salt position is unknown"))?;
    let hash = match digest {
        Digest::Plain => from_base64(hash)?,
        _ => from_hex(hash).ok_or_else(|| HashError::unusable("its digest is not hexadecimal"))?,
    };
    SaltedDigest { digest, salt_position }.with_hash(from_base64(salt)?, hash)
}

/// Parses mosquitto's `<salt>$<SHA-512 of password and salt>`, with base64.
pub(super) fn parse_mosquitto(fields: &str) -> Parsed<SaltedDigest> {
    let [salt, hash] = split(fields).ok_or_else(|| HashError::unusable("mosquitto's form is `$6$salt$hash`"))?;
    let function = SaltedDigest {
        digest: Digest::Sha512,
        salt_position: SaltPosition::Suffix,
    };
    function.with_hash(from_base64(salt)?, from_base64(hash)?)
}

/// Parses Django's `salt$<digest of salt and password>`, with hexadecimal digits.
pub(super) fn parse_django(digest: Digest, fields: &str) -> Parsed<SaltedDigest> {
    let malformed = || HashError::unusable("the form of Django and Werkzeug is `sha1$salt$hash`");
    let [salt, hash] = split(fields).ok_or_else(malformed)?;
    let hash = hex::decode(hash).map_err(|_| malformed())?;
    let salt_position = SaltPosition::Prefix;
    SaltedDigest { digest, salt_position }.with_hash(salt.into(), hash)
}

/// Parses a password that is marked as not hashed.
pub(super) fn parse_plain(password: &str) -> Parsed<SaltedDigest> {
    if password.is_empty() {
        return Err(HashError::unusable("its password is empty"));
    }
    let function = SaltedDigest {
        digest: Digest::Plain,
        salt_position: SaltPosition::Disable,
    };
    function.with_hash(Vec::new(), password.into())
}

/// Parses OpenLDAP's base64 of the digest, followed by the salt if there is one.
pub(super) fn parse_ldap(digest: Digest, salt_position: SaltPosition, base64: &str) -> Parsed<SaltedDigest> {
    let mut hash = from_base64(base64)?;
    let length = digest.len().unwrap_or_default();
    let mut salt = Vec::new();
    if salt_position != SaltPosition::Disable {
        if hash.len() <= length {
            return Err(HashError::unusable("it has no salt, or is incomplete"));
        }
        salt = hash.split_off(length);
    }
    SaltedDigest { digest, salt_position }.with_hash(salt, hash)
}

#[cfg(test)]
mod tests {
    use super::{Digest, SaltPosition, SaltedDigest};
    use crate::{Algorithm, StoredHash};

    fn matches(digest: Digest, salt_position: SaltPosition, hash: &str, salt: &str, password: &str) -> bool {
        let algorithm = Algorithm::Digest(SaltedDigest { digest, salt_position });
        let text = algorithm.import(hash, salt).unwrap();
        let stored = StoredHash::parse(&text).unwrap();
        stored.verify(password.as_bytes(), &mut Vec::new()).unwrap()
    }

    /// FIPS 180-4 and RFC 1321: the digests of `abc`.
    #[test]
    fn published_digests_are_verified() {
        for (digest, expected) in [
            (Digest::Md5, "900150983cd24fb0d6963f7d28e17f72"),
            (Digest::Sha, "a9993e364706816aba3e25717850c26c9cd0d89d"),
            (
                Digest::Sha256,
                "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad",
            ),
            (
                Digest::Sha512,
                "ddaf35a193617abacc417349ae20413112e6fa4e89a97ea20a9eeee64b55d39a2192992a274fc1a836ba3c23a3feebbd454d4423643ce80e2a9ac94fa54ca49f",
            ),
        ] {
            assert!(
                matches(digest, SaltPosition::Disable, expected, "", "abc"),
                "{digest:?}"
            );
        }
    }

    #[test]
    fn salts_have_the_same_position_as_in_emqx() {
        let sha256 = "ac63a624e7074776d677dd61a003b8c803eb11db004d0ec6ae032a5d7c9c5caf";
        assert!(matches(Digest::Sha256, SaltPosition::Prefix, sha256, "salt", "sha256"));
        assert!(!matches(Digest::Sha256, SaltPosition::Suffix, sha256, "salt", "sha256"));
        let sha = "c665d4c0a9e5498806b7d9fd0b417d272853660e";
        assert!(matches(Digest::Sha, SaltPosition::Prefix, sha, "salt", "sha"));
        assert!(matches(
            Digest::Md5,
            SaltPosition::Disable,
            "1bc29b36f623ba82aaf6724fd3b16718",
            "ignored",
            "md5"
        ));
        assert!(matches(
            Digest::Plain,
            SaltPosition::Suffix,
            "passwordsalt",
            "salt",
            "password"
        ));
    }

    #[test]
    fn hashes_of_emqx_sample_users_are_verified() {
        let hash = "b6c743545a7817ae8c8f624371d5f5f0373234bb0ff36b8ffbf19bce0e06ab75";
        let salt = "de1024f462fb83910fd13151bd4bd235";
        assert!(matches(Digest::Sha256, SaltPosition::Prefix, hash, salt, "mypassword3"));
        assert!(matches(
            Digest::Sha256,
            SaltPosition::Prefix,
            &hash.to_uppercase(),
            salt,
            "mypassword3"
        ));
        assert!(!matches(
            Digest::Sha256,
            SaltPosition::Prefix,
            hash,
            &salt.to_uppercase(),
            "mypassword3"
        ));
    }

    #[test]
    fn plain_passwords_are_case_sensitive() {
        assert!(matches(Digest::Plain, SaltPosition::Disable, "Secret", "", "Secret"));
        assert!(!matches(Digest::Plain, SaltPosition::Disable, "Secret", "", "secret"));
        assert!(matches(Digest::Plain, SaltPosition::Disable, "", "", ""));
    }

    #[test]
    fn digests_of_the_wrong_length_are_refused() {
        let sha256 = Algorithm::Digest(SaltedDigest::default());
        assert_eq!(sha256.import("abcd", "salt").unwrap_err().field, "password_hash");
        assert!(sha256.import(&"z".repeat(64), "salt").is_err());
    }
}
