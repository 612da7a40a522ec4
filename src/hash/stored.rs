//! Parsed password hashes: the function that made them, their salt and its output.

use ::argon2::Block;
use subtle::{Choice, ConstantTimeEq};
use zeroize::Zeroizing;

use super::argon2::Argon2Function;
use super::bcrypt::{self, Bcrypt};
use super::crypt::{self, ShaCrypt};
use super::digest::{Digest, SaltedDigest};
use super::encoding::{MAX_PASSWORD, MAX_SALT, SALT_BYTES, to_base64};
use super::error::HashError;
use super::pbkdf2::Pbkdf2;
use super::phpass::Phpass;
use super::scram::Scram;
use super::{scrypt, spring, yescrypt};

/// A hash function with its parameters.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum HashFunction {
    Digest(SaltedDigest),
    /// crypt(3) with MD5. The magic string is part of the hashed text.
    Md5Crypt(&'static str),
    ShaCrypt(ShaCrypt),
    Phpass(Phpass),
    /// Spring's `{sha256}`.
    SpringSha256,
    Pbkdf2(Pbkdf2),
    Scram(Scram),
    Bcrypt(Bcrypt),
    /// Django's bcrypt of the hexadecimal SHA-256, which uses the whole password.
    BcryptSha256(Bcrypt),
    /// WordPress's bcrypt of an HMAC in base64, which uses the whole password.
    BcryptHmac(Bcrypt),
    Scrypt(::scrypt::Params),
    Yescrypt(::yescrypt::Params),
    Argon2(Argon2Function),
}

impl HashFunction {
    /// Hashes a password. `length` is the number of bytes, if the function leaves it open. Only Argon2 needs the memory.
    pub(super) fn compute(
        &self,
        password: &[u8],
        salt: &[u8],
        length: usize,
        memory: &mut Vec<Block>,
    ) -> Result<Vec<u8>, HashError> {
        match self {
            Self::Digest(digest) => Ok(digest.compute(password, salt)),
            Self::Md5Crypt(magic) => Ok(crypt::md5(magic, password, salt)),
            Self::ShaCrypt(sha_crypt) => sha_crypt.compute(password, salt),
            Self::Phpass(phpass) => Ok(phpass.compute(password, salt)),
            Self::SpringSha256 => Ok(spring::compute_sha256(password, salt)),
            Self::Pbkdf2(pbkdf2) => Ok(pbkdf2.compute(password, salt)),
            Self::Scram(scram) => Ok(scram.stored_key(password, salt)),
            Self::Bcrypt(bcrypt) => bcrypt.compute(password, salt),
            Self::BcryptSha256(bcrypt) => bcrypt.compute(Digest::Sha256.hex(password).as_bytes(), salt),
            Self::BcryptHmac(bcrypt) => {
                let hmac = Zeroizing::new(Digest::Sha384.hmac(b"wp-sha384", password));
                bcrypt.compute(Zeroizing::new(to_base64(&hmac)).as_bytes(), salt)
            }
            Self::Scrypt(params) => scrypt::compute(params, password, salt, length),
            Self::Yescrypt(params) => yescrypt::compute(params, password, salt),
            Self::Argon2(argon2) => argon2.compute(password, salt, length, memory),
        }
    }

    /// A hash that takes as long to check as others with this number of salts. The result of the check means nothing.
    pub(super) fn dummy(self, salts: usize) -> StoredHash {
        let length = match self {
            Self::Pbkdf2(pbkdf2) => pbkdf2.dk_length as usize,
            _ => 32,
        };
        // All variants of bcrypt take the same time, so they share one dummy.
        let function = match self {
            Self::BcryptSha256(bcrypt) | Self::BcryptHmac(bcrypt) => Self::Bcrypt(bcrypt),
            function => function,
        };
        StoredHash {
            function,
            salts: vec![vec![0; SALT_BYTES]; salts],
            hash: vec![0; length],
            or_hmac: None,
        }
    }
}

/// A parsed password hash. It cannot be printed.
#[derive(Clone, PartialEq)]
pub struct StoredHash {
    pub(super) function: HashFunction,
    /// The hash can belong to any of these salts. Only some hashes of mosquitto plugins have more than one.
    pub(super) salts: Vec<Vec<u8>>,
    pub(super) hash: Vec<u8>,
    /// The hash can also be this HMAC, with the salt as its key. Werkzeug writes that in the form of Django's digests.
    pub(super) or_hmac: Option<Digest>,
}

impl StoredHash {
    /// Fails if the salt is too long.
    pub(super) fn new(function: HashFunction, salt: Vec<u8>, hash: Vec<u8>) -> Result<Self, HashError> {
        if salt.len() > MAX_SALT {
            return Err(HashError::unusable(format!("its salt is longer than {MAX_SALT} bytes")));
        }
        Ok(Self {
            function,
            salts: vec![salt],
            hash,
            or_hmac: None,
        })
    }

    /// A hash that takes as long to check, and depends only on the parameters of this one. The result of the check means nothing.
    pub fn dummy(&self) -> Self {
        self.function.dummy(self.salts.len())
    }

    /// Whether the whole password affects the hash. bcrypt ignores all but the first 72 bytes.
    pub fn covers(&self, password: &[u8]) -> bool {
        let is_bcrypt = matches!(self.function, HashFunction::Bcrypt(_));
        let limit = if is_bcrypt { bcrypt::MAX_PASSWORD } else { MAX_PASSWORD };
        password.len() <= limit
    }

    /// Whether a check takes less time than a change of threads.
    pub fn is_cheap(&self) -> bool {
        matches!(self.function, HashFunction::Digest(_))
    }

    /// Memory for a check in KiB, if it is significant.
    pub(super) fn memory_kib(&self) -> u32 {
        match &self.function {
            HashFunction::Scrypt(params) => u32::try_from(scrypt::memory(params) >> 10).unwrap_or(u32::MAX),
            HashFunction::Yescrypt(params) => u32::try_from(yescrypt::memory(params) >> 10).unwrap_or(u32::MAX),
            HashFunction::Argon2(argon2) => argon2.parameters.memory_kib,
            _ => 0,
        }
    }

    /// Checks a password on this thread. The time does not depend on the result, and passwords that are too long take as long as others.
    pub(super) fn verify(&self, password: &[u8], memory: &mut Vec<Block>) -> Result<bool, HashError> {
        let is_allowed = password.len() <= MAX_PASSWORD;
        let password = if is_allowed { password } else { b"" };
        let mut is_correct = Choice::from(0);
        for salt in &self.salts {
            let hash = self.function.compute(password, salt, self.hash.len(), memory)?;
            is_correct |= hash.ct_eq(&self.hash);
            if let Some(digest) = self.or_hmac {
                is_correct |= digest.hmac(salt, password).ct_eq(&self.hash);
            }
        }
        Ok(bool::from(is_correct) && is_allowed)
    }
}
