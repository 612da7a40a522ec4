//! Applies a log entry. The result depends only on the state and the entry, so that all nodes get the same state: no clock, no
//! randomness, no I/O, no order of a hash map.

pub(super) mod history;

use super::command::{check_options, drop_expired};
use super::error::StoreError;
use super::sites::check_own_write;
use crate::operators::records::{AccountRecord, Role};
use crate::state::fork::Fork;
use crate::state::key;
use crate::state::transaction::{ApplyError, Changes, Transaction};
use crate::state::view::View;
use crate::writes::entry::{CommittedEntry, Envelope, Payload};
use crate::writes::reply::{Outcome, Refusal, Reply};
use crate::writes::requests::{RequestIndex, is_other_change};

/// Applies an entry to `changes`, which lie over the state of `view`.
pub(super) fn entry(
    view: &View,
    changes: &mut Changes,
    requests: &mut RequestIndex,
    entry: &CommittedEntry,
) -> Result<Outcome, StoreError> {
    let revision = entry.index;
    let Payload::Command(envelope) = &entry.payload else {
        let reply = Reply::Done;
        return Ok(Outcome { revision, reply });
    };
    let tx = Transaction::new(view, changes, revision, envelope)?;
    command(tx, requests, entry, envelope)
}

/// Applies a command to a fork. After a refusal, the fork can have a part of its changes.
pub(super) fn to_fork(
    fork: &Fork,
    requests: &mut RequestIndex,
    entry: &CommittedEntry,
    envelope: &Envelope,
) -> Result<Outcome, StoreError> {
    let mut changes = Changes::new();
    let mut tx = Transaction::new(&fork.view, &mut changes, entry.index, envelope)?;
    tx.fork = Some(fork);
    let outcome = command(tx, requests, entry, envelope)?;
    fork.take(&changes)?;
    Ok(outcome)
}

/// Applies one command in a transaction of its own.
fn command(
    mut tx: Transaction<'_>,
    requests: &mut RequestIndex,
    entry: &CommittedEntry,
    envelope: &Envelope,
) -> Result<Outcome, StoreError> {
    let revision = entry.index;
    if let Err(refusal) = check_options(&envelope.options) {
        let reply = Reply::Refused(refusal);
        return Ok(Outcome { revision, reply });
    }
    let first = requests.recall(&tx)?;
    #[cfg(feature = "planted-faults")]
    let first = if is_applied_twice(envelope) { None } else { first };
    let mut outcome = match first {
        Some(first) if is_other_change(&tx, &first, envelope.command.without_twins())? => Outcome {
            revision,
            reply: Reply::Refused(Refusal::reused_request_id(first.revision)),
        },
        Some(outcome) => outcome,
        None => {
            let reply = apply_or_refuse(&mut tx, envelope)?;
            let outcome = Outcome { revision, reply };
            requests.remember(&mut tx, &outcome)?;
            outcome
        }
    };
    // Records are not remembered with their requests, so a retry gets the present one too.
    if entry.has_caller && outcome.reply == Reply::Done {
        outcome.reply = envelope.command.reply(&tx)?.unwrap_or(Reply::Done);
    }
    Ok(outcome)
}

#[cfg(feature = "planted-faults")]
fn is_applied_twice(envelope: &Envelope) -> bool {
    matches!(envelope.command, super::Command::UpdateUser(_))
        && std::env::var("PLANTED_FAULT").is_ok_and(|fault| fault == "apply-twice")
}

/// Records an accepted command in the history, and undoes the writes of a refused one.
fn apply_or_refuse(tx: &mut Transaction<'_>, envelope: &Envelope) -> Result<Reply, StoreError> {
    match check_and_apply(tx, envelope) {
        Ok(reply) => {
            // Last logins touch every active user each day, and change no rights.
            if !matches!(envelope.command, super::Command::RecordLogins(_)) {
                tx.record_changed_rights();
            }
            history::record(tx, envelope.command.without_twins(), &reply)?;
            Ok(reply)
        }
        Err(ApplyError::Refused(refusal)) => {
            tx.rollback();
            Ok(Reply::Refused(refusal))
        }
        Err(ApplyError::Store(error)) => Err(error),
    }
}

fn check_and_apply(tx: &mut Transaction<'_>, envelope: &Envelope) -> Result<Reply, ApplyError> {
    check_author(tx, envelope.required_role)?;
    if tx.deletes_expired {
        drop_expired(tx)?;
    }
    let reply = envelope.command.apply(tx)?;
    check_own_write(tx, &envelope.command)?;
    Ok(reply)
}

/// The node that accepted a write may not have heard of a revocation yet. So the order of the log decides.
fn check_author(tx: &Transaction<'_>, required: Option<Role>) -> Result<(), ApplyError> {
    let by = tx.author();
    let role = match tx.operator(by)? {
        Some(operator) if operator.scope.has_expired(tx.at) => None,
        Some(operator) => Some(operator.role),
        None => tx.get::<AccountRecord>(&key::account(by))?.map(|account| account.role),
    };
    if role < required {
        Err(Refusal::Revoked(by.to_owned()).into())
    } else {
        Ok(())
    }
}
