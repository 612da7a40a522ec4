//! Reads from the history whom the changes of cluster version 1 have cut off, because that version has no table of revocations.
//!
//! The texts of these records are part of format 1: nodes of two releases compare a hash of them, so no release can reword them.
//! Records of later versions are never read here.

use std::ops::RangeInclusive;

use portcullis_model::auth::{AuthenticatorKey, Moment, UserKey};

use crate::handle::Store;
use crate::history::action::ChangeAction;
use crate::history::changes::{ChangeRecord, ChangeSummary};
use crate::state::{key, value};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Version1Change {
    UserDisabled(UserKey),
    /// The user was enabled or created.
    UserEnabled(UserKey),
    UserDeleted(UserKey),
    AuthenticatorDeleted(AuthenticatorKey),
}

impl Store {
    /// The changes among the records with these numbers (see [`Self::change_count`]), oldest first.
    pub fn changes_of_version_1(&self, numbers: RangeInclusive<u64>) -> Vec<(Moment, Version1Change)> {
        let view = self.view_for_long();
        let mut changes = Vec::new();
        for number in numbers.rev() {
            // Records of later versions cannot be decoded in this way.
            let read = |bytes: Option<&[u8]>| bytes.map(value::decode_frame::<ChangeRecord>);
            match view.read(&key::numbered(key::CHANGES, &[number]), read) {
                None => break,
                Some(Err(_)) => {}
                Some(Ok(record)) => {
                    let moment = Moment {
                        revision: record.revision,
                        at: record.at,
                    };
                    changes.extend(changes_in(record).into_iter().map(|change| (moment, change)));
                }
            }
        }
        changes.reverse();
        changes
    }
}

fn changes_in(record: ChangeRecord) -> Vec<Version1Change> {
    let ChangeSummary {
        action,
        owner,
        name,
        detail,
    } = record.summary;
    let has = |part| detail.split(", ").any(|changed| changed == part);
    match ChangeAction::of(&action) {
        Some(ChangeAction::DeletedAuthenticator) => vec![Version1Change::AuthenticatorDeleted(owner.authenticator())],
        Some(ChangeAction::ChangedUser) if has("disabled") => vec![Version1Change::UserDisabled(owner.user(&name))],
        Some(ChangeAction::ChangedUser) if has("enabled") => vec![Version1Change::UserEnabled(owner.user(&name))],
        Some(ChangeAction::CreatedUser) => vec![Version1Change::UserEnabled(owner.user(&name))],
        Some(ChangeAction::DeletedUser) => vec![Version1Change::UserDeleted(owner.user(&name))],
        // The record has the first names of the request, and only the number of those that existed.
        Some(ChangeAction::DeletedUsers) if record.users > 0 => {
            let names = detail.split(", ");
            names
                .map(|name| Version1Change::UserDeleted(owner.user(name)))
                .collect()
        }
        _ => Vec::new(),
    }
}
