//! The state of an exchange between its two steps: encrypted, so that the client can carry it and any node can continue.

use std::collections::{HashSet, VecDeque};
use std::fmt;
use std::time::Duration;

use aws_lc_rs::aead::{AES_256_GCM, Aad, Nonce, RandomizedNonceKey};
use parking_lot::Mutex;
use portcullis_hash::{ScramHash, ScramRecord};
use portcullis_model::auth::{ClientIdentity, Instant, ProviderError, Reason, SealingKey, SharedKeys, Timestamp};
use serde::{Deserialize, Serialize};

use super::messages::ScramError;

/// Lifetime of an exchange.
const LIFETIME: Duration = Duration::from_secs(30);
/// Maximum clock difference between nodes.
const MAX_CLOCK_DIFFERENCE: Duration = Duration::from_secs(5);
/// Format of the encrypted state.
const VERSION: u8 = 3;
const NONCE_BYTES: usize = 12;
/// The longest state that a login request can return.
const MAX_SEALED_BYTES: usize = 8 << 10;
/// The header has the version and the ID of the key.
const HEADER_BYTES: usize = 5;
/// Maximum number of remembered exchanges (about 32 MiB). Further ones are refused as overload.
const MAX_REMEMBERED: usize = 524_288;

pub(super) type ExchangeId = [u8; 16];

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ScramExchange {
    pub(super) id: ExchangeId,
    pub(super) started_at: Timestamp,
    pub(super) chain: String,
    pub(super) authenticator: String,
    /// Digest of the authenticator's settings.
    pub(super) settings: [u8; 32],
    /// The SASL mechanism.
    pub(super) mechanism: String,
    pub(super) listener: String,
    /// The user name, prepared with SASLprep.
    pub(super) username: String,
    pub(super) user: ChallengedUser,
    pub(super) gs2_header: String,
    /// The nonces of client and server.
    pub(super) nonce: String,
    pub(super) client_first_bare: String,
    pub(super) server_first: String,
    /// The revision of the authenticator. It follows the other fields, where releases up to 0.5.0 neither write nor read it.
    #[serde(skip)]
    pub(super) authenticator_revision: u64,
}

/// The user whose salt the client got.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum ChallengedUser {
    /// The salt belongs to no user.
    Unknown,
    BuiltIn {
        revision: u64,
    },
    /// The user comes from an HTTP server, which is not asked again.
    Fetched(Box<ScramUser>),
    /// The user of an HTTP server is too large for the state. The server is asked again for the rest after a valid proof. Version 0.1.0
    /// refuses such an exchange, as it refuses one that is too large.
    FetchedKeys {
        record: String,
    },
}

/// What a login needs of a user.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ScramUser {
    /// The keys in the format of RFC 5803, or the hash of another algorithm.
    pub(super) record: String,
    pub(super) is_disabled: bool,
    pub(super) identity: ClientIdentity,
    /// The only client ID of a built-in user; empty: any. An exchange never carries such a user.
    #[serde(skip)]
    pub(super) client_id: String,
    /// The same built-in user with its old keys, during the overlap of a rotation.
    #[serde(skip)]
    pub(super) old: Option<Box<ScramUser>>,
}

impl fmt::Debug for ScramUser {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("***")
    }
}

impl ScramUser {
    /// The keys, if they belong to this mechanism.
    pub(super) fn keys(&self, hash: ScramHash) -> Option<ScramRecord> {
        let record = ScramRecord::parse(&self.record).ok()?;
        (record.parameters().hash == hash).then_some(record)
    }
}

impl ScramExchange {
    /// Like [`Self::seal`], but keeps only the keys of a user that does not fit.
    pub(super) fn seal_within_limit(mut self, keys: &SharedKeys) -> Option<Vec<u8>> {
        let sealed = self.seal(keys)?;
        match self.user {
            ChallengedUser::Fetched(user) if sealed.len() > MAX_SEALED_BYTES => {
                self.user = ChallengedUser::FetchedKeys { record: user.record };
                self.seal(keys)
            }
            _ => Some(sealed),
        }
    }

    /// Encrypts with the newest key: version, key id, nonce, ciphertext with tag. `None` without a key.
    pub(super) fn seal(&self, keys: &SharedKeys) -> Option<Vec<u8>> {
        let key = keys.sealing.first()?;
        let mut sealed = vec![VERSION];
        sealed.extend_from_slice(&key.id.to_be_bytes());
        let mut state = postcard::to_vec(&(self, self.authenticator_revision)).ok()?;
        let nonce = cipher(key)?
            .seal_in_place_append_tag(Aad::from(&sealed), &mut state)
            .ok()?;
        sealed.extend_from_slice(nonce.as_ref());
        sealed.append(&mut state);
        Some(sealed)
    }

