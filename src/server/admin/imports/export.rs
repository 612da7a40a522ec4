//! Exports the users of an authenticator to a file. Reads them page by page, so memory does not grow with their number.

use std::time::Duration;

use bytes::Bytes;
use portcullis_client::pb::v1::ExportUsersResponse;
use portcullis_foreign::user_files::ImportFormat;
use portcullis_model::auth::{UserName, UserOwner};
use portcullis_store::{Store, UserQuery};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::sync::mpsc::error::SendTimeoutError;
use tokio::task::spawn_blocking;

use super::file::UserFile;
use super::options::PasswordType;
use super::service::ImportService;
use crate::admin::access::{Call, op};
use crate::admin::context::auditing::audit_object;
use crate::admin::context::handle::ReadFor;
use crate::admin::error::{AdminError, UnavailableReason};

/// Exports that may run at once on a node.
pub(crate) const MAX_EXPORTS: usize = 2;
const PAGE_USERS: usize = 512;
const MAX_CHUNK_BYTES: usize = 256 << 10;
/// Chunks that wait for the caller.
const CHUNKS_AHEAD: usize = 2;
/// An export ends if the caller does not read for so long, because others want to export too.
const READ_TIMEOUT: Duration = Duration::from_secs(60);

/// The next chunk of the file, and how many users it has up to there.
type ExportResult = Result<ExportUsersResponse, AdminError>;

impl ImportService {
    /// Exports the users whose names begin with `prefix`, by namespace and name. Users that exist during the whole export are in
    /// the file once; users that are created or deleted meanwhile may be missing. The file is complete if the channel ends without an
    /// error.
    pub async fn export_users(
        &self,
        call: &Call<op::ExportUsers>,
        prefix: String,
        format: ImportFormat,
    ) -> Result<mpsc::Receiver<ExportResult>, AdminError> {
        let owner = call.target.clone();
        audit_object(&owner, &prefix);
        let overloaded =
            |_| AdminError::unavailable(UnavailableReason::Overloaded, "other exports are running on this node");
        let permit = self.exports.clone().try_acquire_owned().map_err(overloaded)?;
        self.context.ensure_linearizable(ReadFor::Response).await?;
        self.directory.algorithm_of(&owner)?;
        let (chunks, received) = mpsc::channel(CHUNKS_AHEAD);
        let export = Export::new(self.context.store.clone(), owner, prefix, format, chunks.clone());
        let by = call.options.by.name().to_owned();
        tokio::spawn(async move {
            let failed = |error| Err(AdminError::Internal(format!("cannot read the users: {error}")));
            let result = spawn_blocking(move || export.run(&by)).await.unwrap_or_else(failed);
            drop(permit);
            // The caller would take the file for complete if the channel just ended.
            if let Err(error) = result {
                let _ = chunks.send(Err(error)).await;
            }
        });
        Ok(received)
    }
}

struct Export {
    store: Store,
    owner: UserOwner,
    query: UserQuery,
    file: UserFile,
    /// Users in the chunks that were sent.
    sent_users: u64,
    chunks: mpsc::Sender<ExportResult>,
}

impl Export {
    fn new(
        store: Store,
        owner: UserOwner,
        prefix: String,
        format: ImportFormat,
        chunks: mpsc::Sender<ExportResult>,
    ) -> Self {
        let query = UserQuery {
            owner: owner.clone(),
            prefix,
            limit: PAGE_USERS,
            ..UserQuery::default()
        };
        Self {
            store,
            owner,
            query,
            file: UserFile::new(format, PasswordType::Hash),
            sent_users: 0,
            chunks,
        }
    }

    /// Exports the file, and logs who has received hashes. Blocking.
    fn run(mut self, by: &str) -> Result<(), AdminError> {
        let result = self.send_file();
        let chain = self.owner.chain();
        let authenticator = self.owner.stored_id();
        let users = self.sent_users;
        match &result {
            Ok(()) => tracing::info!(by, chain, authenticator, users, "users exported"),
            Err(error) => tracing::warn!(by, chain, authenticator, users, %error, "export failed"),
        }
        result
    }

    fn send_file(&mut self) -> Result<(), AdminError> {
        let mut text = self.file.head().as_bytes().to_vec();
        let namespaces = match self.owner.namespace() {
            "" => self.store.namespaces_of(&self.owner.authenticator()),
            _ => Vec::new(),
        };
        let mut namespaces = namespaces.into_iter();
        loop {
            let page = self.store.users(&self.query)?;
            // Deleting an authenticator deletes its users. What is left of them must not look like a complete file.
            if !self.store.has_authenticator_of(&self.owner) {
                return Err(AdminError::not_found("authenticator", self.owner.stored_id()));
            }
            for (key, record) in &page.users {
                self.file.write(
                    &mut text,
                    UserName {
                        namespace: self.query.owner.namespace(),
                        user_id: &key.user_id,
                    },
                    record,
                )?;
            }
            if page.more {
                self.query.after = page.next_after;
            } else if let Some((owner, _)) = namespaces.next() {
                self.query.owner = owner;
                self.query.after.clear();
            } else {
                text.extend(self.file.foot().as_bytes());
                return self.send(text);
            }
            self.send(std::mem::take(&mut text))?;
        }
    }

    /// Sends the text in chunks. Its users count with the last chunk.
    fn send(&mut self, text: Vec<u8>) -> Result<(), AdminError> {
        let mut rest = Bytes::from(text);
        while !rest.is_empty() {
            let data = rest.split_to(rest.len().min(MAX_CHUNK_BYTES));
            if rest.is_empty() {
                self.sent_users = self.file.users;
            }
            let chunk = ExportUsersResponse {
                data,
                users: self.sent_users,
            };
            let sent = Handle::current().block_on(self.chunks.send_timeout(Ok(chunk), READ_TIMEOUT));
            sent.map_err(|error| match error {
                SendTimeoutError::Closed(_) => AdminError::Precondition("the caller has cancelled the export".into()),
                SendTimeoutError::Timeout(_) => AdminError::Deadline("the caller to read the file".into()),
            })?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
