//! PBKDF2 with SHA-1 and the SHA-2 family.

use std::ops::RangeInclusive;

use ::pbkdf2::pbkdf2_hmac;
use portcullis_model::fields::{Fields, Violation, required};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use sha1::Sha1;
use sha2::{Sha224, Sha256, Sha384, Sha512};

use super::encoding::{HashParts, Parsed, from_base64, number, parameter, split, to_base64};
use super::error::HashError;

const ITERATIONS: RangeInclusive<u32> = 1..=10_000_000;
const DK_LENGTH: RangeInclusive<u32> = 1..=1024;
/// Each block of a key needs all iterations.
const MAX_WORK: u32 = *ITERATIONS.end();
/// Wrong passwords can match a shorter key.
const ADVISED_DK_LENGTH: u32 = 16;
/// Programs that write only the iterations make no longer keys.
const FOREIGN_DK_LENGTH: RangeInclusive<u32> = ADVISED_DK_LENGTH..=128;

/// The hash under the HMAC. EMQX lists md4, md5 and ripemd160 too, but they have not worked there since 5.8.3.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(extend("x-labels" = {"": "Choose one", "sha": "SHA-1", "sha224": "SHA-224", "sha256": "SHA-256", "sha384": "SHA-384", "sha512": "SHA-512"}))]
pub enum MacFun {
    Sha,
    Sha224,
    #[default]
    Sha256,
    Sha384,
    Sha512,
}

impl MacFun {
    /// The name in stored hashes.
    const fn name(self) -> &'static str {
        match self {
            Self::Sha => "pbkdf2-sha1",
            Self::Sha224 => "pbkdf2-sha224",
            Self::Sha256 => "pbkdf2-sha256",
            Self::Sha384 => "pbkdf2-sha384",
            Self::Sha512 => "pbkdf2-sha512",
        }
    }

    /// The minimum in OWASP's Password Storage Cheat Sheet, 2023.
    pub(super) const fn advised_iterations(self) -> u32 {
        match self {
            Self::Sha => 1_300_000,
            Self::Sha224 | Self::Sha256 => 600_000,
            Self::Sha384 | Self::Sha512 => 210_000,
        }
    }

    /// Bytes of the hash, and of a key by default.
    pub(super) const fn len(self) -> u32 {
        match self {
            Self::Sha => 20,
            Self::Sha224 => 28,
            Self::Sha256 => 32,
            Self::Sha384 => 48,
            Self::Sha512 => 64,
        }
    }
}

/// PBKDF2 with its parameters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(transform = required(&["mac_fun", "iterations"]))]
pub struct Pbkdf2 {
    /// # Hash function
    /// The hash under the HMAC.
    pub mac_fun: MacFun,
    /// # Iterations
    /// How often the HMAC is repeated.
    #[schemars(range(min = *ITERATIONS.start(), max = *ITERATIONS.end()))]
    pub iterations: u32,
    /// # Key length
    /// In bytes. Default: as long as the hash.
    #[schemars(range(min = *DK_LENGTH.start(), max = *DK_LENGTH.end()))]
    pub dk_length: u32,
}

impl Fields for Pbkdf2 {
    fn check(&mut self, violations: &mut Vec<Violation>) {
        if self.dk_length == 0 {
            self.dk_length = self.mac_fun.len();
        }
        if self.work() > MAX_WORK {
            let blocks = self.blocks();
            let why = format!("takes {blocks} times the iterations, together more than {MAX_WORK}");
            violations.push(Violation::new("dk_length", why));
        }
    }
}

impl Pbkdf2 {
    const fn blocks(self) -> u32 {
        self.dk_length.div_ceil(self.mac_fun.len())
    }

    const fn work(self) -> u32 {
        self.iterations.saturating_mul(self.blocks())
    }

    pub(super) fn warnings(self) -> Vec<String> {
        let advised = self.mac_fun.advised_iterations();
        let mut warnings = Vec::new();
        if self.iterations < advised {
            let name = self.mac_fun.name();
            warnings.push(format!(
                "`iterations` below {advised} are too few to slow guessing down with {name}"
            ));
        }
        if self.dk_length < ADVISED_DK_LENGTH {
            warnings.push(format!("`dk_length` below {ADVISED_DK_LENGTH} is too short"));
        }
        warnings
    }

