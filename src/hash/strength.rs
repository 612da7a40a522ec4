//! Compares how hard it is to guess a password from its hash. A stored hash is only replaced by a stronger one.

use super::algorithm::Algorithm;
use super::argon2::Argon2id;
use super::bcrypt::Bcrypt;
use super::crypt::MD5_ROUNDS;
use super::digest::{Digest, SaltPosition, SaltedDigest};
use super::pbkdf2::MacFun;
use super::stored::{HashFunction, StoredHash};
use super::{scrypt, spring, yescrypt};

/// Groups of hashes, ordered by the cost of a guess on a GPU.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Family {
    /// The password itself.
    Plain,
    /// One round of a fast hash.
    Digest,
    /// Many rounds of a fast hash: PBKDF2, SCRAM, SHA-crypt, MD5-crypt, phpass.
    Iterated,
    /// bcrypt: 4 KiB of fast memory for each guess.
    Bcrypt,
    /// scrypt, yescrypt and Argon2: megabytes for each guess.
    MemoryHard,
}

/// The properties that determine the cost of a guess.
struct Strength {
    family: Family,
    /// The work is relative to OWASP's advice for the family ([`share`]), so that families can be compared.
    work: u64,
    memory_kib: u32,
    /// Without a salt, one guess tests all users at once.
    is_salted: bool,
    /// Length of the hash. Wrong passwords can match a short one.
    bytes: usize,
}

/// Longer hashes are not harder to guess.
const ENOUGH_BYTES: usize = 16;

/// Work in billionths of the advised work.
fn share(work: u64, advised: u64) -> u64 {
    work.saturating_mul(1_000_000_000) / advised
}

impl HashFunction {
    fn family(&self) -> Family {
        match self {
            Self::Digest(function) if function.digest == Digest::Plain => Family::Plain,
            Self::Digest(_) => Family::Digest,
            Self::Md5Crypt(_)
            | Self::ShaCrypt(_)
            | Self::Phpass(_)
            | Self::SpringSha256
            | Self::Pbkdf2(_)
            | Self::Scram(_) => Family::Iterated,
            Self::Bcrypt(_) | Self::BcryptSha256(_) | Self::BcryptHmac(_) => Family::Bcrypt,
            Self::Scrypt(_) | Self::Yescrypt(_) | Self::Argon2(_) => Family::MemoryHard,
        }
    }

    fn work(&self) -> u64 {
        let iterated = |rounds: u32, mac_fun: MacFun| share(rounds.into(), mac_fun.advised_iterations().into());
        let advised_for_scrypt = scrypt::work(&::scrypt::Params::RECOMMENDED);
        match self {
            // This number only orders the digests.
            Self::Digest(function) => function.digest as u64,
            // OWASP has no advice for MD5. The advice for SHA-1, which is slower, is a lower bound.
            Self::Md5Crypt(_) => iterated(MD5_ROUNDS, MacFun::Sha),
            Self::ShaCrypt(sha_crypt) => iterated(sha_crypt.rounds, sha_crypt.mac_fun),
            Self::Phpass(phpass) if phpass.digest == Digest::Md5 => iterated(phpass.rounds, MacFun::Sha),
            Self::Phpass(phpass) => iterated(phpass.rounds, MacFun::Sha512),
            Self::SpringSha256 => iterated(spring::SHA256_ROUNDS, MacFun::Sha256),
            Self::Pbkdf2(pbkdf2) => iterated(pbkdf2.iterations, pbkdf2.mac_fun),
            Self::Scram(scram) => iterated(scram.iterations, scram.hash.mac_fun()),
            Self::Bcrypt(bcrypt) | Self::BcryptSha256(bcrypt) | Self::BcryptHmac(bcrypt) => {
                share(1 << bcrypt.salt_rounds, 1 << Bcrypt::default().salt_rounds)
            }
            Self::Scrypt(params) => share(scrypt::work(params), advised_for_scrypt),
            // OWASP has no advice for yescrypt, which extends scrypt.
            Self::Yescrypt(params) => share(yescrypt::memory(params), advised_for_scrypt),
            // All variants and versions count as equally strong.
            Self::Argon2(argon2) => share(argon2.parameters.work().into(), Argon2id::RECOMMENDED.work().into()),
        }
    }

    fn uses_salt(&self) -> bool {
        match self {
            Self::Digest(SaltedDigest { digest, salt_position }) => {
                *digest != Digest::Plain && *salt_position != SaltPosition::Disable
            }
            _ => true,
        }
    }
}

impl Strength {
    /// Whether one property is higher and none is lower. If one hash has more memory and the other more work, neither exceeds the
    /// other.
    fn exceeds(&self, other: &Self) -> bool {
        let properties = [
            self.family.cmp(&other.family),
            self.work.cmp(&other.work),
            self.memory_kib.cmp(&other.memory_kib),
            self.is_salted.cmp(&other.is_salted),
            self.bytes.cmp(&other.bytes),
        ];
        properties.iter().all(|property| property.is_ge()) && properties.iter().any(|property| property.is_gt())
    }
}

impl StoredHash {
    fn strength(&self) -> Strength {
        let family = self.function.family();
        Strength {
            family,
            work: self.function.work(),
            memory_kib: self.memory_kib(),
            is_salted: self.function.uses_salt() && self.salts.iter().all(|salt| !salt.is_empty()),
            bytes: if family == Family::Plain {
                0
            } else {
                self.hash.len().min(ENOUGH_BYTES)
            },
        }
    }

