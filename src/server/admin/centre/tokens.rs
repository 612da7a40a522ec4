//! The tokens of sites: `pce_<name>_<secret>`. The centre stores only the SHA-256 of the secret.

use portcullis_model::auth::namespace_error;
use portcullis_store::SecretHash;
use sha2::{Digest as _, Sha256};

use crate::admin::error::AdminError;
use crate::admin::tokens::{SecretToken, random_bytes};

const PREFIX: &str = "pce_";
const SECRET_BYTES: usize = 32;

pub(in crate::admin) struct NewToken {
    pub(in crate::admin) token: SecretToken,
    pub(in crate::admin) secret_hash: SecretHash,
}

/// Tells the tokens of one site apart.
pub(crate) const fn token_checksum(hash: &SecretHash) -> u32 {
    let [first, second, third, fourth, ..] = *hash;
    u32::from_be_bytes([first, second, third, fourth])
}

impl NewToken {
    pub(in crate::admin) fn generate(site: &str) -> Result<Self, AdminError> {
        let secret = SecretToken::new(hex::encode(random_bytes::<SECRET_BYTES>()?.as_slice()));
        Ok(Self {
            secret_hash: Sha256::digest(secret.reveal()).into(),
            token: SecretToken::new(format!("{PREFIX}{site}_{}", secret.reveal())),
        })
    }
}

/// The name of the site and the secret.
pub(crate) fn split_token(token: &str) -> Option<(&str, &str)> {
    let (name, secret) = token.strip_prefix(PREFIX)?.rsplit_once('_')?;
    let is_valid = namespace_error(name).is_none() && secret.len() == 2 * SECRET_BYTES;
    is_valid.then_some((name, secret))
}
