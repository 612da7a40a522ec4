//! Knows from the recorded changes what was deleted or disabled while clients may still be connected.

use std::collections::{BTreeMap, HashMap};
use std::sync::{PoisonError, RwLock};
use std::time::Duration;

use crate::auth::{AuthenticatorKey, Timestamp};
use crate::store::{ChangeRecord, ChangeSummary, Store};

/// How long the name of a deleted user is denied, unless it was disabled first. The user can have moved to another authenticator.
const DENIED_FOR: Duration = Duration::from_secs(24 * 3600);
/// Beyond this, the index is built again from the changes that the store still has.
const MAX_ENTRIES: usize = 100_000;

/// An index of the recorded changes. They are replicated, so all nodes agree, also after a restart.
#[derive(Default)]
pub(super) struct Removals(RwLock<RemovalIndex>);

#[derive(Default)]
pub(super) struct RemovalIndex {
    /// Of the newest change in the index.
    revision: u64,
    /// The revision of the last deletion.
    authenticators: HashMap<AuthenticatorKey, u64>,
    /// For each user ID, the authenticators that have disabled or deleted it, and until when that counts.
    users: HashMap<String, BTreeMap<AuthenticatorKey, Timestamp>>,
}

impl Removals {
    /// Adds new changes first, so that a deletion counts as soon as it is applied.
    pub(super) fn read<T>(&self, store: &Store, read: impl FnOnce(&RemovalIndex) -> T) -> T {
        let newest = store.changes().next().map_or(0, |change| change.revision);
        let index = self.0.read().unwrap_or_else(PoisonError::into_inner);
        if index.revision >= newest {
            return read(&index);
        }
        drop(index);
        let mut index = self.0.write().unwrap_or_else(PoisonError::into_inner);
        if index.authenticators.len() + index.users.len() > MAX_ENTRIES {
            *index = RemovalIndex::default();
        }
        let known = index.revision;
        let changes: Vec<_> = store.changes().take_while(|change| change.revision > known).collect();
        changes.into_iter().rev().for_each(|change| index.add(change));
        read(&index)
    }
}

impl RemovalIndex {
    /// Whether an authenticator was deleted after this revision. Another one can have its id now.
    pub(super) fn was_deleted_after(&self, authenticator: &AuthenticatorKey, revision: u64) -> bool {
        self.authenticators
            .get(authenticator)
            .is_some_and(|deleted| *deleted > revision)
    }

    /// The authenticators whose user of this ID stays denied, also if its record is gone.
    pub(super) fn owners_of(&self, user_id: &str, now: Timestamp) -> impl Iterator<Item = &AuthenticatorKey> {
        let owners = self.users.get(user_id).into_iter().flatten();
        owners.filter(move |(_, end)| now < **end).map(|(owner, _)| owner)
    }

    fn add(&mut self, change: ChangeRecord) {
        self.revision = change.revision;
        let ChangeSummary {
            action,
            owner,
            name,
            detail,
        } = change.summary;
        let has = |part| detail.split(", ").any(|changed| changed == part);
        let end = change.at.plus(DENIED_FOR);
        match action.as_str() {
            "deleted authenticator" => {
                self.authenticators.insert(owner, change.revision);
            }
            "changed user" if has("disabled") => self.deny(&name, &owner, Timestamp(u64::MAX)),
            "changed user" if has("enabled") => self.forget(&name, &owner),
            "created user" => self.forget(&name, &owner),
            "deleted user" => self.deny(&name, &owner, end),
            // The record has room only for the first names.
            "deleted users" => detail.split(", ").for_each(|name| self.deny(name, &owner, end)),
            _ => {}
        }
    }

    fn deny(&mut self, user_id: &str, owner: &AuthenticatorKey, end: Timestamp) {
        let owners = self.users.entry(user_id.to_owned()).or_default();
        let known = owners.entry(owner.clone()).or_default();
        *known = end.max(*known);
    }

    fn forget(&mut self, user_id: &str, owner: &AuthenticatorKey) {
        if let Some(owners) = self.users.get_mut(user_id) {
            owners.remove(owner);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::{Command, UserChange, command};

    #[test]
    fn a_deleted_user_is_denied_for_a_day_and_a_disabled_one_for_good() {
        let owner = AuthenticatorKey::default();
        let set_disabled = |name, disabled| {
            Command::from(command::UpdateUser {
                key: owner.user(name),
                change: UserChange {
                    disabled: Some(disabled),
                    is_superuser: Some(false),
                    ..UserChange::default()
                },
            })
        };
        let delete = Command::from(command::DeleteUsers {
            owner: owner.clone(),
            user_ids: ["ann", "bob", "cid"].map(String::from).into(),
        });
        let mut index = RemovalIndex::default();
        for command in [
            set_disabled("ann", true),
            set_disabled("bob", true),
            set_disabled("bob", false),
            delete,
        ] {
            index.add(ChangeRecord {
                revision: 1,
                at: Timestamp(0),
                by: String::new(),
                origin: Default::default(),
                request_id: String::new(),
                summary: command.summary().unwrap(),
                users: 0,
            });
        }
        let denied = |now| ["ann", "bob", "cid", "dan"].map(|name| index.owners_of(name, now).count() == 1);
        assert_eq!(denied(Timestamp(1)), [true, true, true, false]);
        assert_eq!(denied(Timestamp(0).plus(DENIED_FOR)), [true, false, false, false]);
    }
}
