//! The state in memory, where logins and requests read it. sled is only read to list users.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Bound;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};

use arc_swap::ArcSwap;
use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::cipher::{OpenKeys, WrappedKeys};
use super::database::Database;
use super::error::StoreError;
use super::operators::OperatorRecord;
use super::transaction::Changes;
use super::user_list::PrefixCount;
use super::{key, value};
use crate::auth::{AuthenticatorRecord, ChainRules, ClusterKey, ClusterSettings, SharedKeys};

/// How far the log has been applied.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppliedState {
    /// Raft index; 0 before the first entry.
    pub index: u64,
    /// Encoded log id; empty before the first entry.
    pub position: Bytes,
    /// Encoded membership; empty before the first one.
    pub membership: Bytes,
    /// Sum of the hashes of all records. Nodes that have applied the same index have the same sum.
    pub state_hash: u64,
}

impl AppliedState {
    /// Updates the hash for a record that changes from `old` to `new`.
    pub(super) fn rehash(&mut self, key: &[u8], old: Option<&[u8]>, new: Option<&[u8]>) {
        let hash = |value: Option<&[u8]>| value.map_or(0, |value| value::hash(key, value));
        self.state_hash = self.state_hash.wrapping_sub(hash(old)).wrapping_add(hash(new));
    }
}

/// The state as readers see it. An installed snapshot replaces it as a whole.
pub(super) struct View {
    pub database: Arc<Database>,
    pub users: UserIndex,
    /// All other records, encoded as in the database.
    records: RwLock<BTreeMap<Vec<u8>, Vec<u8>>>,
    pub decoded: ArcSwap<DecodedRecords>,
    pub applied: ArcSwap<AppliedState>,
    pub prefix_count: PrefixCount,
    pub root_keys: ArcSwap<Vec<ClusterKey>>,
}

/// Records that are needed for many requests.
#[derive(Default)]
pub(super) struct DecodedRecords {
    /// Chain by chain, each chain in its order.
    pub authenticators: Vec<AuthenticatorRecord>,
    pub operators: BTreeMap<String, Arc<OperatorRecord>>,
    pub settings: Arc<ClusterSettings>,
    pub chain_rules: BTreeMap<String, Arc<ChainRules>>,
    pub shared_keys: Option<Arc<SharedKeys>>,
    /// Without a key ring nothing is encrypted, and the node is not ready.
    has_key_ring: bool,
    pub keys: Option<Arc<OpenKeys>>,
}

impl DecodedRecords {
    /// Decrypts a secret of the record with the key `place`. If that fails, the text becomes one that no backend accepts.
    pub(super) fn decrypt(&self, place: &[u8], text: &mut String) {
        if self.has_key_ring {
            *text = self
                .keys
                .as_ref()
                .and_then(|keys| keys.decrypt(place, text))
                .unwrap_or_else(|| "$undecryptable$".to_owned());
        }
    }

    pub(super) fn decrypt_settings(&self, record: &mut AuthenticatorRecord) {
        self.decrypt(
            &key::authenticator(&record.key.chain, &record.key.id),
            &mut record.settings,
        );
    }
}

impl View {
    pub(super) fn new(
        database: Database,
        users: UserIndex,
        records: BTreeMap<Vec<u8>, Vec<u8>>,
        applied: AppliedState,
    ) -> Result<Self, StoreError> {
        let view = Self {
            database: Arc::new(database),
            users,
            records: RwLock::new(records),
            decoded: ArcSwap::default(),
            applied: ArcSwap::from_pointee(applied),
            prefix_count: PrefixCount::default(),
            root_keys: ArcSwap::default(),
        };
        view.decode_records()?;
        Ok(view)
    }

    /// Calls `read` with the bytes of a record, or with `None` if it does not exist.
    pub(super) fn read<T>(&self, key: &[u8], read: impl FnOnce(Option<&[u8]>) -> T) -> T {
        if key.first() == Some(&key::USERS) {
            self.users.read(key, read)
        } else {
            read(self.records().get(key).map(Vec::as_slice))
        }
    }

    pub(super) fn get<T: DeserializeOwned>(&self, key: &[u8]) -> Result<Option<T>, StoreError> {
        self.read(key, |bytes| bytes.map(value::decode).transpose())
    }

    /// The keys of all records with this prefix, in order.
    pub(super) fn keys_with(&self, prefix: &[u8]) -> Result<Vec<Vec<u8>>, StoreError> {
        if prefix.first() == Some(&key::USERS) {
            let users = super::blocks::users_from(&self.database, prefix, prefix.to_vec());
            return users.map(|user| Ok(user?.0)).collect();
        }
        let records = self.records();
        let keys = records.range(prefix.to_vec()..).map(|(key, _)| key);
        Ok(keys.take_while(|key| key.starts_with(prefix)).cloned().collect())
    }

