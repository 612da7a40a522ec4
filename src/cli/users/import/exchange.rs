//! One attempt: sends the file to a node and receives the progress.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use portcullis_client::pb::v1::import_users_header::OnConflict;
use portcullis_client::pb::v1::import_users_request::Part;
use portcullis_client::pb::v1::{ImportUsersHeader, ImportUsersProgress, ImportUsersRequest};
use portcullis_client::{Client, ClientError};
use portcullis_server::admin::Twins;
use tokio::io::AsyncRead;
use tokio::sync::{SetOnce, mpsc};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

use super::sender::FileSender;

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
    // It would also ignore the meanings of columns, and generate no passwords.
    let has_columns = header.generate_passwords || header.generate_length > 0 || !header.columns.is_empty();
    let upload = SetOnce::new();
    let on_progress = |mut progress: ImportUsersProgress| {
        ensure!(
            !merges || progress.losses.is_some(),
            "this node is too old to merge users. Upgrade it."
        );
        ensure!(
            !has_columns || progress.takes_columns,
            "this node is too old for --column and --generate-passwords. Upgrade it."
        );
        let _ = upload.set(std::mem::take(&mut progress.upload));
        on_progress(progress)
    };
    let sending = async {
        let sender = FileSender {
            client,
            parts,
            upload: &upload,
        };
        sender.send_on_stream(Part::Header(header)).await;
        if merges || has_columns {
            upload.wait().await;
        }
        sender.send_file(file).await.context("cannot read the file")?;
        keep_open.take();
        Ok(())
    };
    tokio::try_join!(receive(client, twins, received, on_progress), sending)?;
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
