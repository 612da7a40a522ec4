//! Finds the first attempt of a retry, and tells a retry from another change with the same request id by comparing the two.
//!
//! The store refuses another kind of change, object or set of fields by itself. It does not keep the values: only the log has them.

use portcullis_hash::StoredHash;
use portcullis_model::auth::{BoxFuture, Secret};
use portcullis_store::{
    ChangeRecord, Command, FirstAttempt, NewUser, Outcome, Refusal, Reply, Version, VersionedObject, WriteOptions,
    command,
};

use super::shared::AdminContext;
use crate::admin::error::AdminError;

impl AdminContext {
    /// The change that this author has already made with this request id, as far as this node has applied it.
    pub(crate) fn first_change(&self, options: &WriteOptions) -> Option<ChangeRecord> {
        if options.request_id.is_empty() {
            return None;
        }
        let texts = [options.request_id.as_str()];
        let mut changes = self.store.changes_containing(&texts);
        changes.find(|change| change.request_id == options.request_id && change.by == options.by.name())
    }

    /// For a retry, the version of an object that its first attempt has replaced.
    ///
    /// An operation that builds its command from the present object must use this version instead. Otherwise the retry has
    /// another command than the first attempt, and is refused.
    pub(crate) fn version_before_retry(&self, options: &WriteOptions, object: &VersionedObject) -> Option<Version> {
        let first = self.first_change(options)?;
        let newest_first = self.store.versions(object).into_iter();
        newest_first
            .skip_while(|version| version.revision != first.revision)
            .nth(1)
    }

    /// Fails unless `command` asks for the same as the first request with its id, whose `outcome` it has got.
    ///
    /// `plain` has the passwords that were hashed for `command`, in the order of its hashes. A retry has other salts.
    pub(crate) fn check_retry<'a>(
        &'a self,
        first: FirstAttempt,
        outcome: &'a Outcome,
        command: Command,
        plain: &'a [Option<Secret>],
    ) -> BoxFuture<'a, Result<(), AdminError>> {
        Box::pin(async move {
            let has_twins = |command: &Command| matches!(command, Command::ChangeWithTwins(_));
            if has_twins(&command) && matches!(&first, FirstAttempt::Known(first) if !has_twins(first)) {
                return Err(Refusal::reused_request_id(outcome.revision).into());
            }
            let command = command.without_twins().clone();
            // Each attempt has a new secret, and its caller refuses every repetition.
            let has_new_secret = matches!(
                command,
                Command::CreateOperator(_) | Command::RotateOperator(_) | Command::InviteAccount(_)
            );
            // All nodes repeat a bootstrap.
            if has_new_secret || matches!(command, Command::BootstrapUsers(_)) {
                return Ok(());
            }

            let first = match first {
                FirstAttempt::Known(first) => Some(self.store.decrypted(first.without_twins().clone())),
                FirstAttempt::Purged => creation_from_reply(&command, outcome),
            };
            let Some(first) = first else {
                return check_without_first_attempt(&command, outcome);
            };
            if !self.is_same_command(first, command, plain).await? {
                return Err(Refusal::reused_request_id(outcome.revision).into());
            }
            Ok(())
        })
    }

    /// Two hashes count as the same if they are of the same password.
    async fn is_same_command(
        &self,
        mut first: Command,
        mut retry: Command,
        plain: &[Option<Secret>],
    ) -> Result<bool, AdminError> {
        let first_secrets = first.take_secrets();
        let retry_secrets = retry.take_secrets();
        if first != retry {
            return Ok(false);
        }
        for (at, (first_secret, retry_secret)) in first_secrets.iter().zip(&retry_secrets).enumerate() {
            if first_secret == retry_secret {
                continue;
            }
            let Some(Some(password)) = plain.get(at) else {
                return Ok(false);
            };
            let Ok(hash) = StoredHash::parse(first_secret) else {
                return Ok(false);
            };
            if !self.hasher.verify(&hash, password.expose()).await?.is_correct {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// Rebuilds the first attempt to create a single user from that user, if it has not changed since.
fn creation_from_reply(retry: &Command, outcome: &Outcome) -> Option<Command> {
    let Command::CreateUsers(creation) = retry else {
        return None;
    };
    let Reply::User { key, user } = &outcome.reply else {
        return None;
    };
    if creation.users.len() != 1 || user.revision != outcome.revision {
        return None;
    }
    let users = vec![(key.clone(), NewUser::from(user.as_ref().clone()))];
    Some(command::CreateUsers { users }.into())
}

/// Accepts a retry whose first attempt the log no longer has, if its values do not matter.
fn check_without_first_attempt(retry: &Command, outcome: &Outcome) -> Result<(), AdminError> {
    if matches!(outcome.reply, Reply::Refused(_)) || is_compared_by_store(retry) {
        return Ok(());
    }
    let why = format!(
        "was already used at revision {}, and the log no longer shows for which values. Nothing was changed: use a new id",
        outcome.revision
    );
    Err(AdminError::invalid("request_id", why))
}

/// Whether a command has no values, or is an import. A large import purges the log and must be able to resume, so only its names count.
const fn is_compared_by_store(command: &Command) -> bool {
    matches!(
        command,
        Command::DeleteUser { .. }
            | Command::RestoreUser { .. }
            | Command::DeleteAuthenticator { .. }
            | Command::DeleteOperator { .. }
            | Command::DeleteAccount { .. }
            | Command::DeleteAccountAndKeys { .. }
            | Command::ImportUsers { .. }
    )
}
