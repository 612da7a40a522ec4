//! One attempt: sends the file to a node and receives the progress.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use portcullis_client::pb::v1::import_users_header::OnConflict;
use portcullis_client::pb::v1::import_users_request::Part;
use portcullis_client::pb::v1::{ImportUsersHeader, ImportUsersProgress, ImportUsersRequest};
use portcullis_client::{Client, ClientError};
use portcullis_server::admin::Twins;
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::sync::{Notify, mpsc};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

const CHUNK_BYTES: usize = 64 * 1024;
/// Chunks read ahead of the network.
const CHUNKS_AHEAD: usize = 4;
/// Nodes report the progress every second.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(15);

/// Whether another attempt may succeed.
pub(super) fn is_temporary(error: &anyhow::Error) -> bool {
    if let Some(error) = error.downcast_ref::<ClientError>() {
        return matches!(error, ClientError::Unreachable { .. });
    }
    error.downcast_ref::<Status>().is_some_and(|status| {
        // Errors from a node have a reason, errors from the connection do not.
        let is_from_node = status.get_error_details().error_info().is_some();
        match status.code() {
            Code::Unavailable => true,
            Code::DeadlineExceeded => is_from_node,
            Code::Unknown | Code::Internal | Code::Cancelled => !is_from_node,
            _ => false,
        }
    })
}

/// Sends the file and passes the progress on until the import is done.
pub(super) async fn exchange(
    client: &Client,
    twins: Twins,
    header: ImportUsersHeader,
    file: &mut (dyn AsyncRead + Unpin),
    mut on_progress: impl FnMut(ImportUsersProgress) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let (parts, received) = mpsc::channel(CHUNKS_AHEAD);
    // If the file cannot be read to its end, the call must be cancelled before the stream ends. Otherwise the node would take
    // the file for a shorter one.
    let mut keep_open = Some(parts.clone());
    // An older node takes a merge for a replacement. So a node gets the file only after it has shown that it can merge.
    let merges = header.on_conflict() == OnConflict::Merge;
    let may_send = Notify::new();
    // It would also ignore the meanings of columns, and generate no passwords.
    let has_columns = header.generate_passwords || header.generate_length > 0 || !header.columns.is_empty();
    if !merges && !has_columns {
        may_send.notify_one();
    }
    let on_progress = |progress: ImportUsersProgress| {
        ensure!(
            !merges || progress.losses.is_some(),
            "this node is too old to merge users. Upgrade it."
        );
        ensure!(
            !has_columns || progress.takes_columns,
            "this node is too old for --column and --generate-passwords. Upgrade it."
        );
        may_send.notify_one();
        on_progress(progress)
    };
    let sending = async {
        send(header, may_send.notified(), file, parts).await?;
        keep_open.take();
        Ok(())
    };
    tokio::try_join!(receive(client, twins, received, on_progress), sending)?;
    Ok(())
}

/// Sends the header, and after `may_send` the file. It stops early if the node has ended the call; `receive` gets the reason.
async fn send(
    header: ImportUsersHeader,
    may_send: impl Future<Output = ()>,
    file: &mut (dyn AsyncRead + Unpin),
    parts: mpsc::Sender<ImportUsersRequest>,
) -> anyhow::Result<()> {
    let request = |part| ImportUsersRequest { part: Some(part) };
    if parts.send(request(Part::Header(header))).await.is_err() {
        return Ok(());
    }
    may_send.await;
    loop {
        let mut chunk = bytes::BytesMut::with_capacity(CHUNK_BYTES);
        if file.read_buf(&mut chunk).await.context("cannot read the file")? == 0 {
            break;
        }
        if parts.send(request(Part::Data(chunk.freeze()))).await.is_err() {
            break;
        }
    }
    Ok(())
}

async fn receive(
    client: &Client,
    twins: Twins,
    parts: mpsc::Receiver<ImportUsersRequest>,
    mut on_progress: impl FnMut(ImportUsersProgress) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let silent = |_| Status::unavailable(format!("the node has not responded for {PROGRESS_TIMEOUT:?}"));
    let mut users = client.users();
    let parts = ReceiverStream::new(parts);
    let call = timeout(PROGRESS_TIMEOUT, async {
        match twins {
            Twins::Untouched => users.import(parts).await,
            Twins::Included => users.import_with_twins(parts).await,
        }
    });
    let mut messages = call.await.map_err(silent)??.into_inner();
    while let Some(progress) = timeout(PROGRESS_TIMEOUT, messages.message()).await.map_err(silent)?? {
        let is_done = progress.done;
        on_progress(progress)?;
        if is_done {
            return Ok(());
        }
    }
    Err(Status::unavailable("the node has ended the import early").into())
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use tonic_types::ErrorDetails;

    use super::*;

    #[tokio::test]
    async fn the_header_is_sent_first_and_the_file_follows_in_order() {
        let text = "user_id,password\n".repeat(20_000);
        let (parts, mut received) = mpsc::channel(CHUNKS_AHEAD);
        let mut file = text.as_bytes();
        let sending = send(ImportUsersHeader::default(), async {}, &mut file, parts);
        let receiving = async {
            let first = received.recv().await.and_then(|request| request.part);
            assert!(matches!(first, Some(Part::Header(_))));
            let mut all = Vec::new();
            while let Some(Part::Data(data)) = received.recv().await.and_then(|request| request.part) {
                all.extend_from_slice(&data);
            }
            all
        };
        let (sent, all) = tokio::join!(sending, receiving);
        sent.unwrap();
        assert_eq!(all, text.as_bytes());
    }

    #[tokio::test]
    async fn a_file_that_cannot_be_read_to_its_end_is_an_error() {
        let (parts, _received) = mpsc::channel(CHUNKS_AHEAD);
        // A folder can be opened and not read.
        let mut folder = tokio::fs::File::open("/").await.unwrap();
        let sent = send(ImportUsersHeader::default(), async {}, &mut folder, parts).await;
        assert!(format!("{:#}", sent.unwrap_err()).starts_with("cannot read the file: "));
    }

    #[test]
    fn a_lost_connection_is_temporary_and_a_refusal_permanent() {
        let from_node = |code| {
            let mut details = ErrorDetails::new();
            details.set_error_info("INTERNAL", "portcullis", HashMap::new());
            Status::with_error_details(code, "", details)
        };
        for status in [
            Status::unknown("transport error"),
            Status::unavailable(""),
            from_node(Code::Unavailable),
            from_node(Code::DeadlineExceeded),
        ] {
            assert!(is_temporary(&status.into()));
        }
        for status in [
            from_node(Code::Internal),
            Status::invalid_argument(""),
            Status::permission_denied(""),
            Status::deadline_exceeded(""),
        ] {
            assert!(!is_temporary(&status.into()));
        }
    }
}
