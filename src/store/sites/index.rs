//! The fingerprints of all records of a centre at one revision, sorted by audience.
//!
//! Writes only note their keys. The index catches up when a site asks, so it costs a write almost nothing.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, Weak};

use portcullis_model::auth::{AuthenticatorKey, AuthenticatorRecord, UserKey, UserRecord};

use super::audience::Audience;
use super::changed_keys::ChangedKeys;
use super::copied::{COPIED_TABLES, CopiedRecord, Position, fingerprint};
use super::files::{ChainFiles, FilesByAuthenticator};
use super::recent::RecentChanges;
use super::record::SiteRecord;
use super::selection::Selection;
use crate::error::StoreError;
use crate::handle::Store;
use crate::state::key;
use crate::state::view::{DecodedRecords, View};

/// The index is built again if it has this many more shelves than records.
const MAX_EMPTY_SHELVES: usize = 50_000;

/// The records with one audience.
pub(super) struct Shelf {
    pub(super) audience: Audience,
    pub(super) fingerprints: BTreeMap<Position, u64>,
    digest: u64,
}

/// What a site would have after a complete copy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ScopeSummary {
    pub revision: u64,
    pub digest: u64,
    pub records: u64,
    pub users: u64,
    /// This node cannot use a public file that the chain names.
    pub lacks_files: bool,
}

/// All methods can block. Their `version` is the newest cluster version that both the site and the centre have.
pub struct ScopeIndex {
    pub(super) store: Store,
    has_secrets: fn(&AuthenticatorRecord) -> bool,
    /// A snapshot replaces the view.
    view: Weak<View>,
    changed_keys: Arc<ChangedKeys>,
    revision: u64,
    /// The authenticators, rules and settings at that revision.
    pub(super) decoded: Arc<DecodedRecords>,
    pub(super) with_secrets: BTreeSet<AuthenticatorKey>,
    /// The audiences of rule sets depend on these prefixes of client IDs.
    prefixes: BTreeMap<String, String>,
    pub(super) shelves: Vec<Shelf>,
    shelf_by_audience: HashMap<Audience, usize>,
    shelf_by_key: HashMap<Arc<[u8]>, usize>,
    /// The selection of each site by its name and version. They hold until `decoded` or a file changes, or a shelf gets or loses all its records.
    selections: HashMap<(String, u32), Arc<Selection>>,
    used_files: FilesByAuthenticator,
    pub(super) files: BTreeMap<String, Arc<ChainFiles>>,
    pub(super) recent: RecentChanges,
}

/// A key with its stored value. `None` if the record is deleted.
type StoredValue = (Vec<u8>, Option<Vec<u8>>);

impl ScopeIndex {
    /// Reads all records. `has_secrets` says whether the settings of an authenticator need the consent of an admin.
    pub fn build(store: &Store, has_secrets: fn(&AuthenticatorRecord) -> bool) -> Result<Self, StoreError> {
        loop {
            let view = store.view_for_long();
            let mut index = Self {
                store: store.clone(),
                has_secrets,
                view: Arc::downgrade(&view),
                changed_keys: view.key_watchers.watch(),
                revision: 0,
                decoded: Arc::default(),
                with_secrets: BTreeSet::new(),
                prefixes: prefixes_of(&view.decoded.load()),
                shelves: Vec::new(),
                shelf_by_audience: HashMap::new(),
                shelf_by_key: HashMap::new(),
                selections: HashMap::new(),
                used_files: FilesByAuthenticator::new(),
                files: BTreeMap::new(),
                recent: RecentChanges::default(),
            };
            for table in COPIED_TABLES {
                index.read_again(&view, view.keys_with(&[table])?)?;
            }
            if index.catch_up()? {
                return Ok(index);
            }
        }
    }

    /// Brings the index to the revision that the store has applied.
    pub fn refresh(&mut self) -> Result<(), StoreError> {
        let is_wasteful = self.shelves.len() > self.shelf_by_key.len() + MAX_EMPTY_SHELVES;
        if is_wasteful || !self.catch_up()? {
            *self = Self::build(&self.store, self.has_secrets)?;
        }
        Ok(())
    }