    /// All records of a table, in the order of their keys.
    pub(super) fn list<T: DeserializeOwned>(&self, table: u8) -> Result<Vec<T>, StoreError> {
        let keys = self.keys_with(&[table])?;
        keys.iter().filter_map(|key| self.get(key).transpose()).collect()
    }

    /// Shows readers the changes of a run. Returns whether an authenticator or a chain changed.
    pub(super) fn update(&self, changes: Changes, applied: AppliedState) -> Result<bool, StoreError> {
        let (mut authenticators, mut decoded, mut users) = (false, false, Vec::new());
        for (key, new) in changes {
            match key.first() {
                Some(&key::USERS) => {
                    users.push((key, new));
                    continue;
                }
                Some(&(key::AUTHENTICATORS | key::CHAINS | key::KEY_RING)) => authenticators = true,
                Some(&(key::OPERATORS | key::SETTINGS | key::SHARED_KEYS | key::CHAIN_RULES)) => decoded = true,
                _ => {}
            }
            let mut records = self.records.write().unwrap_or_else(PoisonError::into_inner);
            match new {
                Some(value) => records.insert(key, value),
                None => records.remove(&key),
            };
        }
        if authenticators || decoded {
            self.decode_records()?;
        }
        // After the key ring, because they can have its newest key.
        users.into_iter().for_each(|(key, new)| self.users.set(&key, new));
        self.applied.store(Arc::new(applied));
        Ok(authenticators)
    }

    /// The highest number in a table; 0 if it is empty.
    pub(super) fn last_number(&self, table: u8) -> u64 {
        self.records()
            .range(vec![table]..vec![table + 1])
            .next_back()
            .and_then(|(key, _)| key::number(key))
            .unwrap_or(0)
    }

    /// Must be called with the lock of the writer.
    pub(super) fn set_root_keys(&self, keys: Arc<Vec<ClusterKey>>) -> Result<(), StoreError> {
        self.root_keys.store(keys);
        self.decode_records()
    }

    fn decode_records(&self) -> Result<(), StoreError> {
        let mut authenticators = Vec::new();
        for key in self.keys_with(&[key::CHAINS])? {
            let chain = key::name_after(&key, &[key::CHAINS]).unwrap_or_default();
            for id in self.get::<Vec<String>>(&key)?.unwrap_or_default() {
                let missing = || StoreError::damaged("chain", format!("its authenticator `{id}` is missing"));
                authenticators.push(self.get(&key::authenticator(chain, &id))?.ok_or_else(missing)?);
            }
        }
        let mut chain_rules = BTreeMap::new();
        for key in self.keys_with(&[key::CHAIN_RULES])? {
            let chain = key::name_after(&key, &[key::CHAIN_RULES]).unwrap_or_default();
            chain_rules.insert(chain.to_owned(), self.get(&key)?.unwrap_or_default());
        }
        let operators = self.list::<Arc<OperatorRecord>>(key::OPERATORS)?.into_iter();
        let wrapped: Option<WrappedKeys> = self.get(&[key::KEY_RING])?;
        let keys = wrapped
            .clone()
            .and_then(|wrapped| OpenKeys::new(wrapped, &self.root_keys.load()));
        let seeds: Option<SharedKeys> = self.get(&[key::SHARED_KEYS])?;
        let mut decoded = DecodedRecords {
            authenticators: Vec::new(),
            operators: operators.map(|operator| (operator.id.clone(), operator)).collect(),
            settings: self.get(&[key::SETTINGS])?.unwrap_or_default(),
            chain_rules,
            shared_keys: seeds
                .zip(keys.as_ref())
                .map(|(seeds, open)| Arc::new(open.keys.derive(seeds))),
            has_key_ring: wrapped.is_some(),
            keys: keys.map(Arc::new),
        };
        authenticators
            .iter_mut()
            .for_each(|record| decoded.decrypt_settings(record));
        decoded.authenticators = authenticators;
        self.decoded.store(Arc::new(decoded));
        Ok(())
    }

    fn records(&self) -> RwLockReadGuard<'_, BTreeMap<Vec<u8>, Vec<u8>>> {
        self.records.read().unwrap_or_else(PoisonError::into_inner)
    }
}

/// With so many locks a write rarely blocks a login.
const SHARDS: usize = 64;

type Shard = RwLock<HashMap<Box<[u8]>, Box<[u8]>>>;

