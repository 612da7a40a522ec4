//! The state in memory, where logins and requests read it. sled is only read at the start, and while a snapshot is installed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arc_swap::ArcSwap;
use bytes::Bytes;
use parking_lot::{RwLock, RwLockReadGuard};
use portcullis_model::auth::{
    AuthenticatorRecord, ChainRules, ClusterKey, ClusterSettings, Moment, PasswordRecord, SharedKeys, UserRecord,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use sled::IVec;

use super::blocks::BlockTables;
use super::database::{Database, Writes};
use super::transaction::Changes;
use super::user_index::UserIndex;
use super::{key, value};
use crate::encryption::cipher::{OpenKeys, WrappedKeys};
use crate::error::StoreError;
use crate::operators::records::OperatorRecord;
use crate::reads::bans::BanIndex;
use crate::reads::user_list::PrefixCount;
use crate::revocations::rights_changes::RightsChanges;
use crate::revocations::validity::AuthenticatorState;
use crate::sites::{CopiedChain, Following, KeyWatchers};

/// No backend accepts it as a hash or as settings.
const UNDECRYPTABLE: &str = "$undecryptable$";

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
    pub(crate) fn rehash(&mut self, key: &[u8], old: Option<&[u8]>, new: Option<&[u8]>) {
        let hash = |value: Option<&[u8]>| value.map_or(0, |value| value::hash(key, value));
        self.state_hash = self.state_hash.wrapping_sub(hash(old)).wrapping_add(hash(new));
    }
}

/// The bytes of all keys and records.
#[derive(Default)]
pub(crate) struct StateSize(AtomicU64);