    /// Sets the public files of this node. It must follow each refresh.
    pub fn set_files(&mut self, used: FilesByAuthenticator) -> Result<(), StoreError> {
        if used != self.used_files {
            self.files = ChainFiles::by_chain(&used)?;
            self.selections.clear();
        }
        self.used_files = used;
        Ok(())
    }

    /// Returns `false` if the index must be built again.
    fn catch_up(&mut self) -> Result<bool, StoreError> {
        let Some(view) = self.view.upgrade() else {
            return Ok(false);
        };
        let Some(keys) = self.changed_keys.take() else {
            return Ok(false);
        };
        // Writes go on during most of the work. They wait only while the records that have changed meanwhile are read.
        self.read_again(&view, keys)?;

        let pause = self.store.pause_writes();
        let is_same_view = Arc::ptr_eq(&view, &self.store.view());
        let keys = self.changed_keys.take();
        let values = keys.map(|keys| Vec::from_iter(keys.into_iter().map(|key| stored_value(&view, key))));
        let decoded = view.decoded.load_full();
        let revision = view.applied.load().index;
        drop(pause);

        require_keys(&decoded)?;
        let Some(values) = values else { return Ok(false) };
        if !is_same_view || prefixes_of(&decoded) != self.prefixes {
            return Ok(false);
        }
        for value in values {
            self.set(value, &decoded)?;
        }
        self.set_decoded(decoded);
        self.revision = revision;
        self.recent.date(revision);
        Ok(true)
    }

    fn read_again(&mut self, view: &View, keys: impl IntoIterator<Item = Vec<u8>>) -> Result<(), StoreError> {
        for key in keys {
            let value = stored_value(view, key);
            // The keys are loaded after the record, which can have the newest of them.
            let decoded = view.decoded.load();
            require_keys(&decoded)?;
            self.set(value, &decoded)?;
        }
        Ok(())
    }

    fn set_decoded(&mut self, decoded: Arc<DecodedRecords>) {
        if Arc::ptr_eq(&decoded, &self.decoded) {
            return;
        }
        let with_secrets = decoded.authenticators.iter().filter(|one| (self.has_secrets)(one));
        self.with_secrets = with_secrets.map(|record| record.key.clone()).collect();
        self.decoded = decoded;
        self.selections.clear();
    }

    fn set(&mut self, (key, bytes): StoredValue, decoded: &DecodedRecords) -> Result<(), StoreError> {
        let position = Position::of(&key);
        let old_shelf = self.shelf_by_key.remove(&position.key);
        let mut new_shelf = None;
        let mut new_fingerprint = 0;
        if let Some(bytes) = bytes {
            let record = CopiedRecord::of_stored(&key, &bytes, decoded)?;
            new_fingerprint = fingerprint(&record.encode()?);
            new_shelf = Audience::of(&record, decoded).map(|audience| self.shelf_of(audience));
        }

        let old_fingerprint = old_shelf.and_then(|number| self.shelves.get(number)?.fingerprints.get(&position));
        if old_fingerprint != Some(&new_fingerprint) {
            for shelf in BTreeSet::from_iter(old_shelf.into_iter().chain(new_shelf)) {
                self.recent.add(&position, shelf);
            }
        }

        let mut has_other_shelves = false;
        if let Some(shelf) = old_shelf.and_then(|number| self.shelves.get_mut(number)) {
            let removed = shelf.fingerprints.remove(&position).unwrap_or(0);
            shelf.digest = shelf.digest.wrapping_sub(removed);
            has_other_shelves |= shelf.fingerprints.is_empty();
        }
        if let Some(number) = new_shelf
            && let Some(shelf) = self.shelves.get_mut(number)
        {
            has_other_shelves |= shelf.fingerprints.is_empty();
            shelf.digest = shelf.digest.wrapping_add(new_fingerprint);
            self.shelf_by_key.insert(Arc::clone(&position.key), number);
            shelf.fingerprints.insert(position, new_fingerprint);
        }
        if has_other_shelves && old_shelf != new_shelf {
            self.selections.clear();
        }
        Ok(())
    }

    fn shelf_of(&mut self, audience: Audience) -> usize {
        *self.shelf_by_audience.entry(audience).or_insert_with_key(|audience| {
            self.shelves.push(Shelf {
                audience: audience.clone(),
                fingerprints: BTreeMap::new(),
                digest: 0,
            });
            self.shelves.len() - 1
        })
    }

