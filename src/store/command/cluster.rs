//! Changes what belongs to the whole cluster: its settings, its shared keys and the list of removed nodes.

use std::time::Duration;

use ipnet::IpNet;
use portcullis_model::auth::{ClusterKey, ClusterSettings, GuessLimitChange, NoAuthenticator, SealingKey, SharedKeys};
use serde::{Deserialize, Serialize};

use super::{ApplyResult, Definition, Secrets};
use crate::cipher::WrappedKeys;
use crate::error::StoreError;
use crate::history::{ChangeSummary, VersionedObject};
use crate::operators::Role;
use crate::reply::{Refusal, Reply};
use crate::transaction::Transaction;
use crate::validity::TICKETS_VERSION;
use crate::{key, validity, value};

/// The newest key encrypts. The older ones decrypt exchanges that began before a rotation.
const SEALING_KEYS: usize = 3;

/// New values for some of the cluster's settings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettingsChange {
    pub no_authenticator: Option<NoAuthenticator>,
    pub detailed_reasons: Option<bool>,
    #[serde(default, with = "portcullis_model::auth::encoding::duration")]
    pub max_staleness: Option<Duration>,
    #[serde(default, with = "portcullis_model::auth::encoding::duration")]
    pub session_idle: Option<Duration>,
    #[serde(default, with = "portcullis_model::auth::encoding::duration")]
    pub session_lifetime: Option<Duration>,
    #[serde(
        default,
        skip_serializing_if = "portcullis_model::auth::is_unset",
        with = "portcullis_model::auth::Since::<2>"
    )]
    pub guess_limit: GuessLimitChange,
    #[serde(
        default,
        skip_serializing_if = "portcullis_model::auth::is_unset",
        with = "portcullis_model::auth::Since::<3>"
    )]
    pub exempt_networks: Option<Vec<IpNet>>,
}

impl SettingsChange {
    pub fn applied_to(&self, old: &ClusterSettings) -> ClusterSettings {
        ClusterSettings {
            no_authenticator: self.no_authenticator.unwrap_or(old.no_authenticator),
            detailed_reasons: self.detailed_reasons.unwrap_or(old.detailed_reasons),
            max_staleness: self.max_staleness.unwrap_or(old.max_staleness),
            session_idle: self.session_idle.unwrap_or(old.session_idle),
            session_lifetime: self.session_lifetime.unwrap_or(old.session_lifetime),
            guess_limit: self.guess_limit.applied_to(old.guess_limit),
            exempt_networks: self.exempt_networks.as_ref().unwrap_or(&old.exempt_networks).clone(),
            ..old.clone()
        }
    }