    /// Whether the algorithm creates hashes with the same parameters.
    pub fn is_made_by(&self, algorithm: &Algorithm) -> bool {
        // The usual case needs no dummies.
        if self.function == algorithm.function() && self.salts.len() == 1 {
            return true;
        }
        self.dummy() == algorithm.dummy()
    }

    /// Whether a new hash by the algorithm is harder to guess. Only then may it replace this one.
    pub fn is_weaker_than(&self, algorithm: &Algorithm) -> bool {
        let own = self.strength();
        let is_current = self.function == algorithm.function() && own.is_salted && own.bytes == ENOUGH_BYTES;
        !is_current && algorithm.dummy().strength().exceeds(&own)
    }
}

impl Algorithm {
    /// Whether new hashes are easier to guess than those of the other algorithm.
    pub fn is_weaker_than(&self, other: &Self) -> bool {
        let own = self.dummy().strength();
        let other = other.dummy().strength();
        own.family < other.family || other.exceeds(&own)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use crate::{Algorithm, StoredHash};

    fn algorithm(settings: &Value) -> Algorithm {
        Algorithm::parse(settings).unwrap()
    }

    fn argon2id(memory_kib: u32, iterations: u32) -> Value {
        json!({"name": "argon2id", "memory_kib": memory_kib, "iterations": iterations})
    }

    fn bcrypt(salt_rounds: u32) -> Value {
        json!({"name": "bcrypt", "salt_rounds": salt_rounds})
    }

    fn pbkdf2(iterations: u32, dk_length: u32) -> Value {
        json!({"name": "pbkdf2", "mac_fun": "sha256", "iterations": iterations, "dk_length": dk_length})
    }

    /// Whether a hash of the first algorithm is replaced if an operator chooses the second.
    fn is_replaced(stored: &Value, by: &Value) -> bool {
        algorithm(stored).dummy().is_weaker_than(&algorithm(by))
    }

    #[test]
    fn a_hash_is_replaced_only_by_a_stronger_one() {
        let unsalted = json!({"name": "sha256", "salt_position": "disable"});
        for (weaker, stronger) in [
            (json!("plain"), json!("md5")),
            (json!("plain"), unsalted.clone()),
            (unsalted, json!("sha256")),
            (json!("md5"), json!("sha512")),
            (json!("sha512"), pbkdf2(1, 32)),
            (json!("sha512"), bcrypt(4)),
            (json!("sha512"), argon2id(8, 1)),
            (pbkdf2(4096, 32), pbkdf2(4097, 32)),
            (pbkdf2(600_000, 8), pbkdf2(600_000, 16)),
            (pbkdf2(600_000, 32), bcrypt(10)),
            (pbkdf2(600_000, 32), json!("argon2id")),
            (bcrypt(10), bcrypt(11)),
            (bcrypt(10), json!("argon2id")),
            (argon2id(19_456, 2), argon2id(65_536, 3)),
            (argon2id(19_456, 2), argon2id(19_456, 3)),
        ] {
            assert!(is_replaced(&weaker, &stronger), "{weaker} by {stronger}");
            assert!(!is_replaced(&stronger, &weaker), "{stronger} by {weaker}");
            assert!(algorithm(&weaker).is_weaker_than(&algorithm(&stronger)), "{weaker}");
            assert!(!algorithm(&stronger).is_weaker_than(&algorithm(&weaker)), "{stronger}");
        }
    }

    #[test]
    fn a_hash_with_any_stronger_property_is_not_replaced() {
        for (one, other) in [
            // Equal, but written differently.
            (json!("sha256"), json!({"name": "sha256", "salt_position": "suffix"})),
            (pbkdf2(600_000, 32), pbkdf2(600_000, 64)),
            // A salt against a better hash function.
            (json!("md5"), json!({"name": "sha512", "salt_position": "disable"})),
            // A key of one byte matches one password in 256.
            (json!("sha256"), pbkdf2(600_000, 1)),
            // Memory against work.
            (argon2id(65_536, 1), argon2id(19_456, 4)),
            // The better family with less work.
            (bcrypt(13), json!("argon2id")),
        ] {
            assert!(!is_replaced(&one, &other), "{one} by {other}");
            assert!(!is_replaced(&other, &one), "{other} by {one}");
        }
    }

    #[test]
    fn a_weaker_family_is_weaker_with_any_work() {
        assert!(algorithm(&bcrypt(16)).is_weaker_than(&algorithm(&json!("argon2id"))));
        assert!(!algorithm(&json!("argon2id")).is_weaker_than(&algorithm(&bcrypt(16))));
        assert!(!algorithm(&json!("argon2id")).is_weaker_than(&algorithm(&json!("argon2id"))));
    }

    #[test]
    fn hashes_of_other_programs_are_compared_too() {
        let scrypt = "$scrypt$ln=17,r=8,p=1$c2FsdHNhbHRzYWx0$AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA";
        for (text, is_weaker) in [
            ("{SSHA}T6FKl+YKdzr0lQNn2yocqwsZralzrhUi", true),
            (
                "$6$saltstring$svn8UoSVapNtMuq1ukKS4tPQd8iKwSMHWjl/O817G3uBnIFNjnQJuesI68u4OTLiBFdcbYEdFCoEOfaS35inz1",
                true,
            ),
            (scrypt, false),
        ] {
            let stored = StoredHash::parse(text).unwrap();
            assert_eq!(stored.is_weaker_than(&Algorithm::recommended()), is_weaker, "{text}");
            assert!(!stored.is_weaker_than(&algorithm(&json!("plain"))), "{text}");
        }
    }
}
