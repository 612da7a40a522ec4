//! Files of users over gRPC: import, export and templates.

use std::io;
use std::io::Read;
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use portcullis_client::pb::v1 as pb;
use portcullis_client::pb::v1::import_users_header as header;
use portcullis_client::pb::v1::import_users_request::Part;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tokio_stream::{Stream, StreamExt as _};
use tonic::{Status, Streaming};

use super::convert::{MessageStream, named_database};
use super::guard::while_key_works;
use super::new_password::generated_length;
use crate::admin::{Admin, AdminError, Caller, ImportFormat, ImportOptions, PasswordType, Twins, op, user_database};

/// Chunks of an uploaded file that are received ahead of the import.
const CHUNKS_AHEAD: usize = 4;
/// A caller who sends nothing for so long is disconnected, because few imports can run at once.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(120);

/// Starts an import of the file that follows the header.
pub(super) async fn import(
    admin: &Admin,
    caller: &Caller,
    mut upload: Streaming<pb::ImportUsersRequest>,
    twins: Twins,
) -> Result<MessageStream<pb::ImportUsersProgress>, Status> {
    let Some(Part::Header(header)) = upload.message().await?.and_then(|first| first.part) else {
        return Err(AdminError::invalid("header", "must be the first message").into());
    };
    let owner = named_database(&header.chain, &header.authenticator, &header.namespace);
    let call = admin.call(op::ImportUsers, caller.clone(), owner)?.twins(twins)?;
    generated_length(header.generate_passwords, header.generate_length).map_err(AdminError::from)?;
    let has_seed = !header.password_seed.is_empty();
    let options = ImportOptions::from(header);
    if has_seed && options.password_seed.is_none() {
        return Err(AdminError::invalid("password_seed", "must have 32 bytes").into());
    }

    let permit = admin.reserve_import(&call)?;
    let (sender, chunks) = mpsc::channel(CHUNKS_AHEAD);
    let chunk = Bytes::new();
    let file = Box::new(UploadReader { chunks, chunk });
    let progress = admin.import_users(&call, permit, options, file).await?;
    tokio::spawn(receive(while_key_works(admin, caller, upload), sender));
    Ok(Box::pin(ReceiverStream::new(progress).map(|progress| Ok(progress?))))
}

/// Passes the chunks of the file on until it ends or the import stops.
async fn receive(
    mut upload: impl Stream<Item = Result<pb::ImportUsersRequest, Status>> + Unpin,
    chunks: mpsc::Sender<io::Result<Bytes>>,
) {
    loop {
        let chunk = match timeout(UPLOAD_TIMEOUT, upload.try_next()).await {
            Ok(Ok(None)) => return,
            Ok(Ok(Some(message))) => match message.part {
                Some(Part::Data(data)) => Ok(data),
                Some(Part::Header(_)) => Err(io::Error::other("there is a second header")),
                None => Ok(Bytes::new()),
            },
            Ok(Err(status)) => Err(io::Error::other(status.message().to_owned())),
            Err(_) => Err(io::Error::other(format!("no data for {UPLOAD_TIMEOUT:?}"))),
        };
        let has_failed = chunk.is_err();
        if chunks.send(chunk).await.is_err() || has_failed {
            return;
        }
    }
}

/// The chunks as a blocking reader.
struct UploadReader {
    chunks: mpsc::Receiver<io::Result<Bytes>>,
    chunk: Bytes,
}

impl Read for UploadReader {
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

/// Starts an export.
pub(super) async fn export(
    admin: &Admin,
    caller: &Caller,
    request: pb::ExportUsersRequest,
) -> Result<MessageStream<pb::ExportUsersResponse>, AdminError> {
    let owner = user_database(&request.chain, &request.authenticator).in_namespace(&request.namespace);
    let format = file_format(request.format());
    let call = admin.call(op::ExportUsers, caller.clone(), owner)?;
    let chunks = admin.export_users(&call, request.prefix, format).await?;
    let chunks = ReceiverStream::new(chunks).map(|chunk| Ok(chunk?));
    Ok(Box::pin(while_key_works(admin, caller, chunks)))
}

/// Creates an example file for an import.
pub(super) fn template(
    admin: &Admin,
    caller: Caller,
    request: &pb::GetImportTemplateRequest,
) -> Result<pb::ImportTemplate, AdminError> {
    admin.get_import_template(
        &admin.call(op::GetImportTemplate, caller, ())?,
        file_format(request.format()),
        password_type(request.password_type()),
    )
}

fn password_type(sent: header::PasswordType) -> PasswordType {
    match sent {
        header::PasswordType::Plain => PasswordType::Plain,
        header::PasswordType::Hash | header::PasswordType::Unspecified => PasswordType::Hash,
    }
}

fn file_format(sent: pb::UserFileFormat) -> ImportFormat {
    match sent {
        pb::UserFileFormat::Csv | pb::UserFileFormat::Unspecified => ImportFormat::Csv,
        pb::UserFileFormat::Json => ImportFormat::Json,
        pb::UserFileFormat::Ndjson => ImportFormat::Ndjson,
    }
}
