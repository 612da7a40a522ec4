//! Knows from the recorded changes and revocations what was deleted or disabled while clients may still be connected.

use std::collections::{BTreeMap, HashMap};
use std::sync::{PoisonError, RwLock};
use std::time::Duration;

use crate::auth::{AuthenticatorKey, Timestamp};
use crate::auth::{UserKey, UserName};
use crate::store::{ChangeRecord, ChangeSummary, Store};
use crate::store::{Revocation, RevocationCause, Revoked};

/// How long the name of a deleted user is denied, unless it was disabled first. The user can have moved to another authenticator.
const DENIED_FOR: Duration = Duration::from_secs(24 * 3600);
/// Beyond this, the index is built again from the changes that the store still has.
const MAX_ENTRIES: usize = 400_000;

/// The revision and the time of a change.
pub(super) type Moment = (u64, Timestamp);

/// An index of the recorded changes. They are replicated, so all nodes agree, also after a restart.
#[derive(Default)]
pub(super) struct Removals(RwLock<RemovalIndex>);

#[derive(Default)]
pub(super) struct RemovalIndex {
    /// Of the newest change in the index.
    revision: u64,
    /// The same for revocations.
    revoked_until: u64,
    /// The store's count of changes and revocations, which is cheaper to compare.
    count: u64,
    /// The revision of the last deletion.
    authenticators: HashMap<AuthenticatorKey, u64>,
    /// For each user ID, the authenticators that have disabled or deleted it, and until when that counts.
    users: HashMap<String, BTreeMap<AuthenticatorKey, Timestamp>>,
    /// The same by namespace, for deletions of too many users to name them.
    all_users: HashMap<String, BTreeMap<AuthenticatorKey, Timestamp>>,
    /// The last revocation of each user.
    pub(super) revoked_users: HashMap<UserKey, Moment>,
    /// The last revocation of users that it does not name.
    pub(super) revoked_owners: HashMap<AuthenticatorKey, Moment>,
    /// The last deletion of each authenticator.
    pub(super) revoked_authenticators: HashMap<AuthenticatorKey, Moment>,
    /// Revocations before this one are not known.
    pub(super) oldest: Option<Moment>,
}

impl Removals {
    /// Adds new changes first, so that a deletion counts as soon as it is applied.
    pub(super) fn read<T>(&self, store: &Store, read: impl FnOnce(&RemovalIndex) -> T) -> T {
        let count = store.change_count() + store.revocation_count();
        let index = self.0.read().unwrap_or_else(PoisonError::into_inner);
        if index.count >= count {
            return read(&index);
        }
        drop(index);
        let mut index = self.0.write().unwrap_or_else(PoisonError::into_inner);
        if index.authenticators.len() + index.users.len() + index.revoked_users.len() + index.revoked_owners.len()
            > MAX_ENTRIES
        {
            *index = RemovalIndex::default();
        }
        let known = index.revision;
        let changes: Vec<_> = store.changes().take_while(|change| change.revision > known).collect();
        let page = store.revocations_after(index.revoked_until, usize::MAX);
        index.oldest = page
            .after_gap
            .map(|oldest| (oldest.revision, oldest.at))
            .or(index.oldest);
        let mut revocations = page.revocations.into_iter().peekable();
        for change in changes.into_iter().rev() {
            while let Some(revocation) = revocations.next_if(|next| next.revision <= change.revision) {
                index.add_revocation(revocation);
            }
            index.add(change);
        }
        revocations.for_each(|revocation| index.add_revocation(revocation));
        index.revoked_until = page.revision;
        // The records of an entry are counted a moment before its revocations can be read.
        if page.is_complete {
            index.count = index.count.max(count);
        }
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
    pub(super) fn owners_of(&self, user: UserName<'_>, now: Timestamp) -> impl Iterator<Item = &AuthenticatorKey> {
        let named = self
            .users
            .get(user.user_id)
            .into_iter()
            .flatten()
            .filter(move |(owner, _)| owner.namespace() == user.namespace);
        let unnamed = ["", user.namespace]
            .into_iter()
            .filter_map(|namespace| self.all_users.get(namespace))
            .flatten();
        named
            .chain(unnamed)
            .filter(move |(_, end)| now < **end)
            .map(|(owner, _)| owner)
    }

    fn add_revocation(
        &mut self,
        Revocation {
            revision,
            at,
            cause,
            revoked,
        }: Revocation,
    ) {
        use RevocationCause::{AuthenticatorDeleted, NamespaceDeleted, UserDeleted};
        match (cause, revoked) {
            (_, Revoked::User(user)) => {
                if matches!(cause, UserDeleted | AuthenticatorDeleted | NamespaceDeleted) {
                    self.deny(&user.user_id, &user.owner(), at.plus(DENIED_FOR));
                }
                self.revoked_users.insert(user, (revision, at));
            }
            (AuthenticatorDeleted, Revoked::Owner(owner)) => {
                self.revoked_authenticators.insert(owner, (revision, at));
            }
            (_, Revoked::Owner(owner)) => {
                if cause == UserDeleted {
                    self.all_users
                        .entry(owner.namespace().to_owned())
                        .or_default()
                        .insert(owner.clone(), at.plus(DENIED_FOR));
                }
                self.revoked_owners.insert(owner, (revision, at));
            }
            (_, Revoked::Ban(..)) => {}
        }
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
        let denied = |now| {
            ["ann", "bob", "cid", "dan"].map(|name| {
                index
                    .owners_of(
                        UserName {
                            namespace: "",
                            user_id: name,
                        },
                        now,
                    )
                    .count()
                    == 1
            })
        };
        assert_eq!(denied(Timestamp(1)), [true, true, true, false]);
        assert_eq!(denied(Timestamp(0).plus(DENIED_FOR)), [true, false, false, false]);
    }
}
