//! Sends the bytes of a file to a running import, also through a proxy that limits the size of a request.
//!
//! Such a limit applies to the whole stream of the import. So only the beginning of the file takes that stream, and each further
//! piece is a request of its own.

use std::io;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use portcullis_client::Client;
use portcullis_client::pb::v1::import_users_request::Part;
use portcullis_client::pb::v1::{AddToImportRequest, ImportUsersRequest};
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::sync::{SetOnce, mpsc};
use tokio::time::{Interval, interval, timeout};
use tonic::Code;

/// The size of a message on the stream.
const CHUNK_BYTES: usize = 64 << 10;
/// Half of the limit that nginx has by default.
const REQUEST_BYTES: usize = 512 << 10;
/// If the link is too slow for a piece in this time, the stream takes the rest of the file.
const PIECE_TIMEOUT: Duration = Duration::from_secs(20);
/// During an upgrade, a load balancer sends some pieces to nodes that do not know them yet.
const MAX_ATTEMPTS: u32 = 50;
/// Nodes and proxies end a stream that is silent.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(10);

pub(super) struct FileSender<'a> {
    pub(super) client: &'a Client,
    pub(super) parts: mpsc::Sender<ImportUsersRequest>,
    /// From the first progress message. It is empty if the node takes no pieces.
    pub(super) upload: &'a SetOnce<String>,
}

impl FileSender<'_> {
    /// Stops early if the node has ended the call. The receiver of the progress gets the reason.
    pub(super) async fn send_file(&self, file: &mut (dyn AsyncRead + Unpin)) -> io::Result<()> {
        let mut keep_alive = interval(KEEP_ALIVE_INTERVAL);
        let mut takes_pieces = true;
        let mut offset = 0;
        while !self.parts.is_closed() {
            let is_piece = takes_pieces && offset >= REQUEST_BYTES as u64 && !self.upload.wait().await.is_empty();
            let mut data = BytesMut::with_capacity(if is_piece { REQUEST_BYTES } else { CHUNK_BYTES });
            let length = file.read_buf(&mut data).await?;
            if length == 0 {
                break;
            }
            if is_piece {
                takes_pieces = self.send_piece(offset, data.freeze(), &mut keep_alive).await;
            } else {
                self.send_on_stream(Part::Data(data.freeze())).await;
            }
            offset += length as u64;
        }
        Ok(())
    }

    pub(super) async fn send_on_stream(&self, part: Part) {
        let _ = self.parts.send(ImportUsersRequest { part: Some(part) }).await;
    }

    /// Returns false if the piece had to take the stream, for example because it is too large for the node.
    async fn send_piece(&self, offset: u64, mut data: Bytes, keep_alive: &mut Interval) -> bool {
        let piece = |offset, data| AddToImportRequest {
            upload: self.upload.get().cloned().unwrap_or_default(),
            offset,
            data,
        };
        let keeping_alive = async {
            loop {
                keep_alive.tick().await;
                let _ = self.parts.try_send(ImportUsersRequest::default());
            }
        };
        let added = tokio::select! {
            biased;
            never = keeping_alive => never,
            added = self.add_when_ready(piece(offset, data.clone())) => added,
        };
        if added.is_ok() {
            return true;
        }

        // The node can have taken the piece although its call has failed, so these messages have their offsets too.
        let mut offset = offset;
        while !data.is_empty() {
            let chunk = data.split_to(data.len().min(CHUNK_BYTES));
            let length = chunk.len() as u64;
            self.send_on_stream(Part::Piece(piece(offset, chunk))).await;
            offset += length;
        }
        false
    }

    async fn add_when_ready(&self, piece: AddToImportRequest) -> anyhow::Result<()> {
        let without_data = AddToImportRequest {
            data: Bytes::new(),
            ..piece.clone()
        };
        while !self.add(piece.clone()).await? {
            // Slow hashes can keep the import busy for minutes.
            while !self.add(without_data.clone()).await? {}
        }
        Ok(())
    }

    async fn add(&self, piece: AddToImportRequest) -> anyhow::Result<bool> {
        let mut attempts = 1;
        loop {
            match timeout(PIECE_TIMEOUT, self.client.users().add_to_import(piece.clone())).await? {
                Err(error) if error.code() == Code::Unimplemented && attempts < MAX_ATTEMPTS => attempts += 1,
                response => return Ok(response?.get_ref().is_taken),
            }
        }
    }
}