    pub(super) fn compute(self, password: &[u8], salt: &[u8]) -> Vec<u8> {
        let mut key = vec![0; self.dk_length as usize];
        match self.mac_fun {
            MacFun::Sha => pbkdf2_hmac::<Sha1>(password, salt, self.iterations, &mut key),
            MacFun::Sha224 => pbkdf2_hmac::<Sha224>(password, salt, self.iterations, &mut key),
            MacFun::Sha256 => pbkdf2_hmac::<Sha256>(password, salt, self.iterations, &mut key),
            MacFun::Sha384 => pbkdf2_hmac::<Sha384>(password, salt, self.iterations, &mut key),
            MacFun::Sha512 => pbkdf2_hmac::<Sha512>(password, salt, self.iterations, &mut key),
        }
        key
    }

    /// `$pbkdf2-sha256$i=4096,l=32$<salt>$<key>`, with base64.
    pub(super) fn encode(self, salt: &[u8], key: &[u8]) -> String {
        let name = self.mac_fun.name();
        let iterations = self.iterations;
        let length = self.dk_length;
        let salt = to_base64(salt);
        let key = to_base64(key);
        format!("${name}$i={iterations},l={length}${salt}${key}")
    }
}

/// The string to store for the parts of another program's hash. [`parse`] checks its cost.
pub(super) fn convert(mac_fun: MacFun, iterations: u32, salt: &[u8], key: &[u8]) -> Result<String, HashError> {
    let dk_length = u32::try_from(key.len()).unwrap_or(u32::MAX);
    if dk_length < ADVISED_DK_LENGTH {
        return Err(HashError::unusable("its PBKDF2 key is incomplete"));
    }
    let parameters = Pbkdf2 {
        mac_fun,
        iterations,
        dk_length,
    };
    Ok(parameters.encode(salt, key))
}

/// Parses the fields after the name. Other programs write only the iterations (`4096`) instead of `i=4096,l=32`. The limits prevent
/// expensive checks of their hashes.
pub(super) fn parse(
    mac_fun: MacFun,
    decode_salt: fn(&str) -> Result<Vec<u8>, HashError>,
    fields: &str,
) -> Parsed<Pbkdf2> {
    let invalid = || HashError::unusable("its PBKDF2 iterations, salt or key are missing or out of range");
    let [cost, salt, key] = split(fields).ok_or_else(invalid)?;
    let key = from_base64(key)?;
    let dk_length = u32::try_from(key.len()).map_err(|_| invalid())?;
    let parameters = Pbkdf2 {
        mac_fun,
        iterations: parse_iterations(cost, dk_length).ok_or_else(invalid)?,
        dk_length,
    };
    if !DK_LENGTH.contains(&dk_length) || parameters.work() > MAX_WORK {
        return Err(invalid());
    }
    Ok(HashParts {
        parameters,
        salt: decode_salt(salt)?,
        hash: key,
    })
}

/// Reads `i=4096,l=32`, `i=4096` or `4096`. Returns `None` if the key has a length that does not fit.
fn parse_iterations(cost: &str, dk_length: u32) -> Option<u32> {
    if let Some((iterations, length)) = cost.split_once(',') {
        if parameter(length, "l", &DK_LENGTH)? != dk_length {
            return None;
        }
        return parameter(iterations, "i", &ITERATIONS);
    }
    if cost.starts_with("i=") {
        return parameter(cost, "i", &ITERATIONS);
    }
    if !FOREIGN_DK_LENGTH.contains(&dk_length) {
        return None;
    }
    number(cost, &ITERATIONS)
}

#[cfg(test)]
mod tests {
    use super::{MacFun, Pbkdf2};
    use crate::{Algorithm, StoredHash};

