//! The hashes of crypt(3): MD5 (`$1$`, Apache's `$apr1$`) and SHA-2 (`$5$`, `$6$`). Only checks the hashes of other programs.

use std::ops::RangeInclusive;

use base64ct::{Base64ShaCrypt, Encoding};
use md5::{Digest, Md5};
use sha_crypt::{Params, sha256_crypt, sha512_crypt};

use super::encoding::{HashParts, Parsed, parameter, split};
use super::error::HashError;
use super::pbkdf2::MacFun;

/// From crypt(3)'s minimum to somewhat more than passlib's default of 656,000.
const SHA_ROUNDS: RangeInclusive<u32> = 1000..=1_000_000;
pub(super) const MD5_ROUNDS: u32 = 1000;
const MAX_MD5_SALT: usize = 8;
const MAX_SHA_SALT: usize = 16;

/// The order in which crypt(3) writes the bytes of a digest.
const MD5_ORDER: [usize; 16] = [12, 6, 0, 13, 7, 1, 14, 8, 2, 15, 9, 3, 5, 10, 4, 11];
const SHA256_ORDER: [usize; 32] = [
    20, 10, 0, 11, 1, 21, 2, 22, 12, 23, 13, 3, 14, 4, 24, 5, 25, 15, 26, 16, 6, 17, 7, 27, 8, 28, 18, 29, 19, 9, 30,
    31,
];
const SHA512_ORDER: [usize; 64] = [
    42, 21, 0, 1, 43, 22, 23, 2, 44, 45, 24, 3, 4, 46, 25, 26, 5, 47, 48, 27, 6, 7, 49, 28, 29, 8, 50, 51, 30, 9, 10,
    52, 31, 32, 11, 53, 54, 33, 12, 13, 55, 34, 35, 14, 56, 57, 36, 15, 16, 58, 37, 38, 17, 59, 60, 39, 18, 19, 61, 40,
    41, 20, 62, 63,
];

/// SHA-crypt with its parameters.
#[derive(Clone, Copy, PartialEq)]
pub(super) struct ShaCrypt {
    /// SHA-256 or SHA-512.
    pub(super) mac_fun: MacFun,
    pub(super) rounds: u32,
}

impl ShaCrypt {
    pub(super) fn compute(self, password: &[u8], salt: &[u8]) -> Result<Vec<u8>, HashError> {
        let params = Params::new(self.rounds).map_err(|error| HashError::unusable(error.to_string()))?;
        Ok(match self.mac_fun {
            MacFun::Sha512 => reorder(&sha512_crypt(password, salt, params), &SHA512_ORDER),
            _ => reorder(&sha256_crypt(password, salt, params), &SHA256_ORDER),
        })
    }
}

fn reorder(digest: &[u8], order: &[usize]) -> Vec<u8> {
    order.iter().filter_map(|index| digest.get(*index).copied()).collect()
}

/// Parses `rounds=5000$salt$hash`, where the rounds are optional.
pub(super) fn parse_sha(mac_fun: MacFun, fields: &str) -> Parsed<ShaCrypt> {
    let (rounds, fields) = match fields.split_once('$') {
        Some((rounds, fields)) if rounds.starts_with("rounds=") => (parameter(rounds, "rounds", &SHA_ROUNDS), fields),
        _ => (Some(Params::RECOMMENDED_ROUNDS), fields),
    };
    let rounds = rounds.ok_or_else(|| HashError::unusable("its rounds are not within 1000 to 1000000"))?;
    let parameters = ShaCrypt { mac_fun, rounds };
    parse(parameters, fields, 1..=MAX_SHA_SALT, mac_fun.len() as usize)
        .ok_or_else(|| HashError::unusable("a sha-crypt hash has a salt of 1 to 16 bytes and 43 or 86 digits"))
}

