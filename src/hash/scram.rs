//! SCRAM-SHA-256 and SCRAM-SHA-512 (RFC 5802, RFC 7677): the stored keys of a password, and how a server checks a client's proof.

use std::ops::RangeInclusive;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use portcullis_model::fields::Violation;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256, Sha512};
use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

use super::digest::Digest;
use super::encoding::{MAX_SALT, SALT_BYTES, random_salt, split};
use super::error::HashError;
use super::pbkdf2::{MacFun, Pbkdf2};
use super::saslprep::prepare_scram_password;

/// RFC 7677 requires 4096 or more. Other programs have stored fewer.
const ITERATIONS: RangeInclusive<u32> = 4096..=10_000_000;
const STORED_ITERATIONS: RangeInclusive<u32> = 1..=10_000_000;

/// The hash function of the mechanism.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(extend("x-labels" = {"sha256": "SCRAM-SHA-256", "sha512": "SCRAM-SHA-512"}))]
pub enum ScramHash {
    #[default]
    Sha256,
    Sha512,
}

impl ScramHash {
    /// The SASL name of the mechanism.
    pub const fn mechanism(self) -> &'static str {
        match self {
            Self::Sha256 => "SCRAM-SHA-256",
            Self::Sha512 => "SCRAM-SHA-512",
        }
    }

    pub fn from_mechanism(name: &str) -> Option<Self> {
        [Self::Sha256, Self::Sha512]
            .into_iter()
            .find(|hash| hash.mechanism() == name)
    }

    pub(super) const fn mac_fun(self) -> MacFun {
        match self {
            Self::Sha256 => MacFun::Sha256,
            Self::Sha512 => MacFun::Sha512,
        }
    }

    /// Bytes of a key, a proof and a signature.
    const fn key_len(self) -> usize {
        self.mac_fun().len() as usize
    }

    pub(super) fn hmac(self, key: &[u8], message: &[u8]) -> Vec<u8> {
        match self {
            Self::Sha256 => Digest::Sha256.hmac(key, message),
            Self::Sha512 => Digest::Sha512.hmac(key, message),
        }
    }

    /// The StoredKey of a ClientKey.
    pub(super) fn stored_key(self, client_key: &[u8]) -> Vec<u8> {
        match self {
            Self::Sha256 => Sha256::digest(client_key).to_vec(),
            Self::Sha512 => Sha512::digest(client_key).to_vec(),
        }
    }
}

/// The parameters for new SCRAM keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Scram {
    /// # Algorithm
    /// The method that clients must use.
    #[serde(rename = "algorithm")]
    pub hash: ScramHash,
    /// # Iterations
    /// For new passwords. Keys from an HTTP server must have been made with this number.
    #[serde(rename = "iteration_count")]
    #[schemars(range(min = *ITERATIONS.start(), max = *ITERATIONS.end()))]
    pub iterations: u32,
}

impl Default for Scram {
    fn default() -> Self {
        Self {
            hash: ScramHash::default(),
            iterations: *ITERATIONS.start(),
        }
    }
}

impl Scram {
    /// Selects the hash function by its name (`sha256`) or its mechanism (`SCRAM-SHA-256`).
    pub fn with_hash(self, name: &str) -> Result<Self, Violation> {
        let hash = match name {
            "sha256" => Some(ScramHash::Sha256),
            "sha512" => Some(ScramHash::Sha512),
            mechanism => ScramHash::from_mechanism(mechanism),
        };
        let why = "must be `sha256` or `sha512` for a SCRAM authenticator, or empty";
        let hash = hash.ok_or_else(|| Violation::new("", why))?;
        Ok(Self { hash, ..self })
    }

    /// Hashes a new password with a random salt.
    pub(super) fn hash(self, password: &[u8]) -> Result<ScramRecord, HashError> {
        let password = prepare_scram_password(password).map_err(HashError::Prohibited)?;
        Ok(self.record(&password, &random_salt()?))
    }

    /// The StoredKey of a password. PostgreSQL hashes a password as it is if SASLprep prohibits it, so this does too.
    pub(super) fn stored_key(self, password: &[u8], salt: &[u8]) -> Vec<u8> {
        let prepared = prepare_scram_password(password);
        let record = self.record(prepared.as_ref().map_or(password, |prepared| prepared.as_bytes()), salt);
        // HMAC pads its key with NUL, so a password would also match with those at its end.
        if password.contains(&0) {
            return Vec::new();
        }
        record.stored_key
    }