impl StateSize {
    fn update(&self, key: &[u8], old: Option<&[u8]>, new: Option<&[u8]>) {
        let bytes = |value: Option<&[u8]>| value.map_or(0, |value| (key.len() + value.len()) as u64);
        self.0.fetch_add(bytes(new).wrapping_sub(bytes(old)), Ordering::Relaxed);
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// The state as readers see it. An installed snapshot replaces it as a whole, and so does the switch of a site.
pub(crate) struct View {
    pub database: Arc<Database>,
    /// The tables that have a [`key::block_prefix`].
    pub blocks: BlockTables,
    pub size: StateSize,
    pub users: UserIndex,
    pub bans: BanIndex,
    pub rights_changes: RightsChanges,
    pub key_watchers: KeyWatchers,
    /// All other records, encoded as in the database.
    records: RwLock<BTreeMap<Vec<u8>, Vec<u8>>>,
    pub decoded: ArcSwap<DecodedRecords>,
    pub applied: ArcSwap<AppliedState>,
    pub prefix_count: PrefixCount,
    pub root_keys: ArcSwap<Vec<ClusterKey>>,
}

/// Records that are needed for many requests.
#[derive(Default)]
pub(crate) struct DecodedRecords {
    pub cluster_version: u32,
    /// The authenticators are sorted by chain, and then by their position in it.
    pub authenticators: Vec<AuthenticatorRecord>,
    /// The state of each authenticator, by chain and id.
    pub authenticator_states: BTreeMap<String, BTreeMap<String, AuthenticatorState>>,
    pub upgraded_to_tickets: Option<Moment>,
    pub operators: BTreeMap<String, Arc<OperatorRecord>>,
    pub settings: Arc<ClusterSettings>,
    pub chain_rules: BTreeMap<String, Arc<ChainRules>>,
    pub shared_keys: Option<Arc<SharedKeys>>,
    pub following: Option<Arc<Following>>,
    pub copied_chain: Option<Arc<CopiedChain>>,
    former_copy: Option<Arc<CopiedChain>>,
    /// Without a key ring nothing is encrypted, and the node is not ready.
    has_key_ring: bool,
    pub keys: Option<Arc<OpenKeys>>,
}

impl DecodedRecords {
    pub(crate) fn site_limits(&self) -> Option<&Arc<CopiedChain>> {
        self.copied_chain.as_ref().or(self.former_copy.as_ref())
    }

    /// Decrypts a secret of the record with the key `place`. If that fails, the text becomes one that no backend accepts.
    pub(crate) fn decrypt(&self, place: &[u8], text: &mut String) {
        if self.has_key_ring {
            *text = self
                .keys
                .as_ref()
                .and_then(|keys| keys.decrypt(place, text))
                .unwrap_or_else(|| UNDECRYPTABLE.to_owned());
        }
    }

    /// Like [`Self::decrypt`], for a password hash.
    pub(crate) fn decrypt_password(&self, place: &[u8], password: &mut PasswordRecord) {
        if self.has_key_ring {
            let keys = self.keys.as_ref();
            let text = keys.and_then(|keys| keys.decrypt_packed(place, &password.packed()?));
            *password = PasswordRecord::new(text.unwrap_or_else(|| UNDECRYPTABLE.to_owned()));
        }
    }

    /// Decrypts the password of a user, and its old one.
    pub(crate) fn decrypt_user(&self, place: &[u8], user: &mut UserRecord) {
        self.decrypt_password(place, &mut user.password);
        if let Some(old) = &mut user.old_password.hash {
            self.decrypt_password(place, old);
        }
    }

    pub(crate) fn decrypt_settings(&self, record: &mut AuthenticatorRecord) {
        if self.has_key_ring && self.keys.is_none() {
            AuthenticatorRecord::SEALED.clone_into(&mut record.settings);
            return;
        }
        self.decrypt(
            &key::authenticator(&record.key.chain, &record.key.id),
            &mut record.settings,
        );
    }
}

fn has_written(writes: &Writes, tables: &[u8]) -> bool {
    let mut written = writes.iter().filter_map(|(key, _)| key.first());
    written.any(|table| tables.contains(table))
}

/// Whether an authenticator or a chain has changed.
pub(crate) fn changes_authenticators(writes: &Writes) -> bool {
    has_written(
        writes,
        &[key::AUTHENTICATORS, key::CHAINS, key::KEY_RING, key::COPIED_FILES],
    )
}

impl View {
    /// The empty state.
    pub(crate) fn new(database: Database) -> Self {
        let database = Arc::new(database);
        Self {
            blocks: BlockTables::new(Arc::clone(&database)),
            database,
            size: StateSize::default(),
            users: UserIndex::default(),
            bans: BanIndex::default(),
            rights_changes: RightsChanges::default(),
            key_watchers: KeyWatchers::default(),
            records: RwLock::default(),
            decoded: ArcSwap::default(),
            applied: ArcSwap::default(),
            prefix_count: PrefixCount::default(),
            root_keys: ArcSwap::default(),
        }
    }

    /// A view of the same state, which shares the blocks. Must be called with the lock of the writer.
    pub(crate) fn copy(&self) -> Self {
        Self {
            database: Arc::clone(&self.database),
            blocks: self.blocks.clone(),
            size: StateSize(self.size.bytes().into()),
            users: self.users.clone(),
            bans: self.bans.clone(),
            rights_changes: self.rights_changes.clone(),
            key_watchers: KeyWatchers::default(),
            records: RwLock::new(self.records().clone()),
            decoded: ArcSwap::new(self.decoded.load_full()),
            applied: ArcSwap::new(self.applied.load_full()),
            prefix_count: PrefixCount::default(),
            root_keys: ArcSwap::new(self.root_keys.load_full()),
        }
    }

    /// Adds a value that sled has stored, and its records to the hash of `found`.
    pub(crate) fn load(&mut self, key: &[u8], value: IVec, found: &mut AppliedState) -> Result<(), StoreError> {
        let Some(prefix) = key::block_prefix(key) else {
            found.rehash(key, None, Some(&value));
            self.size.update(key, None, Some(&value));
            let records = self.records.get_mut();
            records.insert(key.to_vec(), value.to_vec());
            return Ok(());
        };
        self.blocks.load(prefix, key, value, |key, record| {
            found.rehash(key, None, Some(record));
            self.size.update(key, None, Some(record));
            if key::is_user(key) {
                self.users.update(key, Some(record), None);
            } else if key.first() == Some(&key::BANS) {
                self.bans.update(Some(record), None);
            }
        })
    }

    /// Calls `read` with the bytes of a record, or with `None` if it does not exist.
    pub(crate) fn read<T>(&self, key: &[u8], read: impl FnOnce(Option<&[u8]>) -> T) -> T {
        match key::block_prefix(key) {
            Some(prefix) => self.blocks.read(prefix, key, read),
            None => read(self.records().get(key).map(Vec::as_slice)),
        }
    }

    pub(crate) fn get<T: DeserializeOwned>(&self, key: &[u8]) -> Result<Option<T>, StoreError> {
        self.read(key, |bytes| bytes.map(value::decode).transpose())
    }

    /// The keys of all records with this prefix, in order.
    pub(crate) fn keys_with(&self, prefix: &[u8]) -> Result<Vec<Vec<u8>>, StoreError> {
        if let Some(table) = key::block_prefix(prefix) {
            let keys = self.blocks.records_from(table, prefix).map(|(key, _)| key);
            return Ok(keys.take_while(|key| key.starts_with(prefix)).collect());
        }
        if matches!(prefix.first(), Some(&(key::USERS | key::RULE_SETS))) {
            let tables = self.blocks.prefixes(prefix, usize::MAX);
            let records = tables
                .iter()
                .flat_map(|(table, _)| self.blocks.records_from(table, table));
            return Ok(records.map(|(key, _)| key).collect());
        }
        let records = self.records();
        let keys = records.range(prefix.to_vec()..).map(|(key, _)| key);
        Ok(keys.take_while(|key| key.starts_with(prefix)).cloned().collect())
    }

    /// All records of a table, in the order of their keys.
    pub(crate) fn list<T: DeserializeOwned>(&self, table: u8) -> Result<Vec<T>, StoreError> {
        let keys = self.keys_with(&[table])?;
        keys.iter().filter_map(|key| self.get(key).transpose()).collect()
    }

    /// Changes the records that are not in blocks, and the hash of `applied` with them. Adds what sled must store to `writes`.
    pub(crate) fn change_records(&self, changes: &Changes, applied: &mut AppliedState, writes: &mut Writes) {
        for (key, new) in changes.iter().filter(|(key, _)| key::block_prefix(key).is_none()) {
            let mut records = self.records.write();
            let old = match new {
                Some(value) => records.insert(key.clone(), value.clone()),
                None => records.remove(key),
            };
            drop(records);
            applied.rehash(key, old.as_deref(), new.as_deref());
            self.size.update(key, old.as_deref(), new.as_deref());
            writes.push((key.clone(), new.as_deref().map(IVec::from)));
        }
    }

    /// Like [`Self::change_records`], for the records in blocks.
    pub(crate) fn change_blocks(
        &self,
        changes: &Changes,
        applied: &mut AppliedState,
        writes: &mut Writes,
    ) -> Result<(), StoreError> {
        let mut changes = changes.iter().map(|(key, new)| (&**key, new.as_deref())).peekable();
        let mut has_other_users = false;
        while let Some(&(first, _)) = changes.peek() {
            let Some(prefix) = key::block_prefix(first) else {
                changes.next();
                continue;
            };
            self.blocks
                .change_block(prefix, &mut changes, writes, |(key, new), old| {
                    applied.rehash(key, old, new);
                    self.size.update(key, old, new);
                    if key::is_user(key) {
                        self.users.update(key, new, old);
                        has_other_users |= old.is_some() != new.is_some();
                    } else if key.first() == Some(&key::BANS) {
                        self.bans.update(new, old);
                    }
                })?;
        }
        if has_other_users {
            self.users.raise_version();
        }
        Ok(())
    }

    /// Shows readers the changes of a run, and updates the hash of `applied`. Returns what sled must store.
    pub(crate) fn update(&self, changes: &Changes, applied: &mut AppliedState) -> Result<Writes, StoreError> {
        let mut writes = Writes::new();
        self.change_records(changes, applied, &mut writes);
        let others = [
            key::OPERATORS,
            key::SETTINGS,
            key::SHARED_KEYS,
            key::CHAIN_RULES,
            key::CLUSTER_VERSION,
            key::VALID_FROM,
            key::FOLLOWING,
            key::COPIED_CHAIN,
            key::FORMER_COPY,
        ];
        if changes_authenticators(&writes) || has_written(&writes, &others) {
            self.decode_records()?;
        }
        // Blocks change after the key ring, because users can have its newest key.
        self.change_blocks(changes, applied, &mut writes)?;
        self.key_watchers.add(changes);
        self.applied.store(Arc::new(applied.clone()));
        Ok(writes)
    }

    /// The highest number in a table with blocks; 0 if it is empty.
    pub(crate) fn last_number(&self, table: u8) -> u64 {
        let last = self.blocks.last_key(&[table]);
        last.and_then(|key| key::number(&key)).unwrap_or(0)
    }

    /// Must be called with the lock of the writer.
    pub(crate) fn set_root_keys(&self, keys: Arc<Vec<ClusterKey>>) -> Result<(), StoreError> {
        self.root_keys.store(keys);
        self.decode_records()
    }

    pub(crate) fn decode_records(&self) -> Result<(), StoreError> {
        let mut authenticators = self.ordered_authenticators()?;
        let chain_rules = self.rules_by_chain()?;
        let operators = self.list::<Arc<OperatorRecord>>(key::OPERATORS)?.into_iter();
        let wrapped: Option<WrappedKeys> = self.get(&[key::KEY_RING])?;
        let keys = wrapped
            .clone()
            .and_then(|wrapped| OpenKeys::new(wrapped, &self.root_keys.load()));
        let seeds: Option<SharedKeys> = self.get(&[key::SHARED_KEYS])?;
        let mut decoded = DecodedRecords {
            cluster_version: self.get(&[key::CLUSTER_VERSION])?.unwrap_or(1),
            authenticators: Vec::new(),
            authenticator_states: self.states_of(&authenticators)?,
            upgraded_to_tickets: self.get(&[key::UPGRADED_TO_TICKETS])?,
            operators: operators.map(|operator| (operator.id.clone(), operator)).collect(),
            settings: self.get(&[key::SETTINGS])?.unwrap_or_default(),
            chain_rules,
            shared_keys: seeds
                .zip(keys.as_ref())
                .map(|(seeds, open)| Arc::new(open.keys.derive(seeds))),
            following: self.get(&[key::FOLLOWING])?,
            copied_chain: self.get(&[key::COPIED_CHAIN])?,
            former_copy: self.get(&[key::FORMER_COPY])?,
            has_key_ring: wrapped.is_some(),
            keys: keys.map(Arc::new),
        };
        for record in &mut authenticators {
            decoded.decrypt_settings(record);
        }
        decoded.authenticators = authenticators;
        self.decoded.store(Arc::new(decoded));
        Ok(())
    }

    fn ordered_authenticators(&self) -> Result<Vec<AuthenticatorRecord>, StoreError> {
        let mut authenticators = Vec::new();
        for key in self.keys_with(&[key::CHAINS])? {
            let chain = key::name_after(&key, &[key::CHAINS]).unwrap_or_default();
            for id in self.get::<Vec<String>>(&key)?.unwrap_or_default() {
                let missing = || StoreError::damaged("chain", format!("its authenticator `{id}` is missing"));
                authenticators.push(self.get(&key::authenticator(chain, &id))?.ok_or_else(missing)?);
            }
        }
        Ok(authenticators)
    }

    fn rules_by_chain(&self) -> Result<BTreeMap<String, Arc<ChainRules>>, StoreError> {
        let mut chain_rules = BTreeMap::new();
        for key in self.keys_with(&[key::CHAIN_RULES])? {
            let chain = key::name_after(&key, &[key::CHAIN_RULES]).unwrap_or_default();
            chain_rules.insert(chain.to_owned(), self.get(&key)?.unwrap_or_default());
        }
        Ok(chain_rules)
    }

    fn states_of(
        &self,
        authenticators: &[AuthenticatorRecord],
    ) -> Result<BTreeMap<String, BTreeMap<String, AuthenticatorState>>, StoreError> {
        let mut chains = BTreeMap::<String, BTreeMap<String, AuthenticatorState>>::new();
        for record in authenticators {
            let state = AuthenticatorState {
                is_enabled: record.enabled,
                valid_from: self.get(&key::valid_from(&record.key))?.unwrap_or_default(),
            };
            let chain = chains.entry(record.key.chain.clone()).or_default();
            chain.insert(record.key.id.clone(), state);
        }
        Ok(chains)
    }

    pub(crate) fn records(&self) -> RwLockReadGuard<'_, BTreeMap<Vec<u8>, Vec<u8>>> {
        self.records.read()
    }
}