    pub(super) fn selection(&mut self, site: &SiteRecord, version: u32) -> Result<Arc<Selection>, StoreError> {
        let key = (site.name.clone(), version);
        if let Some(known) = self.selections.get(&key)
            && known.terms == site.terms
        {
            return Ok(Arc::clone(known));
        }
        let selection = Arc::new(Selection::new(self, &site.terms, version)?);
        self.selections.insert(key, Arc::clone(&selection));
        Ok(selection)
    }

    pub(super) fn shelves_of<'a>(&'a self, selection: &'a Selection) -> impl Iterator<Item = &'a Shelf> {
        selection.shelves.iter().filter_map(|number| self.shelves.get(*number))
    }

    pub fn summary(&mut self, site: &SiteRecord, version: u32) -> Result<ScopeSummary, StoreError> {
        let selection = self.selection(site, version)?;
        let mut summary = ScopeSummary {
            revision: self.revision,
            lacks_files: selection.files.is_incomplete,
            ..ScopeSummary::default()
        };
        for fingerprint in selection.own.values().chain(selection.files.fingerprints.values()) {
            summary.digest = summary.digest.wrapping_add(*fingerprint);
            summary.records += 1;
        }
        for shelf in self.shelves_of(&selection) {
            let records = shelf.fingerprints.len() as u64;
            summary.digest = summary.digest.wrapping_add(shelf.digest);
            summary.records += records;
            if matches!(shelf.audience, Audience::Users { .. }) {
                summary.users += records;
            }
        }
        Ok(summary)
    }

    /// The users of a site's scope and of its earlier ones, sorted by their keys: their number, and the first of them.
    pub fn users(&self, site: &SiteRecord, limit: usize) -> (u64, Vec<UserKey>) {
        first_users(
            self.keys_on(|audience| is_in_any_scope(site, audience)).collect(),
            limit,
        )
    }

    /// Like [`Self::users`], for the others that can have left the groups of the site since it was created.
    pub fn possible_users(&self, site: &SiteRecord, limit: usize) -> (u64, Vec<UserKey>) {
        let has_other_groups = |audience: &Audience| {
            let Audience::Users { owner, .. } = audience else {
                return false;
            };
            let mut scopes = site.all_terms().map(|terms| &terms.scope);
            !is_in_any_scope(site, audience) && scopes.any(|scope| scope.has_user(owner, &scope.groups))
        };
        let is_changed = |key: &&[u8]| {
            self.store
                .get(key)
                .is_some_and(|user: UserRecord| user.updated_at >= site.created_at)
        };
        first_users(self.keys_on(has_other_groups).filter(is_changed).collect(), limit)
    }

    fn keys_on(&self, is_wanted: impl Fn(&Audience) -> bool) -> impl Iterator<Item = &[u8]> {
        let shelves = self.shelves.iter().filter(move |shelf| is_wanted(&shelf.audience));
        shelves
            .flat_map(|shelf| shelf.fingerprints.keys())
            .map(|position| &*position.key)
    }
}

fn is_in_any_scope(site: &SiteRecord, audience: &Audience) -> bool {
    matches!(audience, Audience::Users { .. }) && site.all_terms().any(|terms| audience.has(&terms.scope))
}

fn first_users(mut keys: Vec<&[u8]>, limit: usize) -> (u64, Vec<UserKey>) {
    keys.sort_unstable();
    let first = keys.iter().copied().filter_map(key::to_user).take(limit);
    (keys.len() as u64, first.collect())
}

fn stored_value(view: &View, key: Vec<u8>) -> StoredValue {
    let bytes = view.read(&key, |bytes| bytes.map(<[u8]>::to_vec));
    (key, bytes)
}

fn prefixes_of(decoded: &DecodedRecords) -> BTreeMap<String, String> {
    let mut prefixes = BTreeMap::new();
    for (chain, rules) in &decoded.chain_rules {
        if !rules.client_id_prefix.is_empty() {
            prefixes.insert(chain.clone(), rules.client_id_prefix.clone());
        }
    }
    prefixes
}

/// A sealed node would send hashes that no password matches.
pub(super) fn require_keys(decoded: &DecodedRecords) -> Result<(), StoreError> {
    if decoded.keys.is_none() {
        return Err(StoreError::Mismatch("this node does not have the root key".to_owned()));
    }
    Ok(())
}
