//! Changes what belongs to the whole cluster: its settings, its shared keys and the list of removed nodes.

use super::ApplyResult;
use crate::auth::{ClusterKey, ClusterSettings, SealingKey, SharedKeys};
use crate::store::cipher::WrappedKeys;
use crate::store::command::{Refusal, Reply, RewrittenRecord, SettingsChange};
use crate::store::transaction::Transaction;
use crate::store::{key, value};

/// The newest key encrypts. The older ones decrypt exchanges that began before a rotation.
const SEALING_KEYS: usize = 3;

pub(super) fn update_settings(tx: &mut Transaction<'_>, change: &SettingsChange) -> ApplyResult {
    let mut settings: ClusterSettings = tx.get(&[key::SETTINGS])?.unwrap_or_default();
    tx.check_revision("settings", "cluster", settings.revision)?;
    for (field, value, new) in [
        ("max_staleness", &mut settings.max_staleness, change.max_staleness),
        ("session_idle", &mut settings.session_idle, change.session_idle),
        (
            "session_lifetime",
            &mut settings.session_lifetime,
            change.session_lifetime,
        ),
    ] {
        *value = new.unwrap_or(*value);
        if value.is_zero() {
            return Err(Refusal::invalid(field, "must be more than zero").into());
        }
    }
    settings.no_authenticator = change.no_authenticator.unwrap_or(settings.no_authenticator);
    settings.detailed_reasons = change.detailed_reasons.unwrap_or(settings.detailed_reasons);
    settings.revision = tx.index;
    settings.updated_at = tx.at;
    settings.updated_by.clone_from(&tx.options.by);
    tx.put("updated_by", vec![key::SETTINGS], &settings)?;
    Ok(Reply::Done)
}

/// Keeps the first incarnation if the node was already retired.
pub(super) fn retire_node(tx: &mut Transaction<'_>, id: u64, incarnation: u64) -> ApplyResult {
    let key = key::numbered(key::RETIRED_NODES, &[id]);
    if !tx.exists(&key) {
        tx.put("incarnation", key, &incarnation)?;
    }
    Ok(Reply::Done)
}

pub(super) fn revoke_join_secret(tx: &mut Transaction<'_>, hash: &[u8; 32]) -> ApplyResult {
    tx.put("secret", key::revoked_join_secret(hash), &true)?;
    Ok(Reply::Done)
}

pub(super) fn rotate_keys(
    tx: &mut Transaction<'_>,
    newest: u32,
    sealing: &ClusterKey,
    decoy: &ClusterKey,
    cache: &ClusterKey,
) -> ApplyResult {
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

pub(super) fn set_key_ring(tx: &mut Transaction<'_>, keys: &WrappedKeys) -> ApplyResult {
    let stored = tx
        .get::<WrappedKeys>(&[key::KEY_RING])?
        .map_or(0, |stored| stored.version);
    if keys.version.checked_sub(1) != Some(stored) {
        return Err(Refusal::invalid("keys", "have changed in the meantime: try again").into());
    }
    tx.put("keys", vec![key::KEY_RING], keys)?;
    Ok(Reply::Done)
}

pub(super) fn rewrite(tx: &mut Transaction<'_>, records: &[RewrittenRecord]) -> Reply {
    for RewrittenRecord { key, old_hash, new } in records {
        if tx.read(key, |old| old.is_some_and(|old| value::hash(key, old) == *old_hash)) {
            tx.set(key.clone(), Some(new.clone()));
        }
    }
    Reply::Done
}

pub(super) fn raise_version(tx: &mut Transaction<'_>, version: u32) -> ApplyResult {
    if tx.get(&[key::CLUSTER_VERSION])? < Some(version) {
        tx.put("version", vec![key::CLUSTER_VERSION], &version)?;
    }
    Ok(Reply::Done)
}
