//! The file of an import that a caller of the API is sending: on the stream of the import, or in pieces through any node.

use std::io;
use std::io::Read;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use portcullis_client::pb::v1::{AddToImportRequest, AddToImportResponse};
use portcullis_cluster::request::{AddToImport, PieceResult};
use portcullis_model::auth::Secret;
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;

use super::jobs::ImportJobs;
use super::options::ImportFile;
use super::service::ImportService;
use crate::admin::access::{Call, op};
use crate::admin::error::{AdminError, UnavailableReason};

/// Chunks of the file that are received ahead of the import.
const CHUNKS_AHEAD: usize = 4;
/// A piece waits this long for its turn. A longer call would look to the client like a node that hangs.
const PIECE_WAIT: Duration = Duration::from_secs(1);
const FORWARD_TIMEOUT: Duration = Duration::from_secs(10);

/// The import reads to the end of the file when this is dropped.
pub struct IncomingFile {
    /// The ID of this node, a dash and a random ID.
    pub upload: String,
    /// The ID of the API key.
    by: String,
    chunks: mpsc::Sender<io::Result<Bytes>>,
    received_bytes: watch::Sender<u64>,
}

impl IncomingFile {
    /// Waits for the bytes before `offset` and for room, and adds what is new in `data`. Returns false if the import has ended.
    pub async fn add_at(&self, offset: u64, mut data: Bytes) -> bool {
        let mut received = self.received_bytes.subscribe();
        let _ = received.wait_for(|received| *received >= offset).await;
        let Ok(room) = self.chunks.reserve().await else {
            return false;
        };
        self.received_bytes.send_modify(|received| {
            let known = usize::try_from(*received - offset).unwrap_or(usize::MAX);
            data.advance(known.min(data.len()));
            *received += data.len() as u64;
            if !data.is_empty() {
                room.send(Ok(data));
            }
        });
        true
    }

    /// Adds the next bytes of the file. Returns false if the import has ended.
    pub async fn append(&self, data: Bytes) -> bool {
        self.add_at(self.received_bytes(), data).await
    }

    pub fn received_bytes(&self) -> u64 {
        *self.received_bytes.borrow()
    }

    /// Ends the file with an error, so that the import does not take it for a shorter one.
    pub async fn fail(&self, why: String) {
        let _ = self.chunks.send(Err(io::Error::other(why))).await;
    }
}

impl ImportJobs {
    pub async fn add_piece(&self, piece: &AddToImport) -> PieceResult {
        let is_meant = |file: &Arc<IncomingFile>| file.upload == piece.upload && file.by == piece.by;
        let found = self.incoming.lock().iter().filter_map(Weak::upgrade).find(is_meant);
        let Some(file) = found else {
            return PieceResult::NoSuchImport;
        };
        let data = Bytes::copy_from_slice(piece.data.expose());
        match timeout(PIECE_WAIT, file.add_at(piece.offset, data)).await {
            Ok(true) => PieceResult::Taken,
            Ok(false) => PieceResult::NoSuchImport,
            Err(_elapsed) => PieceResult::TooEarly,
        }
    }
}

impl ImportService {
    /// Returns the two ends of a new file: the one that takes its bytes, and the one that the import reads.
    pub fn receive_file(&self, call: &Call<op::ImportUsers>) -> (Arc<IncomingFile>, ImportFile) {
        let (sender, chunks) = mpsc::channel(CHUNKS_AHEAD);
        let file = Arc::new(IncomingFile {
            upload: format!("{}-{}", self.context.cluster.node_id(), uuid::Uuid::new_v4()),
            by: call.options.by.name().to_owned(),
            chunks: sender,
            received_bytes: watch::Sender::new(0),
        });
        let mut incoming = self.jobs.incoming.lock();
        incoming.retain(|other| other.strong_count() > 0);
        incoming.push(Arc::downgrade(&file));
        let chunk = Bytes::new();
        (file, Box::new(ChunkReader { chunks, chunk }))
    }

    /// Passes a piece of a file to the node that imports it.
    pub async fn add_to_import(
        &self,
        call: &Call<op::AddToImport>,
        piece: AddToImportRequest,
    ) -> Result<AddToImportResponse, AdminError> {
        let not_found = || AdminError::not_found("upload", &piece.upload);
        let node = piece.upload.split_once('-').and_then(|(node, _)| node.parse().ok());
        let node = node.ok_or_else(not_found)?;
        let request = AddToImport {
            upload: piece.upload.clone(),
            by: call.options.by.name().to_owned(),
            offset: piece.offset,
            data: Secret::new(piece.data.clone()),
        };
        let mut answers = self.context.ask_nodes(Some(node), request, FORWARD_TIMEOUT).await;
        match answers.pop().ok_or_else(not_found)?.result {
            Ok(PieceResult::Taken) => Ok(AddToImportResponse { is_taken: true }),
            Ok(PieceResult::TooEarly) => Ok(AddToImportResponse { is_taken: false }),
            Ok(PieceResult::NoSuchImport) => Err(not_found()),
            Err(why) => {
                let why = format!("node {node}, which runs this import, has not taken the piece: {why}");
                Err(AdminError::unavailable(UnavailableReason::NotReady, why))
            }
        }
    }
}

/// The chunks as a blocking reader.
struct ChunkReader {
    chunks: mpsc::Receiver<io::Result<Bytes>>,
    chunk: Bytes,
}

impl Read for ChunkReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.chunk.is_empty() {
            match self.chunks.blocking_recv() {
                Some(chunk) => self.chunk = chunk?,
                None => return Ok(0),
            }
        }
        (&mut self.chunk).reader().read(buffer)
    }
}
