//! Receives the file of a snapshot, and keeps its start after a break, so that the next transfer goes on from there.

use std::fs::File;
use std::io;
use std::io::{Read as _, Write as _};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use portcullis_store::PacedFile;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use tokio::sync::mpsc;

/// The progress of a transfer is shown for this time after its last chunk.
const SHOWN_FOR: Duration = Duration::from_secs(60);

/// What a node has of a snapshot. Nodes send it to each other: variants are only added at the end.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum PartialSnapshot {
    None,
    InTransfer,
    Kept(FileStart),
}

/// The first bytes of a file. The snapshots of two nodes can differ at one revision, so only the content identifies a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct FileStart {
    pub(super) bytes: u64,
    sha256: [u8; 32],
}

impl FileStart {
    /// Reads at most `limit` bytes. Blocking.
    pub(super) fn read(path: &Path, limit: u64) -> io::Result<Self> {
        let mut file = File::open(path)?.take(limit);
        let mut buffer = vec![0; 64 << 10];
        let mut hash = Sha256::new();
        loop {
            let count = file.read(&mut buffer)?;
            if count == 0 {
                return Ok(Self {
                    bytes: limit - file.limit(),
                    sha256: hash.finalize().into(),
                });
            }
            hash.update(buffer.split_at(count).0);
        }
    }
}

/// How much of a snapshot a node has received, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SnapshotProgress {
    pub received: u64,
    pub total: u64,
}

pub(super) enum TransferError {
    /// The file is kept.
    Interrupted(String),
    TooLong,
    Disk(io::Error),
}

/// The progress of the last transfer, with the time of its last chunk.
#[derive(Clone, Default)]
pub(super) struct Transfer {
    last: Arc<Mutex<Option<(SnapshotProgress, Instant)>>>,
}

impl Transfer {
    pub(super) fn progress(&self) -> Option<SnapshotProgress> {
        let (progress, at) = (*self.last.lock())?;
        (at.elapsed() < SHOWN_FOR).then_some(progress)
    }

    pub(super) fn end(&self) {
        *self.last.lock() = None;
    }

    /// Keeps the received bytes of the file, and appends the chunks until it is complete. Blocking.
    pub(super) fn receive(
        &self,
        path: &Path,
        mut progress: SnapshotProgress,
        mut chunks: mpsc::Receiver<Result<Bytes, String>>,
    ) -> Result<(), TransferError> {
        let file = File::options()
            .create(true)
            .append(true)
            .open(path)
            .map_err(TransferError::Disk)?;
        if file.metadata().map_err(TransferError::Disk)?.len() < progress.received {
            return Err(TransferError::Interrupted("its start is missing".to_owned()));
        }
        file.set_len(progress.received).map_err(TransferError::Disk)?;

        let mut output = PacedFile::new(file);
        while let Some(chunk) = chunks.blocking_recv() {
            let chunk = chunk.map_err(TransferError::Interrupted)?;
            progress.received += chunk.len() as u64;
            if progress.received > progress.total {
                return Err(TransferError::TooLong);
            }
            output.write_all(&chunk).map_err(TransferError::Disk)?;
            *self.last.lock() = Some((progress, Instant::now()));
        }
        let SnapshotProgress { received, total } = progress;
        if received != total {
            return Err(TransferError::Interrupted(format!(
                "{received} of {total} bytes were received"
            )));
        }
        output.into_inner().sync_all().map_err(TransferError::Disk)
    }
}
