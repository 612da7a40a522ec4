//! Files of users over gRPC: import, export and templates.

use std::time::Duration;

use bytes::Bytes;
use portcullis_client::pb::v1 as pb;
use portcullis_client::pb::v1::import_users_header as header;
use portcullis_client::pb::v1::import_users_request::Part;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tokio_stream::{Stream, StreamExt as _};
use tonic::{Status, Streaming};

use super::convert::{MessageStream, named_database};
use super::guard::while_key_works;
use super::new_password::generated_length;
use super::users::UsersApi;
use crate::admin::{
    AdminError, Caller, ImportFormat, ImportOptions, IncomingFile, PasswordType, Twins, op, user_database,
};

/// A caller who sends nothing for so long is disconnected, because few imports can run at once.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(120);

/// Starts an import of the file that follows the header.
pub(super) async fn import(
    api: &UsersApi,
    caller: &Caller,
    mut upload: Streaming<pb::ImportUsersRequest>,
    twins: Twins,
) -> Result<MessageStream<pb::ImportUsersProgress>, Status> {
    let Some(Part::Header(header)) = upload.message().await?.and_then(|first| first.part) else {
        return Err(AdminError::invalid("header", "must be the first message").into());
    };
    let owner = named_database(&header.chain, &header.authenticator, &header.namespace);
    let call = api.context.call(op::ImportUsers, caller.clone(), owner)?.twins(twins)?;
    generated_length(header.generate_passwords, header.generate_length).map_err(AdminError::from)?;
    let has_seed = !header.password_seed.is_empty();
    let options = ImportOptions::from(header);
    if has_seed && options.password_seed.is_none() {
        return Err(AdminError::invalid("password_seed", "must have 32 bytes").into());
    }

    let permit = api.imports.reserve_import(&call)?;
    let (incoming, file) = api.imports.receive_file(&call);
    let progress = api.imports.import_users(&call, permit, options, file).await?;
    let mut name = incoming.upload.clone();
    let upload = while_key_works(&api.operators, caller, upload);
    tokio::spawn(async move {
        if let Err(why) = receive(upload, &incoming).await {
            incoming.fail(why).await;
        }
    });
    Ok(Box::pin(ReceiverStream::new(progress).map(move |progress| {
        let mut progress = progress?;
        if !progress.done {
            progress.upload = std::mem::take(&mut name);
        }
        Ok(progress)
    })))
}

/// Passes the chunks of the file on until it ends or the import stops.
async fn receive(
    mut upload: impl Stream<Item = Result<pb::ImportUsersRequest, Status>> + Unpin,
    file: &IncomingFile,
) -> Result<(), String> {
    let silent = |_| format!("no data for {UPLOAD_TIMEOUT:?}");
    loop {
        let message = timeout(UPLOAD_TIMEOUT, upload.try_next()).await.map_err(silent)?;
        let Some(message) = message.map_err(|status| status.message().to_owned())? else {
            return Ok(());
        };
        let goes_on = match message.part {
            Some(Part::Data(data)) => file.append(data).await,
            Some(Part::Piece(piece)) if piece.offset > file.received_bytes() => {
                return Err(format!("the bytes before {} are missing", piece.offset));
            }
            Some(Part::Piece(piece)) => file.add_at(piece.offset, piece.data).await,
            Some(Part::Header(_)) => return Err("there is a second header".to_owned()),
            None => file.append(Bytes::new()).await,
        };
        if !goes_on {
            return Ok(());
        }
    }
}

/// Starts an export.
pub(super) async fn export(
    api: &UsersApi,
    caller: &Caller,
    request: pb::ExportUsersRequest,
) -> Result<MessageStream<pb::ExportUsersResponse>, AdminError> {
    let owner = user_database(&request.chain, &request.authenticator).in_namespace(&request.namespace);
    let format = file_format(request.format());
    let call = api.context.call(op::ExportUsers, caller.clone(), owner)?;
    let chunks = api.imports.export_users(&call, request.prefix, format).await?;
    let chunks = ReceiverStream::new(chunks).map(|chunk| Ok(chunk?));
    Ok(Box::pin(while_key_works(&api.operators, caller, chunks)))
}

/// Creates an example file for an import.
pub(super) fn template(
    api: &UsersApi,
    caller: Caller,
    request: &pb::GetImportTemplateRequest,
) -> Result<pb::ImportTemplate, AdminError> {
    api.imports.get_import_template(
        &api.context.call(op::GetImportTemplate, caller, ())?,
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
