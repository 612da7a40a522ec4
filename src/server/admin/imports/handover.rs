//! Keeps the passwords that an import in the dashboard has generated, until the session that started it downloads them.

use std::time::Duration;

use portcullis_client::pb::v1::UserPassword;
use portcullis_cluster::request;
use tokio::time::Instant;
use zeroize::Zeroizing;

use super::jobs::NodeImport;
use super::service::ImportService;
use crate::admin::access::{Call, op};
use crate::admin::bulk::password_file::PasswordColumns;
use crate::admin::error::AdminError;

/// An import stops when its file of passwords has this size, which is enough for about 500,000 users.
const MAX_PASSWORD_FILE_BYTES: usize = 32 << 20;
/// A part of the file fits into a message between nodes.
const PART_BYTES: usize = 1 << 20;
const KEPT_FOR: Duration = Duration::from_secs(12 * 3600);

pub(super) struct GeneratedPasswords {
    session: String,
    /// CSV without its header.
    rows: Zeroizing<String>,
    last_added: Instant,
}

impl GeneratedPasswords {
    pub(super) fn new(session: &str) -> Self {
        Self {
            session: session.to_owned(),
            rows: Zeroizing::default(),
            last_added: Instant::now(),
        }
    }

    pub(super) fn add(&mut self, users: &[UserPassword]) {
        self.last_added = Instant::now();
        for user in users {
            PasswordColumns::WithNamespace.add_row(&mut self.rows, user);
        }
    }

    pub(super) fn is_full(&self) -> bool {
        self.rows.len() >= MAX_PASSWORD_FILE_BYTES
    }

    /// `None` if there is nothing to download.
    pub(super) fn waiting_session(&self) -> Option<&str> {
        (!self.rows.is_empty()).then_some(&self.session)
    }

    pub(super) fn expire(&mut self) {
        if self.last_added.elapsed() > KEPT_FOR {
            self.rows = Zeroizing::default();
        }
    }

    /// The part from `offset` on. The empty part at the end shows that the caller has all others, so the passwords are forgotten.
    pub(super) fn take(&mut self, session: &str, offset: u64) -> Option<Vec<u8>> {
        if self.waiting_session() != Some(session) {
            return None;
        }
        let rest = self.rows.as_bytes().get(usize::try_from(offset).ok()?..)?;
        let part = rest.get(..PART_BYTES).unwrap_or(rest).to_vec();
        if part.is_empty() {
            self.rows = Zeroizing::default();
        }
        Some(part)
    }
}

impl ImportService {
    /// Fetches the file with the generated passwords from the node of an import. That works once.
    pub async fn take_import_passwords(
        &self,
        call: &Call<op::ImportUsers>,
        import: &NodeImport,
        session: &str,
    ) -> Result<Vec<u8>, AdminError> {
        call.require_within(&import.owner())?;
        let mut rows = Vec::new();
        loop {
            let request = request::TakeImportPasswords {
                id: import.report.id.clone(),
                session: session.to_owned(),
                offset: rows.len() as u64,
            };
            let part = self.bulk.ask_node_of_job(import.node, request).await?;
            if part.is_empty() {
                return Ok([PasswordColumns::WithNamespace.header().as_bytes(), &rows].concat());
            }
            rows.extend(part);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{GeneratedPasswords, KEPT_FOR, PART_BYTES, UserPassword};

    fn passwords() -> GeneratedPasswords {
        let user = UserPassword {
            user_id: "ann".to_owned(),
            password: "x".repeat(32),
            namespace: String::new(),
        };
        let mut passwords = GeneratedPasswords::new("own");
        passwords.add(&vec![user; 30_000]);
        passwords
    }

    #[test]
    fn only_the_own_session_gets_the_passwords_and_only_once() {
        let mut passwords = passwords();
        assert_eq!(passwords.take("other", 0), None);
        let mut offset = 0;
        for length in [PART_BYTES, 30_000 * 38 - PART_BYTES, 0] {
            assert_eq!(passwords.take("own", offset).unwrap().len(), length);
            offset += length as u64;
        }
        assert_eq!(passwords.take("own", 0), None);
    }

    #[tokio::test(start_paused = true)]
    async fn passwords_that_are_not_downloaded_are_forgotten() {
        let mut passwords = passwords();
        for is_kept in [true, false] {
            tokio::time::advance(KEPT_FOR).await;
            passwords.expire();
            assert_eq!(passwords.waiting_session().is_some(), is_kept);
        }
    }
}
