//! Keeps the file of a check in memory, so that the operator can import it without uploading it again.

use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;
use std::time::Duration;

use portcullis_cluster::ImportRepetition;
use tokio::sync::{mpsc, oneshot};
use zeroize::Zeroizing;

/// The files that a node keeps have at most this size together.
pub(super) const MAX_KEPT_BYTES: u64 = 64 << 20;
pub(super) const KEPT_FOR: Duration = Duration::from_secs(15 * 60);

/// A request to import a kept file, and where its result goes.
pub(super) struct RepeatRequest {
    pub(super) repetition: ImportRepetition,
    pub(super) reply: oneshot::Sender<Result<(), String>>,
}

/// The content of a file. It can have plain passwords, so it is wiped when the last import has read it.
#[derive(Clone)]
pub(super) struct KeptFile(Arc<Zeroizing<Vec<u8>>>);

impl KeptFile {
    /// `None` if the file is too large. Blocking.
    pub(super) fn load(file: &File) -> io::Result<Option<Self>> {
        let length = file.metadata()?.len();
        if length > MAX_KEPT_BYTES {
            return Ok(None);
        }
        let mut bytes = Zeroizing::new(vec![0; length as usize]);
        file.read_exact_at(&mut bytes, 0)?;
        Ok(Some(Self(Arc::new(bytes))))
    }
}

impl AsRef<[u8]> for KeptFile {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

/// The imports that wait with their file, the oldest first. Each ends when its entry is removed.
#[derive(Default)]
pub(super) struct WaitingImports {
    imports: VecDeque<WaitingImport>,
}

pub(super) struct WaitingImport {
    id: String,
    /// Only this session may repeat the import.
    pub(super) session: String,
    bytes: u64,
    pub(super) requests: mpsc::Sender<RepeatRequest>,
}

impl WaitingImports {
    /// Replaces the earlier file of the session, and the oldest ones if there is no room.
    pub(super) fn add(&mut self, id: &str, session: &str, bytes: u64) -> mpsc::Receiver<RepeatRequest> {
        self.imports
            .retain(|other| other.session != session && !other.requests.is_closed());
        while !self.imports.is_empty() && self.kept_bytes() + bytes > MAX_KEPT_BYTES {
            self.imports.pop_front();
        }
        let (requests, received) = mpsc::channel(1);
        self.imports.push_back(WaitingImport {
            id: id.to_owned(),
            session: session.to_owned(),
            bytes,
            requests,
        });
        received
    }

    pub(super) fn remove(&mut self, id: &str) {
        self.imports.retain(|waiting| waiting.id != id);
    }

    pub(super) fn get(&self, id: &str) -> Option<&WaitingImport> {
        self.imports
            .iter()
            .find(|waiting| waiting.id == id && !waiting.requests.is_closed())
    }

    fn kept_bytes(&self) -> u64 {
        self.imports.iter().map(|waiting| waiting.bytes).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::{MAX_KEPT_BYTES, WaitingImports};

    #[test]
    fn a_session_has_one_file_and_all_files_share_a_limit() {
        let mut waiting = WaitingImports::default();
        let half = MAX_KEPT_BYTES / 2;
        let first = waiting.add("1", "ann", 10);
        let second = waiting.add("2", "ann", half);
        let third = waiting.add("3", "bob", half);
        assert_eq!(
            [&first, &second, &third].map(|one| one.is_closed()),
            [true, false, false]
        );
        let _fourth = waiting.add("4", "cid", 1);
        assert!(second.is_closed() && waiting.get("2").is_none());
        assert_eq!(waiting.get("3").unwrap().session, "bob");
        drop(third);
        assert!(waiting.get("3").is_none());
    }
}
