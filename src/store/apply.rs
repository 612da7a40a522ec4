//! Applies a log entry. The result depends only on the state and the entry, so that all nodes get the same state: no clock, no
//! randomness, no I/O, no order of a hash map.

mod history;

use super::command::{check_options, drop_expired};
use super::entry::{CommittedEntry, Envelope, Payload};
use super::error::StoreError;
use super::key;
use super::operators::{AccountRecord, Role};
use super::reply::{Outcome, Refusal, Reply};
use super::requests::{RequestIndex, is_other_change};
use super::transaction::{ApplyError, Changes, Transaction};
use super::view::View;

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
    command(view, changes, requests, entry, envelope)
}

/// Applies one command in a transaction of its own.
fn command(
    view: &View,
    changes: &mut Changes,
    requests: &mut RequestIndex,
    entry: &CommittedEntry,
    envelope: &Envelope,
) -> Result<Outcome, StoreError> {
    let revision = entry.index;
    if let Err(refusal) = check_options(&envelope.options) {
        let reply = Reply::Refused(refusal);
        return Ok(Outcome { revision, reply });
    }
    let mut tx = Transaction::new(view, changes, revision, envelope)?;
    let first = requests.recall(&tx)?;
    #[cfg(feature = "planted-faults")]
    let first = first.filter(|_| {
        let is_planted = std::env::var("PLANTED_FAULT").is_ok_and(|fault| fault == "apply-twice");
        !(is_planted && matches!(envelope.command, super::Command::UpdateUser(_)))
    });
    let mut outcome = match first {
        Some(first) if is_other_change(&tx, &first, &envelope.command)? => Outcome {
            revision,
            reply: Reply::Refused(Refusal::reused_request_id(first.revision)),
        },
        Some(outcome) => outcome,
        None => {
            let checked = check_author(&tx, envelope.required_role).and_then(|()| Ok(drop_expired(&mut tx)?));
            let reply = match checked.and_then(|()| envelope.command.apply(&mut tx)) {
                Ok(reply) => {
                    history::record(&mut tx, &envelope.command, &reply)?;
                    reply
                }
                Err(ApplyError::Refused(refusal)) => {
                    tx.rollback();
                    Reply::Refused(refusal)
                }
                Err(ApplyError::Store(error)) => return Err(error),
            };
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

/// The node that accepted a write may not have heard of a revocation yet. So the order of the log decides.
fn check_author(tx: &Transaction<'_>, required: Option<Role>) -> Result<(), ApplyError> {
    let by = tx.author();
    let role = match tx.operator(by)? {
        Some(operator) => Some(operator.role).filter(|_| !operator.scope.has_expired(tx.at)),
        None => tx.get::<AccountRecord>(&key::account(by))?.map(|account| account.role),
    };
    if role < required {
        Err(Refusal::Revoked(by.to_owned()).into())
    } else {
        Ok(())
    }
}
