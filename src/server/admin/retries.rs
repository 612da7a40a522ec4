//! Tells a retry from another change with the same request id, by comparing it with the first attempt.
//!
//! The store refuses another kind of change, object or set of fields by itself. It does not keep the values: only the log has them.

use portcullis_hash::StoredHash;
use portcullis_model::auth::{BoxFuture, Secret};
use portcullis_store::{Command, FirstAttempt, NewUser, Outcome, Refusal, Reply, command};

use crate::admin::error::AdminError;
use crate::admin::handle::Admin;

impl Admin {
    /// Fails unless `command` asks for the same as the first request with its id, whose `outcome` it has got.
    ///
    /// `plain` has the passwords that were hashed for `command`, in the order of its hashes. A retry has other salts.
    pub(crate) fn check_retry<'a>(
        &'a self,
        first: FirstAttempt,
        outcome: &'a Outcome,
        mut command: Command,
        plain: &'a [Option<Secret>],
    ) -> BoxFuture<'a, Result<(), AdminError>> {
        Box::pin(async move {
            let mut first = match (first, &command, &outcome.reply) {
                // Each attempt has a new secret, and its caller refuses every repetition. All nodes repeat a bootstrap.
                (
                    _,
                    Command::CreateOperator(_) | Command::RotateOperator { .. } | Command::BootstrapUsers { .. },
                    _,
                ) => {
                    return Ok(());
                }
                (FirstAttempt::Known(first), ..) => self.store.decrypted(*first),
                (
                    FirstAttempt::Purged,
                    Command::CreateUsers(command::CreateUsers { users }),
                    Reply::User { key, user },
                ) if users.len() == 1 && user.revision == outcome.revision => {
                    let users = vec![(key.clone(), NewUser::from(user.as_ref().clone()))];
                    command::CreateUsers { users }.into()
                }
                (FirstAttempt::Purged, _, Reply::Refused(_)) => return Ok(()),
                (FirstAttempt::Purged, ..) if is_compared_by_store(&command) => return Ok(()),
                (FirstAttempt::Purged, ..) => {
                    let why = format!(
                        "was already used at revision {}, and the log no longer shows for which values. Nothing was changed: use a new id",
                        outcome.revision
                    );
                    return Err(AdminError::invalid("request_id", why));
                }
            };
            let first_secrets = first.take_secrets();
            let secrets = command.take_secrets();
            let mut is_same = first == command;
            for (at, (first, secret)) in first_secrets.iter().zip(&secrets).enumerate() {
                if is_same && first != secret {
                    is_same = match (StoredHash::parse(first), plain.get(at)) {
                        (Ok(hash), Some(Some(password))) => {
                            self.hasher.verify(&hash, password.expose()).await?.is_correct
                        }
                        _ => false,
                    };
                }
            }
            if is_same {
                Ok(())
            } else {
                Err(Refusal::reused_request_id(outcome.revision).into())
            }
        })
    }
}

/// Commands that have no values. Also imports: a large one purges the log, and must be able to resume. The store compares their names.
const fn is_compared_by_store(command: &Command) -> bool {
    matches!(
        command,
        Command::DeleteUser { .. }
            | Command::RestoreUser { .. }
            | Command::DeleteAuthenticator { .. }
            | Command::DeleteOperator { .. }
            | Command::DeleteAccount { .. }
            | Command::ImportUsers { .. }
    )
}