/// All users, encoded as in the database: about 0.3 KB each, a third of decoded records.
pub(super) struct UserIndex {
    shards: Vec<Shard>,
    /// The number of users of each authenticator, by the prefix of their keys.
    counts: RwLock<HashMap<Box<[u8]>, u64>>,
    version: AtomicU64,
    /// The keys of superusers, disabled users and users with an expiry. Filters need not read all other users to find them.
    flagged: RwLock<BTreeSet<Box<[u8]>>>,
}

/// Reads the first fields of a `UserRecord`, because decoding a million whole records would slow the start down.
fn is_flagged(user: &[u8]) -> bool {
    value::decode_start::<(&[u8], bool, bool, Option<u64>)>(user)
        .is_some_and(|(_password, is_superuser, disabled, expires_at)| is_superuser || disabled || expires_at.is_some())
}

impl UserIndex {
    pub(super) fn new() -> Self {
        Self {
            shards: std::iter::repeat_with(Shard::default).take(SHARDS).collect(),
            counts: RwLock::default(),
            version: AtomicU64::new(0),
            flagged: RwLock::default(),
        }
    }

    pub(super) fn set(&self, key: &[u8], new: Option<Vec<u8>>) {
        let Some(shard) = self.shard(key) else { return };
        let mut flagged = self.flagged.write().unwrap_or_else(PoisonError::into_inner);
        if new.as_deref().is_some_and(is_flagged) {
            flagged.insert(key.into());
        } else {
            flagged.remove(key);
        }
        drop(flagged);
        let mut shard = shard.write().unwrap_or_else(PoisonError::into_inner);
        let exists = new.is_some();
        let existed = match new {
            Some(bytes) => shard.insert(key.into(), bytes.into()).is_some(),
            None => shard.remove(key).is_some(),
        };
        drop(shard);
        if let Some(owner) = key::owner(key).filter(|_| existed != exists) {
            self.version.fetch_add(1, Ordering::AcqRel);
            let mut counts = self.counts.write().unwrap_or_else(PoisonError::into_inner);
            let count = counts.entry(owner.into()).or_default();
            *count = if exists { *count + 1 } else { count.saturating_sub(1) };
            if *count == 0 {
                counts.remove(owner);
            }
        }
    }

    /// Key and record of each flagged user from this key on, in order. Holds no lock between two users.
    pub(super) fn flagged_from(&self, from: &[u8]) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> + use<'_> {
        let first = move |start: Bound<&[u8]>| {
            let flagged = self.flagged.read().unwrap_or_else(PoisonError::into_inner);
            flagged
                .range::<[u8], _>((start, Bound::Unbounded))
                .next()
                .map(|key| key.to_vec())
        };
        std::iter::successors(first(Bound::Included(from)), move |key| {
            first(Bound::Excluded(key.as_slice()))
        })
        .filter_map(move |key| self.read(&key, |user| user.map(<[u8]>::to_vec)).map(|user| (key, user)))
    }

    /// The number of users of an authenticator, given by the prefix of their keys.
    pub(super) fn count(&self, owner: &[u8]) -> u64 {
        let counts = self.counts.read().unwrap_or_else(PoisonError::into_inner);
        counts.get(owner).copied().unwrap_or(0)
    }

    /// The keys of up to `count` users of an authenticator. They depend only on which users exist.
    pub(super) fn sample(&self, owner: &[u8], count: usize) -> Vec<Box<[u8]>> {
        let keys_of = |shard: &Shard| {
            let shard = shard.read().unwrap_or_else(PoisonError::into_inner);
            let mut keys: Vec<_> = shard.keys().filter(|key| key.starts_with(owner)).cloned().collect();
            drop(shard);
            keys.sort_by_cached_key(|key| crc32fast::hash(key));
            keys
        };
        let count = count.min(usize::try_from(self.count(owner)).unwrap_or(usize::MAX));
        self.shards.iter().flat_map(keys_of).take(count).collect()
    }

    pub(super) fn total(&self) -> u64 {
        let counts = self.counts.read().unwrap_or_else(PoisonError::into_inner);
        counts.values().sum()
    }

    /// Changes whenever a user is created or deleted, after the database has changed.
    pub(super) fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }

    fn read<T>(&self, key: &[u8], read: impl FnOnce(Option<&[u8]>) -> T) -> T {
        let shard = self
            .shard(key)
            .map(|shard| shard.read().unwrap_or_else(PoisonError::into_inner));
        read(shard.as_ref().and_then(|shard| shard.get(key)).map(|bytes| &**bytes))
    }

    fn shard(&self, key: &[u8]) -> Option<&Shard> {
        let number = usize::try_from(crc32fast::hash(key)).unwrap_or(0);
        self.shards.get(number % SHARDS)
    }
}
