//! Rotates the secret keys of the cluster, and encrypts records again.

use portcullis_model::auth::{ClusterKey, SealingKey, SharedKeys};
use serde::{Deserialize, Serialize};

use super::{ApplyResult, Definition, Secrets};
use crate::encryption::cipher::WrappedKeys;
use crate::history::action::ChangeAction;
use crate::history::changes::ChangeSummary;
use crate::operators::records::Role;
use crate::state::transaction::Transaction;
use crate::state::{key, value};
use crate::writes::reply::{Refusal, Reply};

/// The newest key encrypts. The older ones decrypt exchanges that began before a rotation.
const SEALING_KEYS: usize = 3;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RewrittenRecord {
    #[serde(with = "serde_bytes")]
    pub key: Vec<u8>,
    pub(crate) old_hash: u64,
    #[serde(with = "serde_bytes")]
    pub(crate) new: Vec<u8>,
}

/// Adds a key that encrypts SCRAM exchanges, and drops the oldest. Refused unless `newest` is the id of the newest key (0: none),
/// so that two leaders do not both add one. `decoy` and `cache` are used only the first time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RotateKeys {
    pub newest: u32,
    pub sealing: ClusterKey,
    pub decoy: ClusterKey,
    pub cache: ClusterKey,
}

impl Definition for RotateKeys {
    const SINCE: u32 = 1;
    const ROLE: Option<Role> = Some(Role::Admin);
    const SECRETS: Secrets<Self> = None;
    const IS_ALLOWED_ON_LOW_DISK: bool = true;

    fn summary(&self) -> Option<ChangeSummary> {
        None
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        let Self {
            newest,
            ref sealing,
            ref decoy,
            ref cache,
        } = *self;
        let stored: Option<SharedKeys> = tx.get(&[key::SHARED_KEYS])?;
        let mut keys = stored.unwrap_or_else(|| SharedKeys {
            sealing: Vec::new(),
            decoy: decoy.clone(),
            cache: cache.clone(),
        });
        let actual = keys.sealing.first().map_or(0, |key| key.id);
        if newest != actual {
            return Err(Refusal::revision_mismatch("sealing key", "newest", newest.into(), actual.into()).into());
        }
        let key = SealingKey {
            id: actual.wrapping_add(1).max(1),
            key: sealing.clone(),
            since: tx.at,
        };
        keys.sealing.insert(0, key);
        keys.sealing.truncate(SEALING_KEYS);
        tx.put("sealing", vec![key::SHARED_KEYS], &keys)?;
        Ok(Reply::Done)
    }
}

/// Replaces the key ring. Refused unless its version follows the stored one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetKeyRing(pub WrappedKeys);

impl Definition for SetKeyRing {
    const SINCE: u32 = 1;
    const ROLE: Option<Role> = Some(Role::Admin);
    const SECRETS: Secrets<Self> = None;
    const IS_ALLOWED_ON_LOW_DISK: bool = true;

    fn summary(&self) -> Option<ChangeSummary> {
        let Self(keys) = self;
        if !keys.has_old_records {
            return None;
        }
        Some(ChangeSummary::of_cluster(ChangeAction::RotatedEncryptionKeys, ""))
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        let Self(keys) = self;
        let stored = tx
            .get::<WrappedKeys>(&[key::KEY_RING])?
            .map_or(0, |stored| stored.version);
        if keys.version.checked_sub(1) != Some(stored) {
            return Err(Refusal::invalid("keys", "have changed in the meantime: try again").into());
        }
        tx.put("keys", vec![key::KEY_RING], keys)?;
        Ok(Reply::Done)
    }
}

/// Encrypts records with a new data key, and keeps their revisions. Skips records that have changed since.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RewriteRecords(pub Vec<RewrittenRecord>);

impl Definition for RewriteRecords {
    const SINCE: u32 = 1;
    const ROLE: Option<Role> = Some(Role::Admin);
    const SECRETS: Secrets<Self> = None;

    fn summary(&self) -> Option<ChangeSummary> {
        None
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        for RewrittenRecord { key, old_hash, new } in &self.0 {
            if tx.read(key, |old| old.is_some_and(|old| value::hash(key, old) == *old_hash)) {
                tx.set(key.clone(), Some(new.clone()));
            }
        }
        Ok(Reply::Done)
    }
}