/// Parses `salt$hash`.
pub(super) fn parse_md5(magic: &'static str, fields: &str) -> Parsed<&'static str> {
    parse(magic, fields, 0..=MAX_MD5_SALT, MD5_ORDER.len())
        .ok_or_else(|| HashError::unusable("an md5-crypt hash has a salt of at most 8 bytes and 22 digits"))
}

fn parse<T>(parameters: T, fields: &str, salt_bytes: RangeInclusive<usize>, hash_bytes: usize) -> Option<HashParts<T>> {
    let [salt, hash] = split(fields)?;
    let hash = Base64ShaCrypt::decode_vec(hash).ok()?;
    if !salt_bytes.contains(&salt.len()) || hash.len() != hash_bytes {
        return None;
    }
    Some(HashParts {
        parameters,
        salt: salt.into(),
        hash,
    })
}

/// MD5-crypt. All programs repeat the details of Poul-Henning Kamp's implementation of 1994.
pub(super) fn md5(magic: &str, password: &[u8], salt: &[u8]) -> Vec<u8> {
    let salt = salt.get(..MAX_MD5_SALT).unwrap_or(salt);
    let mut digest = first_md5_digest(magic, password, salt);
    for round in 0..MD5_ROUNDS {
        let is_odd = round % 2 == 1;
        let mut hash = Md5::new();
        hash.update(if is_odd { password } else { &digest });
        if !round.is_multiple_of(3) {
            hash.update(salt);
        }
        if !round.is_multiple_of(7) {
            hash.update(password);
        }
        hash.update(if is_odd { &digest } else { password });
        digest = hash.finalize().into();
    }
    reorder(&digest, &MD5_ORDER)
}

/// The digest before the first round.
fn first_md5_digest(magic: &str, password: &[u8], salt: &[u8]) -> [u8; 16] {
    let inner = Md5::new()
        .chain_update(password)
        .chain_update(salt)
        .chain_update(password);
    let inner = inner.finalize();
    let repeated: Vec<u8> = inner.iter().copied().cycle().take(password.len()).collect();
    let mut hash = Md5::new().chain_update(password).chain_update(magic).chain_update(salt);
    hash.update(repeated);
    let mut length = password.len();
    while length > 0 {
        match password.first() {
            Some(byte) if length.is_multiple_of(2) => hash.update([*byte]),
            _ => hash.update([0]),
        }
        length /= 2;
    }
    hash.finalize().into()
}

#[cfg(test)]
mod tests {
    use crate::StoredHash;

    /// Ulrich Drepper's "Unix crypt using SHA-256 and SHA-512", and Python's crypt for passwords of other lengths.
    #[test]
    fn published_sha_crypt_hashes_are_verified() {
        for (name, rest, password) in [
            (
                "$5$",
                "saltstring$5B8vYYiY.CVt1RlTTf8KbXBH3hsxY/GNooZaBBGWEc5",
                "Hello world!",
            ),
            (
                "$5$",
                "rounds=10000$saltstringsaltst$3xv.VbSHBb41AL9AvLeujZkZRBAwqFMz2.opqey6IcA",
                "Hello world!",
            ),
            (
                "$5$",
                "rounds=5000$toolongsaltstrin$Un/5jzAHMgOGZ5.mWJpuVolil07guHPvOW8mGRcvxa5",
                "This is just a test",
            ),
            (
                "$5$",
                "rounds=1400$anotherlongsalts$Rx.j8H.h8HjEDGomFU8bDkXm3XIUnzyxf12oP84Bnq1",
                "a very much longer text to encrypt.  This one even stretches over morethan one line.",
            ),
            (
                "$5$",
                "rounds=77777$short$JiO1O3ZpDAxGJeaDIuqCoEFysAe1mZNJRs3pw0KQRd/",
                "we have a short salt string but not a short password",
            ),
            (
                "$6$",
                "saltstring$svn8UoSVapNtMuq1ukKS4tPQd8iKwSMHWjl/O817G3uBnIFNjnQJuesI68u4OTLiBFdcbYEdFCoEOfaS35inz1",
                "Hello world!",
            ),
            (
                "$6$",
                "rounds=10000$saltstringsaltst$OW1/O6BYHV6BcXZu8QVeXbDWra3Oeqh0sbHbbMCVNSnCM/UrjmM0Dp8vOuZeHBy/YTBmSK6H9qs/y3RnOaw5v.",
                "Hello world!",
            ),
            (
                "$6$",
                "rounds=5000$toolongsaltstrin$lQ8jolhgVRVhY4b5pZKaysCLi0QBxGoNeKQzQ3glMhwllF7oGDZxUhx1yxdYcz/e1JSbq3y6JMxxl8audkUEm0",
                "This is just a test",
            ),
            (
                "$6$",
                "rounds=1400$anotherlongsalts$POfYwTEok97VWcjxIiSOjiykti.o/pQs.wPvMxQ6Fm7I6IoYN3CmLs66x9t0oSwbtEW7o7UmJEiDwGqd8p4ur1",
                "a very much longer text to encrypt.  This one even stretches over morethan one line.",
            ),
            (
                "$6$",
                "rounds=77777$short$WuQyW2YR.hBNpjjRhpYD/ifIw05xdfeEyQoMxIXbkvr0gge1a1x3yRULJ5CCaUeOxFmtlcGZelFl5CxtgfiAc0",
                "we have a short salt string but not a short password",
            ),
            ("$5$", "s$u9jS/E6rlpZoj8KCMVhpLKJh2MrO5hc9UBdfKCcvVU7", ""),
            (
                "$6$",
                "s$.ZBEl9liET9mKM6jGxl//vp8wOnIJwfkp.7sG2Ahu2q68bf4LasDRE6k5T5NPzLqBFx3oUbMl6xWpBsFfgm6..",
                "",
            ),
            ("$5$", "s$FpASuaaxMaBVFcdoxZ6qiD4Gm0MsG8ZC8pO1mCQ3sZ.", &"x".repeat(64)),
            (
                "$6$",
                "s$N5GuVVaE/5zjR2Hl8MCRpkSLPR71yQlLaJnQcyAIoFcUTU7pv/R.b3Krl62XsJdDF2uruAyabUV54e5MamoBi1",
                &"x".repeat(129),
            ),
        ] {
            let stored = StoredHash::parse(&format!("{name}{rest}")).unwrap();
            let verify = |password: &str| stored.verify(password.as_bytes(), &mut Vec::new());
            assert_eq!((verify(password), verify("other")), (Ok(true), Ok(false)), "{rest}");
        }
    }

    #[test]
    fn sha_crypt_hashes_that_are_too_expensive_or_malformed_are_refused() {
        let digits = ".".repeat(43);
        for (rest, fits) in [
            (format!("rounds=1000000$salt${digits}"), true),
            (format!("salt${digits}"), true),
            (format!("rounds=1000001$salt${digits}"), false),
            (format!("rounds=999$salt${digits}"), false),
            (format!("rounds=$salt${digits}"), false),
            (format!("seventeen-letters${digits}"), false),
            (format!("salt${digits}."), false),
            (format!("salt${}=", ".".repeat(42)), false),
            (digits, false),
        ] {
            assert_eq!(StoredHash::parse(&format!("$5${rest}")).is_ok(), fits, "{rest}");
        }
    }

    /// The manual of `openssl passwd`; for other lengths of password and salt, Python's crypt and `openssl passwd -apr1`.
    #[test]
    fn published_md5_crypt_hashes_are_verified() {
        for (name, rest, password) in [
            ("$1$", "xxxxxxxx$UYCIxa628.9qXjpQCjM4a.", "password"),
            ("$apr1$", "xxxxxxxx$dxHfLAsjHkDRmG83UXe8K0", "password"),
            ("$1$", "s$iXWZU0LDEJ7Jjmms7KFsH0", ""),
            ("$1$", "s$TnTS2d.76xCjLeeIhMx3L0", "a"),
            ("$1$", "saltsalt$565Awq2iUTf1xol.7uAa91", "a password beyond one block"),
            ("$1$", "$/VvwJtFESZKHIMDMqA6S9/", "xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx"),
            (
                "$apr1$",
                "saltsalt$uhEMO2S3yZBIiK5y5v3wl1",
                "a password beyond one block",
            ),
            ("$apr1$", "s$7fvt18GJ6TJ./JOMat.K/1", "éééééééééééééééé"),
        ] {
            let stored = StoredHash::parse(&format!("{name}{rest}")).unwrap();
            let verify = |password: &str| stored.verify(password.as_bytes(), &mut Vec::new());
            assert_eq!((verify(password), verify("other")), (Ok(true), Ok(false)), "{rest}");
        }
    }

    #[test]
    fn malformed_md5_crypt_hashes_are_refused() {
        for rest in [
            "",
            "salt",
            "xxxxxxxxx$UYCIxa628.9qXjpQCjM4a.",
            "xxxxxxxx$UYCIxa628.9qXjpQCjM4a",
            "xxxxxxxx$UYCIxa628.9qXjpQCjM4=",
            "xxxxxxxx$UYCIxa628.9qXjpQCjM4a.$",
        ] {
            assert!(StoredHash::parse(&format!("$1${rest}")).is_err(), "{rest}");
        }
    }
}