    /// Decrypts a state that a client has returned. Clients get the same error for all reasons.
    pub(super) fn decrypt(sealed: &[u8], keys: &SharedKeys) -> Result<Self, ScramError> {
        let modified = || ScramError::bad_state("the exchange is from another cluster, or was modified");
        let (header, rest) = sealed.split_at_checked(HEADER_BYTES).ok_or_else(modified)?;
        let (nonce, ciphertext) = rest.split_at_checked(NONCE_BYTES).ok_or_else(modified)?;
        let [VERSION, id @ ..] = header else {
            return Err(modified());
        };
        let key = keys.sealing.iter().find(|key| key.id.to_be_bytes() == id);
        let key = key.ok_or(ScramError::bad_state("the exchange was encrypted with a deleted key"))?;
        let decrypt = || {
            let nonce = Nonce::try_assume_unique_for_key(nonce).ok()?;
            let mut state = ciphertext.to_vec();
            let state = cipher(key)?.open_in_place(nonce, Aad::from(header), &mut state).ok()?;
            let (mut exchange, rest) = postcard::take_from_bytes::<Self>(state).ok()?;
            exchange.authenticator_revision = postcard::from_bytes(rest).unwrap_or(0);
            Some(exchange)
        };
        decrypt().ok_or_else(modified)
    }

    /// Like [`Self::decrypt`]. Also fails if the exchange has expired.
    pub(super) fn open(sealed: &[u8], keys: &SharedKeys, now: Timestamp) -> Result<Self, ScramError> {
        let exchange = Self::decrypt(sealed, keys)?;
        let age = |from: Timestamp, to: Timestamp| Duration::from_millis(to.0.saturating_sub(from.0));
        if age(exchange.started_at, now) > LIFETIME || age(now, exchange.started_at) > MAX_CLOCK_DIFFERENCE {
            return Err(ScramError::bad_state(
                "the client took longer than 30 seconds to respond",
            ));
        }
        Ok(exchange)
    }
}

/// Whether a node that has applied this revision lacks the user, the settings or the key with which an exchange has begun.
///
/// Such a node must not check the proof. A denial could be wrong, and a wrong proof that it did not count would be a free guess.
pub fn is_behind_scram_exchange(sealed: &[u8], keys: &SharedKeys, applied: u64) -> bool {
    let Ok(exchange) = ScramExchange::decrypt(sealed, keys) else {
        let newest_key = keys.sealing.first().map_or(0, |key| key.id);
        return matches!(sealed.first_chunk::<HEADER_BYTES>(), Some([VERSION, id @ ..]) if u32::from_be_bytes(*id) > newest_key);
    };
    let lacks_user = matches!(exchange.user, ChallengedUser::BuiltIn { revision } if revision > applied);
    lacks_user || exchange.authenticator_revision > applied
}

fn cipher(key: &SealingKey) -> Option<RandomizedNonceKey> {
    RandomizedNonceKey::new(&AES_256_GCM, key.key.expose()).ok()
}

/// Exchanges that this node has completed and that have not expired, against replays.
#[derive(Default)]
pub(super) struct CompletedExchanges {
    state: Mutex<CompletedIds>,
}

#[derive(Default)]
struct CompletedIds {
    ids: HashSet<ExchangeId>,
    /// The same exchanges, oldest first.
    order: VecDeque<CompletedExchange>,
}

struct CompletedExchange {
    id: ExchangeId,
    completed_at: Instant,
}

impl CompletedExchanges {
    /// Leaves an exchange undecided that was completed before.
    ///
    /// The caller can have lost the first response, so a denial could refuse a right password. The first verdict is not
    /// repeated either: a recorded last step would then log in any number of times, and now does so at most once at each node.
    /// The repetition is not compared with a password, so it is no guess, and its result tells nothing about the first one.
    pub(super) fn add(&self, id: ExchangeId, now: Instant) -> Result<(), ScramError> {
        let mut completed = self.state.lock();
        let is_expired = |exchange: &mut CompletedExchange| now.since(exchange.completed_at) > 2 * LIFETIME;
        while let Some(oldest) = completed.order.pop_front_if(is_expired) {
            completed.ids.remove(&oldest.id);
        }
        if completed.ids.contains(&id) {
            return Err(ProviderError::new(Reason::NotReady, "the exchange is already completed").into());
        }
        if completed.ids.len() >= MAX_REMEMBERED {
            let why = "too many SCRAM exchanges within a minute";
            return Err(ProviderError::new(Reason::Overloaded, why).into());
        }
        completed.ids.insert(id);
        completed.order.push_back(CompletedExchange { id, completed_at: now });
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use portcullis_model::auth::{Clock as _, ClusterKey, TestClock};
    use proptest::prelude::{any, proptest};

    use super::*;

    fn keys(ids: &[u32]) -> SharedKeys {
        let key = |id: &u32| SealingKey {
            id: *id,
            key: ClusterKey::new([u8::try_from(*id).unwrap(); 32]),
            since: Timestamp(0),
        };
        SharedKeys {
            sealing: ids.iter().map(key).collect(),
            decoy: ClusterKey::new([9; 32]),
            cache: ClusterKey::new([0; 32]),
        }
    }

    fn exchange() -> ScramExchange {
        ScramExchange {
            id: [7; 16],
            started_at: Timestamp(100_000),
            chain: "global".to_owned(),
            authenticator: "scram".to_owned(),
            settings: [3; 32],
            mechanism: "SCRAM-SHA-256".to_owned(),
            listener: "tcp:default".to_owned(),
            username: "ann".to_owned(),
            user: ChallengedUser::BuiltIn { revision: 4 },
            gs2_header: "n,,".to_owned(),
            nonce: "abc".to_owned(),
            client_first_bare: "n=ann,r=a".to_owned(),
            server_first: "r=abc,s=c2FsdA==,i=4096".to_owned(),
            authenticator_revision: 2,
        }
    }

    fn why(opened: Result<ScramExchange, ScramError>) -> &'static str {
        match opened {
            Err(ScramError::Denied { why, .. }) => why,
            other => panic!("not denied: {other:?}"),
        }
    }

