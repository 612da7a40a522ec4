//! Saves hashing the same secret for each request of a connection.

use std::sync::Arc;

use http::Extensions;
use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};
use subtle::ConstantTimeEq as _;
use zeroize::Zeroizing;

/// A secret of up to this many words of eight bytes is kept. That of a generated API key has eight.
const MAX_WORDS: usize = 12;

/// The secret that a connection has sent last. An extension of every request that is not from a node.
#[derive(Clone, Default)]
pub(super) struct LastSecret(Arc<Mutex<Option<HashedSecret>>>);

struct HashedSecret {
    words: Zeroizing<[u64; MAX_WORDS]>,
    length: usize,
    digest: [u8; 32],
}

/// The SHA-256 of a secret that a request has brought.
pub fn secret_digest(extensions: &Extensions, secret: &[u8]) -> [u8; 32] {
    let (Some(LastSecret(last)), Some(words)) = (extensions.get(), words_of(secret)) else {
        return Sha256::digest(secret).into();
    };
    let mut last = last.lock();
    // A proxy can send the requests of several callers on one connection, so the time must not show how much of a secret is right.
    if let Some(known) = &*last
        && known.length == secret.len()
        && bool::from(known.words.as_slice().ct_eq(&words))
    {
        return known.digest;
    }
    let digest = Sha256::digest(secret).into();
    *last = Some(HashedSecret {
        words: Zeroizing::new(words),
        length: secret.len(),
        digest,
    });
    digest
}

/// Fills the secret up with zeros. Returns `None` if it is too long.
fn words_of(secret: &[u8]) -> Option<[u64; MAX_WORDS]> {
    let mut words = [[0; 8]; MAX_WORDS];
    words
        .as_flattened_mut()
        .get_mut(..secret.len())?
        .copy_from_slice(secret);
    Some(words.map(u64::from_le_bytes))
}

#[cfg(test)]
mod tests {
    use http::Extensions;
    use sha2::{Digest as _, Sha256};

    use super::{LastSecret, secret_digest};

    #[test]
    fn each_secret_of_a_connection_gets_its_own_digest() {
        let mut extensions = Extensions::new();
        extensions.insert(LastSecret::default());
        let longest = "a".repeat(96);
        let other_end = format!("{}b", "a".repeat(95));
        let too_long = format!("{longest}a");
        let secrets = [
            "", "\0", "key", "key", "key\0", "kez", "key", &longest, &other_end, &longest, &too_long,
        ];
        for secret in secrets {
            let expected: [u8; 32] = Sha256::digest(secret).into();
            assert_eq!(secret_digest(&extensions, secret.as_bytes()), expected, "{secret:?}");
        }
    }
}
