//! Reads a data folder of format 0 for a restore, and gives its data the keys that it never had.

use std::path::Path;

use portcullis_model::auth::{Clock as _, ClusterKey, SystemClock};
use portcullis_store::journal::Journal;
use portcullis_store::legacy::format_0::{PlainState, SNAPSHOT_VERSION};
use portcullis_store::{ClusterKeys, Store};

use super::source::CopiedState;
use super::{Result, create_private_folder, load_given_key, load_root_key, store_root_key};
use crate::config::Settings;
use crate::node::format;

const READ_BYTES: usize = 1 << 20;

/// Builds the state in `copy`.
pub(super) async fn copy_node(
    settings: &Settings,
    source: &Path,
    journal: &Journal,
    copy: &Path,
    key_source: Option<&str>,
) -> Result<CopiedState> {
    let snapshots = format::snapshots(source)?.into_iter();
    let snapshots = snapshots
        .filter(|file| file.version == SNAPSHOT_VERSION)
        .map(|file| file.path);
    create_private_folder(copy)?;
    let plain = PlainState::open(&snapshots.collect::<Vec<_>>(), copy, &settings.store)?;
    if plain.store.applied().index < journal.first_index() {
        return Err("no intact snapshot reaches the start of the journal: use the folder of another node".into());
    }
    while let entries = journal.read(plain.store.applied().index..u64::MAX, READ_BYTES)?
        && !entries.is_empty()
    {
        plain.apply(&entries)?;
    }
    let root = root_key(settings, &plain.store, key_source).await?;
    let keys = ClusterKeys {
        permanent: random_key()?,
        logins: random_key()?,
        data: vec![(1, random_key()?)],
    };
    let store = plain.encrypt(&root, &keys, SystemClock.now())?;
    let old_cluster = journal.identity().cluster_id.unwrap_or_default();
    Ok(CopiedState { store, old_cluster })
}

/// The key that `secrets.root_key` names, or a new one for `auto`.
async fn root_key(settings: &Settings, store: &Store, key_source: Option<&str>) -> Result<ClusterKey> {
    let data = &settings.node.data_dir;
    let mut configured = load_root_key(&settings.secrets, data, store).await;
    // The configured source can fail here and work in the service, as a systemd credential does.
    if configured.is_err()
        && let Some(source) = key_source
    {
        configured = load_given_key(source, data, store).await;
    }
    if let Some(key) = configured? {
        return Ok(key);
    }
    let key = random_key()?;
    store_root_key(data, &key)?;
    Ok(key)
}

fn random_key() -> Result<ClusterKey> {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes).map_err(|error| format!("cannot get random bytes: {error}"))?;
    Ok(ClusterKey::new(bytes))
}