    /// Keys for a user that does not exist. The salt depends only on the secret and the name. The keys match no password and no proof:
    /// that would need a ClientKey whose hash is zero.
    pub fn decoy(self, secret: &[u8], user: &str) -> ScramRecord {
        let mut salt = self
            .hash
            .hmac(secret, &[b"salt\0".as_slice(), user.as_bytes()].concat());
        salt.truncate(SALT_BYTES);
        ScramRecord {
            parameters: self,
            salt,
            stored_key: vec![0; self.hash.key_len()],
            server_key: vec![0; self.hash.key_len()],
        }
    }

    fn record(self, password: impl AsRef<[u8]>, salt: &[u8]) -> ScramRecord {
        let ScramKeys { client_key, server_key } = self.keys(password, salt);
        ScramRecord {
            parameters: self,
            salt: salt.to_vec(),
            stored_key: self.hash.stored_key(&client_key),
            server_key: server_key.to_vec(),
        }
    }

    /// The ClientKey and the ServerKey of a password that SASLprep has prepared.
    pub(super) fn keys(self, password: impl AsRef<[u8]>, salt: &[u8]) -> ScramKeys {
        let mac_fun = self.hash.mac_fun();
        let pbkdf2 = Pbkdf2 {
            mac_fun,
            iterations: self.iterations,
            dk_length: mac_fun.len(),
        };
        let salted_password = Zeroizing::new(pbkdf2.compute(password.as_ref(), salt));
        ScramKeys {
            client_key: Zeroizing::new(self.hash.hmac(&salted_password, b"Client Key")),
            server_key: Zeroizing::new(self.hash.hmac(&salted_password, b"Server Key")),
        }
    }
}

pub(super) struct ScramKeys {
    pub(super) client_key: Zeroizing<Vec<u8>>,
    pub(super) server_key: Zeroizing<Vec<u8>>,
}

/// The stored keys of a password. RFC 5803 writes them as `SCRAM-SHA-256$4096:salt$StoredKey:ServerKey`. They cannot be printed.
#[derive(Clone, PartialEq, Eq)]
pub struct ScramRecord {
    pub(super) parameters: Scram,
    salt: Vec<u8>,
    pub(super) stored_key: Vec<u8>,
    server_key: Vec<u8>,
}

impl ScramRecord {
    /// Creates a record from the values that another program stores. The error contains no key.
    pub fn new(parameters: Scram, salt: Vec<u8>, stored_key: Vec<u8>, server_key: Vec<u8>) -> Result<Self, Violation> {
        check_iterations(parameters.iterations)?;
        Ok(Self {
            parameters,
            salt: check_salt(salt)?,
            stored_key: check_key(parameters.hash, "stored_key", stored_key)?,
            server_key: check_key(parameters.hash, "server_key", server_key)?,
        })
    }

    /// Like [`Self::new`], with keys in base64. Missing ones are empty or `None`. Returns all errors.
    pub fn from_base64(
        hash: ScramHash,
        iterations: Option<u32>,
        salt: &[u8],
        stored_key: &[u8],
        server_key: &[u8],
    ) -> Result<Self, Vec<Violation>> {
        let key = |field, base64| decode_field(field, base64).and_then(|key| check_key(hash, field, key));
        let iterations = iterations
            .ok_or_else(|| missing("iterations"))
            .and_then(check_iterations);
        let salt = decode_field("salt", salt).and_then(check_salt);
        let stored_key = key("stored_key", stored_key);
        let server_key = key("server_key", server_key);
        match (iterations, salt, stored_key, server_key) {
            (Ok(iterations), Ok(salt), Ok(stored_key), Ok(server_key)) => Ok(Self {
                parameters: Scram { hash, iterations },
                salt,
                stored_key,
                server_key,
            }),
            (iterations, salt, stored_key, server_key) => {
                let errors = [iterations.err(), salt.err(), stored_key.err(), server_key.err()];
                Err(errors.into_iter().flatten().collect())
            }
        }
    }

