//! Random tokens that are shown once: session cookies, setup tokens and API keys. Only their SHA-256 is stored.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use portcullis_store::SecretHash;
use sha2::{Digest as _, Sha256};
use zeroize::Zeroizing;

use crate::admin::error::AdminError;

const BYTES: usize = 32;

/// A token in plain text. Its `Debug` prints `***`.
#[derive(Clone)]
pub struct SecretToken(Zeroizing<String>);

impl SecretToken {
    /// The only access to the text.
    pub fn reveal(&self) -> &str {
        &self.0
    }

    pub(crate) fn new(text: String) -> Self {
        Self(Zeroizing::new(text))
    }
}

impl fmt::Debug for SecretToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

/// Creates a token of the prefix and 43 characters of base64url. Also returns the hash of its random bytes.
pub(crate) fn new_token(prefix: &str) -> Result<(SecretToken, SecretHash), AdminError> {
    let bytes = random_bytes::<BYTES>()?;
    let mut text = Zeroizing::new(prefix.to_owned());
    URL_SAFE_NO_PAD.encode_string(bytes.as_slice(), &mut text);
    Ok((SecretToken(text), Sha256::digest(bytes.as_slice()).into()))
}

/// The hash of a token; `None` if it has another format.
pub(crate) fn token_hash(prefix: &str, token: &str) -> Option<SecretHash> {
    let mut bytes = Zeroizing::new([0; BYTES]);
    let length = URL_SAFE_NO_PAD
        .decode_slice(token.strip_prefix(prefix)?, bytes.as_mut_slice())
        .ok()?;
    (length == BYTES).then(|| Sha256::digest(bytes.as_slice()).into())
}

pub(crate) fn random_bytes<const N: usize>() -> Result<Zeroizing<[u8; N]>, AdminError> {
    let mut bytes = Zeroizing::new([0; N]);
    let filled = getrandom::fill(bytes.as_mut_slice());
    filled.map_err(|error| AdminError::Internal(format!("the operating system has no random bytes: {error}")))?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::{new_token, token_hash};

    #[test]
    fn a_token_has_the_hash_that_is_stored() {
        let (token, hash) = new_token("pcs_").unwrap();
        assert_eq!(
            (token.reveal().len(), token_hash("pcs_", token.reveal())),
            (47, Some(hash))
        );
        assert_ne!(new_token("pcs_").unwrap().1, hash);
        assert_eq!(format!("{token:?}"), "***");
    }

    #[test]
    fn other_text_is_no_token() {
        let (token, _) = new_token("").unwrap();
        let (token, longer) = (token.reveal(), format!("{}A", token.reveal()));
        assert_eq!(token_hash("pcs_", token), None);
        for text in ["", "AAAA", &token[1..], &longer, &"A".repeat(1000), &"+".repeat(43)] {
            assert_eq!(token_hash("", text), None, "{text}");
        }
    }
}