    /// Leaves out an empty list of exempt networks while the cluster cannot have any. A program that sends back what it has read
    /// must not be refused.
    #[must_use]
    pub fn for_version(mut self, cluster_version: u32) -> Self {
        if cluster_version < 3 {
            self.exempt_networks.take_if(|networks| networks.is_empty());
        }
        self
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RewrittenRecord {
    #[serde(with = "serde_bytes")]
    pub key: Vec<u8>,
    pub(crate) old_hash: u64,
    #[serde(with = "serde_bytes")]
    pub(crate) new: Vec<u8>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateSettings {
    pub change: SettingsChange,
}

impl Definition for UpdateSettings {
    const SINCE: u32 = 1;
    const ROLE: Option<Role> = Some(Role::Admin);
    const SECRETS: Secrets<Self> = None;
    const IS_ALLOWED_ON_LOW_DISK: bool = true;

    fn summary(&self) -> Option<ChangeSummary> {
        Some(ChangeSummary::of_cluster("changed cluster settings", ""))
    }

    fn versioned_objects(&self) -> Vec<VersionedObject> {
        vec![VersionedObject::Settings]
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        let Self { change } = self;
        let mut settings: ClusterSettings = tx.get(&[key::SETTINGS])?.unwrap_or_default();
        tx.check_revision("settings", "cluster", settings.revision)?;
        settings = change.applied_to(&settings);
        for (field, value) in [
            ("max_staleness", settings.max_staleness),
            ("session_idle", settings.session_idle),
            ("session_lifetime", settings.session_lifetime),
        ] {
            if value.is_zero() {
                return Err(Refusal::invalid(field, "must be more than zero").into());
            }
        }
        settings.revision = tx.index;
        settings.updated_at = tx.at;
        tx.author().clone_into(&mut settings.updated_by);
        tx.put("updated_by", vec![key::SETTINGS], &settings)?;
        Ok(Reply::Done)
    }

    fn reply(&self, tx: &Transaction<'_>) -> Result<Option<Self::Reply>, StoreError> {
        tx.get(&[key::SETTINGS])
    }
}

/// Removes a node for good: its id is never accepted again.
///
/// Keeps the first incarnation if the node was already retired.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetireNode {
    pub id: u64,
    pub incarnation: u64,
}

impl Definition for RetireNode {
    const SINCE: u32 = 1;
    const ROLE: Option<Role> = Some(Role::Admin);
    const SECRETS: Secrets<Self> = None;
    const IS_ALLOWED_ON_LOW_DISK: bool = true;

    fn summary(&self) -> Option<ChangeSummary> {
        Some(ChangeSummary::of_cluster("removed node", &self.id.to_string()))
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        let Self { id, incarnation } = *self;
        let key = key::numbered(key::RETIRED_NODES, &[id]);
        if !tx.exists(&key) {
            tx.put("incarnation", key, &incarnation)?;
            if tx.has_tickets() {
                let removed_at = tx.at;
                tx.put("id", key::numbered(key::UNCONFIRMED_REMOVALS, &[id]), &removed_at)?;
            }
        }
        Ok(Reply::Done)
    }
}

/// Records that the node with this id knows of its removal, and so decides no more logins.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfirmRemoval(pub u64);

impl Definition for ConfirmRemoval {
    const SINCE: u32 = TICKETS_VERSION;
    const ROLE: Option<Role> = Some(Role::Admin);
    const SECRETS: Secrets<Self> = None;
    const IS_ALLOWED_ON_LOW_DISK: bool = true;

    fn summary(&self) -> Option<ChangeSummary> {
        None
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        tx.remove(key::numbered(key::UNCONFIRMED_REMOVALS, &[self.0]));
        Ok(Reply::Done)
    }
}

/// No node can join with the shared secret that has this SHA-256 hash.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevokeJoinSecret(pub [u8; 32]);

impl Definition for RevokeJoinSecret {
    const SINCE: u32 = 1;
    const ROLE: Option<Role> = Some(Role::Admin);
    const SECRETS: Secrets<Self> = None;
    const IS_ALLOWED_ON_LOW_DISK: bool = true;

    fn summary(&self) -> Option<ChangeSummary> {
        Some(ChangeSummary::of_cluster("revoked shared secret", ""))
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        tx.put("secret", key::revoked_join_secret(&self.0), &true)?;
        Ok(Reply::Done)
    }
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
        Some(ChangeSummary::of_cluster("rotated encryption keys", ""))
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

/// Raises the cluster version. A lower number changes nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetClusterVersion(pub u32);

impl Definition for SetClusterVersion {
    const SINCE: u32 = 1;
    const ROLE: Option<Role> = Some(Role::Admin);
    const SECRETS: Secrets<Self> = None;

    fn summary(&self) -> Option<ChangeSummary> {
        Some(ChangeSummary::of_cluster("finalised version", &self.0.to_string()))
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        let Self(version) = *self;
        if tx.get(&[key::CLUSTER_VERSION])? < Some(version) {
            // The version has format 1, so that every release can read it.
            tx.set(vec![key::CLUSTER_VERSION], Some(value::encode(&version)?));
            if version >= 2 && !tx.exists(&[key::LOGINS_SINCE]) {
                tx.set(vec![key::LOGINS_SINCE], Some(value::encode(&tx.at)?));
            }
            if version >= TICKETS_VERSION && !tx.has_tickets() {
                validity::record_upgrade(tx)?;
            }
        }
        Ok(Reply::Done)
    }
}

/// Records that this cluster was restored from the cluster with this id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordRestore(pub String);

impl Definition for RecordRestore {
    const SINCE: u32 = 1;
    const ROLE: Option<Role> = Some(Role::Admin);
    const SECRETS: Secrets<Self> = None;

    fn summary(&self) -> Option<ChangeSummary> {
        Some(ChangeSummary::of_cluster("restored cluster", &self.0))
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        super::AnnounceEndOfTickets.apply(tx)
    }
}

#[cfg(feature = "next-version")]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NextVersionProbe;

#[cfg(feature = "next-version")]
impl Definition for NextVersionProbe {
    const SINCE: u32 = 4;
    const ROLE: Option<Role> = Some(Role::Admin);
    const SECRETS: Secrets<Self> = None;

    fn summary(&self) -> Option<ChangeSummary> {
        Some(ChangeSummary::of_cluster("tested version", ""))
    }

    fn apply(&self, _: &mut Transaction<'_>) -> ApplyResult {
        Ok(Reply::Done)
    }
}