    /// RFC 6070, RFC 3962, RFC 7914, and the same inputs under the other hashes.
    #[test]
    fn published_pbkdf2_keys_are_verified() {
        let long = ("passwordPASSWORDpassword", "saltSALTsaltSALTsaltSALTsaltSALTsalt");
        for (mac_fun, (password, salt), iterations, key) in [
            (
                MacFun::Sha,
                ("password", "salt"),
                1,
                "0c60c80f961f0e71f3a9b524af6012062fe037a6",
            ),
            (
                MacFun::Sha,
                long,
                4096,
                "3d2eec4fe41c849b80c8d83662c0e44a8b291a964cf2f07038",
            ),
            (
                MacFun::Sha,
                ("pass\0word", "sa\0lt"),
                4096,
                "56fa6aa75548099dcc37d7f03425e0c3",
            ),
            (
                MacFun::Sha,
                ("password", "ATHENA.MIT.EDUraeburn"),
                2,
                "01dbee7f4a9e243e988b62c73cda935da05378b93244ec8f48a99e61ad799d86",
            ),
            (
                MacFun::Sha224,
                ("password", "salt"),
                2,
                "93200ffa96c5776d38fa10abdf8f5bfc0054b9718513df472d2331d2",
            ),
            (
                MacFun::Sha256,
                ("passwd", "salt"),
                1,
                "55ac046e56e3089fec1691c22544b605f94185216dde0465e68b9d57c20dacbc49ca9cccf179b645991664b39d77ef317c71b845b1e30bd509112041d3a19783",
            ),
            (
                MacFun::Sha256,
                long,
                4096,
                "348c89dbcbd32b2f32d814b8116e84cf2b17347ebc1800181c4e2a1fb8dd53e1c635518c7dac47e9",
            ),
            (
                MacFun::Sha384,
                ("password", "salt"),
                2,
                "54f775c6d790f21930459162fc535dbf04a939185127016a04176a0730c6f1f4fb48832ad1261baadd2cedd50814b1c8",
            ),
            (
                MacFun::Sha512,
                ("password", "salt"),
                2,
                "e1d9c16aa681708a45f5c7c4e215ceb66e011a2e9f0040713f18aefdb866d53cf76cab2868a39b9f7840edce4fef5a82be67335c77a6068e04112754f27ccf4e",
            ),
        ] {
            let dk_length = u32::try_from(key.len() / 2).unwrap();
            let pbkdf2 = Algorithm::Pbkdf2(Pbkdf2 {
                mac_fun,
                iterations,
                dk_length,
            });
            let stored = StoredHash::parse(&pbkdf2.import(&key.to_uppercase(), salt).unwrap()).unwrap();
            let verify = |password: &str| stored.verify(password.as_bytes(), &mut Vec::new());
            assert_eq!(verify(password), Ok(true), "{mac_fun:?} {key}");
            assert_eq!(verify("other"), Ok(false));
        }
    }

    #[test]
    fn pbkdf2_keys_that_are_too_expensive_or_malformed_are_refused() {
        let is_valid = |rest: &str| StoredHash::parse(&format!("$pbkdf2-sha256${rest}")).is_ok();
        for rest in [
            "i=4000000000,l=4$c2FsdA$AAAAAA",
            "i=1,l=5$c2FsdA$AAAAAA",
            "i=0,l=4$c2FsdA$AAAAAA",
            "i=+1,l=4$c2FsdA$AAAAAA",
            "i=1,l=4,x=1$c2FsdA$AAAAAA",
            "i=1,l=4$c2FsdA",
            "i=1,l=0$c2FsdA$",
            "1$c2FsdA$AAAAAA",
            "$c2FsdA$AAAAAA",
        ] {
            assert!(!is_valid(rest), "{rest}");
        }
        assert!(StoredHash::parse("$pbkdf2-md4$i=1,l=4$c2FsdA$AAAAAA").is_err());
        let longest = "A".repeat(1366);
        let salt = "A".repeat(342);
        for (rest, fits) in [
            (format!("i=1,l=1024${salt}${longest}"), true),
            (format!("i=1,l=1025${salt}${longest}AA"), false),
            (format!("i=1,l=1024${salt}AA${longest}"), false),
            (format!("i=10000000,l=1024$c2FsdA${longest}"), false),
            ("i=10000000,l=4$c2FsdA$AAAAAA".into(), true),
            ("i=10000001,l=4$c2FsdA$AAAAAA".into(), false),
        ] {
            assert_eq!(is_valid(&rest), fits, "{rest}");
        }
    }
}