    /// Parses the string of RFC 5803. Keys that are too expensive to check are refused.
    pub fn parse(text: &str) -> Result<Self, HashError> {
        let malformed =
            || HashError::unusable("SCRAM keys have the form `SCRAM-SHA-256$iterations:salt$StoredKey:ServerKey`");
        let [mechanism, info, keys] = split(text).ok_or_else(malformed)?;
        let hash = ScramHash::from_mechanism(mechanism)
            .ok_or_else(|| HashError::unusable("its SCRAM mechanism is neither SCRAM-SHA-256 nor SCRAM-SHA-512"))?;
        let (iterations, salt) = info.split_once(':').ok_or_else(malformed)?;
        let (stored_key, server_key) = keys.split_once(':').ok_or_else(malformed)?;
        let iterations = iterations.parse().map_err(|_| malformed())?;
        let [salt, stored_key, server_key] = [salt, stored_key, server_key].map(|base64| {
            let bytes = STANDARD.decode(base64);
            bytes.map_err(|_| HashError::unusable("a part of it is not base64"))
        });
        Self::new(Scram { hash, iterations }, salt?, stored_key?, server_key?)
            .map_err(|violation| HashError::unusable(violation.to_string()))
    }

    /// The string of RFC 5803.
    pub fn encode(&self) -> String {
        let Scram { hash, iterations } = self.parameters;
        let [salt, stored_key, server_key] =
            [&self.salt, &self.stored_key, &self.server_key].map(|bytes| STANDARD.encode(bytes));
        format!("{}${iterations}:{salt}${stored_key}:{server_key}", hash.mechanism())
    }

    pub const fn parameters(&self) -> Scram {
        self.parameters
    }

    /// The salt. Every client gets it.
    pub fn salt(&self) -> &[u8] {
        &self.salt
    }

    /// The keys of another password with the same salt and iterations. Clients then get the same challenge for both.
    /// Blocking.
    pub fn with_password(&self, password: &[u8]) -> Result<Self, HashError> {
        let password = prepare_scram_password(password).map_err(HashError::Prohibited)?;
        Ok(self.parameters.record(&password, &self.salt))
    }

    /// Checks the proof of a client and returns the signature of the server. A wrong proof takes as long.
    pub fn prove(&self, auth_message: &[u8], proof: &[u8]) -> Option<Vec<u8>> {
        let hash = self.parameters.hash;
        let client_key = Zeroizing::new(xor(&hash.hmac(&self.stored_key, auth_message), proof));
        let is_correct: bool = hash.stored_key(&client_key).ct_eq(&self.stored_key).into();
        let server_signature = hash.hmac(&self.server_key, auth_message);
        (is_correct && proof.len() == hash.key_len()).then_some(server_signature)
    }
}

pub(super) fn xor(one: &[u8], other: &[u8]) -> Vec<u8> {
    one.iter().zip(other).map(|(one, other)| one ^ other).collect()
}

fn check_iterations(iterations: u32) -> Result<u32, Violation> {
    let min = STORED_ITERATIONS.start();
    let max = STORED_ITERATIONS.end();
    if !STORED_ITERATIONS.contains(&iterations) {
        return Err(Violation::new("iterations", format!("must be from {min} to {max}")));
    }
    Ok(iterations)
}

fn check_salt(salt: Vec<u8>) -> Result<Vec<u8>, Violation> {
    if salt.is_empty() || salt.len() > MAX_SALT {
        return Err(Violation::new("salt", format!("must have 1 to {MAX_SALT} bytes")));
    }
    Ok(salt)
}

fn check_key(hash: ScramHash, field: &str, key: Vec<u8>) -> Result<Vec<u8>, Violation> {
    let mechanism = hash.mechanism();
    let length = hash.key_len();
    if key.len() != length {
        let why = format!("must have {length} bytes under {mechanism}, not {}", key.len());
        return Err(Violation::new(field, why));
    }
    Ok(key)
}

fn decode_field(field: &str, base64: &[u8]) -> Result<Vec<u8>, Violation> {
    if base64.is_empty() {
        return Err(missing(field));
    }
    let bytes = STANDARD.decode(base64);
    bytes.map_err(|_| Violation::new(field, "must be base64 with its padding (RFC 4648)"))
}

fn missing(field: &str) -> Violation {
    let why = "is missing: keys come as `salt`, `iterations`, `stored_key` and `server_key` together";
    Violation::new(field, why)
}

#[cfg(test)]
mod tests;