    #[test]
    fn any_node_with_the_key_opens_an_exchange_for_thirty_seconds() {
        let sealed = exchange().seal(&keys(&[2, 1])).unwrap();
        let opened = ScramExchange::open(&sealed, &keys(&[3, 2]), Timestamp(130_000));
        assert_eq!(opened.unwrap(), exchange());
        for now in [130_001, 94_999] {
            let late = ScramExchange::open(&sealed, &keys(&[2]), Timestamp(now));
            assert_eq!(why(late), "the client took longer than 30 seconds to respond");
        }
        let unknown = ScramExchange::open(&sealed, &keys(&[5, 4, 3]), Timestamp(100_000));
        assert_eq!(why(unknown), "the exchange was encrypted with a deleted key");
    }

    #[test]
    fn a_modified_or_truncated_exchange_is_refused() {
        let sealed = exchange().seal(&keys(&[1])).unwrap();
        for index in 0..sealed.len() {
            let mut modified = sealed.clone();
            modified[index] ^= 1;
            for state in [&modified[..], &sealed[..index]] {
                assert!(
                    ScramExchange::open(state, &keys(&[1, 0]), Timestamp(100_000)).is_err(),
                    "byte {index}"
                );
            }
        }
    }

    #[test]
    fn the_state_is_encrypted_with_a_random_nonce() {
        let sealed = exchange().seal(&keys(&[1])).unwrap();
        assert!(!sealed.windows(3).any(|bytes| bytes == b"ann"));
        assert_ne!(sealed, exchange().seal(&keys(&[1])).unwrap());
        assert_eq!(exchange().seal(&keys(&[])), None);
    }

    #[test]
    fn an_exchange_is_completed_once() {
        let completed = CompletedExchanges::default();
        let clock = TestClock::at(0);
        assert!(completed.add([1; 16], clock.instant()).is_ok());
        assert!(completed.add([2; 16], clock.instant()).is_ok());
        clock.advance(Duration::from_secs(59));
        assert!(matches!(
            completed.add([1; 16], clock.instant()),
            Err(ScramError::Undecided(_))
        ));
    }

    #[test]
    fn a_node_is_behind_an_exchange_whose_user_authenticator_or_key_it_lacks() {
        let sealed = exchange().seal(&keys(&[2, 1])).unwrap();
        assert!(!is_behind_scram_exchange(&sealed, &keys(&[2, 1]), 4));
        assert!(is_behind_scram_exchange(&sealed, &keys(&[2, 1]), 3));
        assert!(is_behind_scram_exchange(&sealed, &keys(&[1]), 4));
        assert!(!is_behind_scram_exchange(&sealed, &keys(&[5, 4, 3]), 4));

        let mut of_unknown_user = exchange();
        of_unknown_user.user = ChallengedUser::Unknown;
        let sealed = of_unknown_user.seal(&keys(&[1])).unwrap();
        assert!(!is_behind_scram_exchange(&sealed, &keys(&[1]), 2));
        assert!(is_behind_scram_exchange(&sealed, &keys(&[1]), 1));
    }

    #[test]
    fn only_a_limited_number_of_exchanges_is_remembered_until_they_expire() {
        let completed = CompletedExchanges::default();
        let clock = TestClock::at(0);
        for number in 0..MAX_REMEMBERED as u128 {
            assert!(completed.add(number.to_be_bytes(), clock.instant()).is_ok());
        }
        let refused = completed.add([0xff; 16], clock.instant());
        assert!(matches!(refused, Err(ScramError::Undecided(error)) if error.reason == Reason::Overloaded));
        clock.advance(Duration::from_secs(61));
        assert!(completed.add([0xff; 16], clock.instant()).is_ok());
        assert_eq!(completed.state.lock().ids.len(), 1);
    }

    proptest! {
        #[test]
        fn no_bytes_make_it_panic(bytes in any::<Vec<u8>>()) {
            assert!(ScramExchange::open(&bytes, &keys(&[1]), Timestamp(0)).is_err());
        }
    }
}
