//! Small sets of users, so that filters and samples need not read all users.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::RwLock;
use portcullis_model::auth::{AclRule, Since};
use serde::Deserialize;

use super::blocks::BlockTables;
use super::group_index::{GroupIndex, UserSet};
use super::value;

/// One of this many users is in [`UserIndex::sampled`].
const SAMPLE_STEP: u32 = 64;

/// Keys of users.
#[derive(Default)]
struct KeySet(RwLock<BTreeSet<Box<[u8]>>>);

impl Clone for KeySet {
    fn clone(&self) -> Self {
        Self(RwLock::new(self.0.read().clone()))
    }
}

impl KeySet {
    fn set(&self, key: &[u8], is_member: bool) {
        let mut keys = self.0.write();
        if is_member {
            keys.insert(key.into());
        } else {
            keys.remove(key);
        }
    }

    /// Returns the keys in order, and holds no lock between two keys.
    fn keys_from(&self, from: &[u8]) -> impl Iterator<Item = Vec<u8>> + use<'_> {
        let first = move |start: Bound<&[u8]>| {
            let keys = self.0.read();
            let first = keys.range::<[u8], _>((start, Bound::Unbounded)).next();
            first.map(|key| key.to_vec())
        };
        std::iter::successors(first(Bound::Included(from)), move |key| {
            first(Bound::Excluded(key.as_slice()))
        })
    }
}

#[derive(Default)]
pub(crate) struct UserIndex {
    /// Superusers, disabled users and users with an expiry.
    flagged: KeySet,
    /// The users that come first in a sample.
    sampled: KeySet,
    pub groups: GroupIndex,
    version: AtomicU64,
}

/// The first fields of a `UserRecord`, because decoding a million whole records would slow the start down.
#[derive(Default, Deserialize)]
struct UserFlags<'a> {
    #[serde(borrow)]
    _password: &'a serde_bytes::Bytes,
    is_superuser: bool,
    disabled: bool,
    expires_at: Option<u64>,
    #[serde(borrow)]
    _attributes: BTreeMap<&'a str, &'a str>,
    acl: Vec<AclRule>,
    _revision: u64,
    _updated_at: u64,
    #[serde(default, with = "Since::<2>")]
    _client_id: &'a str,
    #[serde(borrow, default, with = "Since::<2>")]
    groups: Vec<&'a str>,
}

impl<'a> UserFlags<'a> {
    /// A user that does not exist has no flags.
    fn read(user: Option<&'a [u8]>) -> Self {
        user.and_then(value::decode_start).unwrap_or_default()
    }

    fn is_flagged(&self) -> bool {
        self.is_superuser || self.disabled || self.expires_at.is_some()
    }

    fn into_sets(mut self) -> Vec<UserSet<'a>> {
        self.groups.sort_unstable();
        self.groups.dedup();
        let mut sets: Vec<_> = self.groups.into_iter().map(UserSet::Group).collect();
        if !self.acl.is_empty() {
            sets.push(UserSet::WithOwnRules);
        }
        sets
    }
}

/// The place of a user in a sample.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct SampleRank {
    /// The users of round 0 are in [`UserIndex::sampled`].
    round: u32,
    checksum: u32,
}

fn rank(key: &[u8]) -> SampleRank {
    let checksum = crc32fast::hash(key);
    SampleRank {
        round: checksum % SAMPLE_STEP,
        checksum,
    }
}

impl Clone for UserIndex {
    fn clone(&self) -> Self {
        Self {
            flagged: self.flagged.clone(),
            sampled: self.sampled.clone(),
            groups: self.groups.clone(),
            version: self.version().into(),
        }
    }
}

impl UserIndex {
    /// Follows the change of a user, who had the value `old`.
    pub(crate) fn update(&self, key: &[u8], new: Option<&[u8]>, old: Option<&[u8]>) {
        let after = UserFlags::read(new);
        let before = UserFlags::read(old);
        if after.is_flagged() != before.is_flagged() {
            self.flagged.set(key, after.is_flagged());
        }
        self.groups.update(key, &after.into_sets(), &before.into_sets());
        if new.is_some() != old.is_some() && rank(key).round == 0 {
            self.sampled.set(key, new.is_some());
        }
    }

    pub(crate) fn flagged_from(&self, from: &[u8]) -> impl Iterator<Item = Vec<u8>> + use<'_> {
        self.flagged.keys_from(from)
    }

    /// The keys of up to `count` users of an authenticator. They depend only on which users exist.
    pub(crate) fn sample(&self, users: &BlockTables, owner: &[u8], count: usize) -> Vec<Vec<u8>> {
        let sampled = self.sampled.keys_from(owner).take_while(|key| key.starts_with(owner));
        let mut keys: Vec<_> = sampled.collect();
        if keys.len() < count {
            keys = users.records_from(owner, owner).map(|(key, _)| key).collect();
        }
        keys.sort_by_cached_key(|key| rank(key));
        keys.truncate(count);
        keys
    }

    /// To be called after users were created or deleted.
    pub(crate) fn raise_version(&self) {
        self.version.fetch_add(1, Ordering::AcqRel);
    }

    pub(crate) fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }
}
