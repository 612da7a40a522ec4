//! Reads what a backup or a data folder holds for a restore. The state and the snapshots of a folder stay as they are.

use std::fs;
use std::path::Path;

use portcullis_cluster::raft;
use portcullis_store::disk::write_private;
use portcullis_store::journal::{Journal, JournalError};
use portcullis_store::{JournalFacts, Store};
use zeroize::Zeroizing;

use super::Result;
use crate::config::Settings;
use crate::node::format;
use crate::node::format::FolderFormat;
use crate::node::storage::id_of_journal;

/// The journal of a data folder. While it is open, its node cannot start.
#[derive(Clone)]
pub(super) enum FolderJournal {
    Current(Journal),
    /// A journal of format 0 is read from a copy in memory.
    FormatZero(Journal),
    Missing,
    Damaged(String),
}

impl FolderJournal {
    /// Fails if the node runs, or if this release cannot read the folder.
    pub(super) fn open(settings: &Settings, data: &Path) -> Result<Self> {
        let format = format::recognise(data)?;
        let folder = data.join("journal");
        let opened = match format {
            FolderFormat::Zero => Journal::open_copy(&folder).map(Self::FormatZero),
            FolderFormat::Current if !Journal::exists(&folder) => Ok(Self::Missing),
            FolderFormat::Current => id_of_journal(data)
                .and_then(|id| Journal::open(&folder, id, &settings.journal))
                .map(Self::Current),
        };
        match opened {
            Err(JournalError::Damaged(why)) if format == FolderFormat::Current => Ok(Self::Damaged(why)),
            Err(error @ JournalError::Locked(_)) => Err(format!("{error}; the node must be stopped").into()),
            opened => Ok(opened?),
        }
    }

    /// Whether the node is or was a member of a cluster, as far as its journal shows.
    pub(super) fn has_log(&self) -> bool {
        matches!(self, Self::Current(journal) | Self::FormatZero(journal) if journal.has_log())
    }

    /// What operators must know before they restore a state without its log.
    pub(super) fn warning(&self) -> Option<String> {
        let cause = match self {
            Self::Damaged(why) => format!("is damaged ({why})"),
            _ if self.has_log() => return None,
            _ => "is missing or empty".to_owned(),
        };
        Some(format!(
            "the journal {cause}. If the node has crashed, its last changes can be missing."
        ))
    }
}

/// A copy of the state that is restored.
pub(super) struct CopiedState {
    pub(super) store: Store,
    /// The id of the cluster from which the state comes.
    pub(super) old_cluster: String,
}

/// Loads a backup file into the folder `copy`.
pub(super) fn copy_backup(settings: &Settings, file: &Path, copy: &Path) -> Result<CopiedState> {
    let (store, _) = Store::open(copy, 1, Some(file), &settings.store)?;
    let old_cluster = Store::verify_snapshot(file)?.cluster_id;
    Ok(CopiedState { store, old_cluster })
}

/// Copies the state and the root key of a node, and applies the rest of its log to the copy.
pub(super) fn copy_node(
    settings: &Settings,
    source: &Path,
    journal: &FolderJournal,
    copy: &Path,
) -> Result<CopiedState> {
    let journal = match journal {
        FolderJournal::Current(journal) if journal.has_log() => Some(journal),
        _ => None,
    };
    let facts = JournalFacts {
        incarnation: journal.map(|journal| journal.identity().incarnation),
        first_index: journal.map_or(0, Journal::first_index),
    };
    let snapshot = raft::Handle::newest_snapshot(&source.join("snapshots"));
    let store = Store::open_copy(&source.join("state"), copy, facts, snapshot.as_deref(), &settings.store)?;
    let cluster_id = if let Some(journal) = journal {
        raft::restore::apply_log(journal, &store)?;
        journal.identity().cluster_id
    } else if let Some(snapshot) = snapshot {
        Some(Store::verify_snapshot(&snapshot)?.cluster_id)
    } else {
        None
    };
    if let Ok(keys) = fs::read(source.join("root.key")).map(Zeroizing::new) {
        write_private(&settings.node.data_dir.join("root.key"), &keys)?;
    }
    let old_cluster = cluster_id.unwrap_or_else(|| "unknown".to_owned());
    Ok(CopiedState { store, old_cluster })
}
