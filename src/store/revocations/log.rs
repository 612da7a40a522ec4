//! The log of changes after which connected clients must be disconnected. Apply writes it, so it is the same on every node.

use portcullis_model::auth::{BoundedTable, ClientSelector, Feature, Moment, Timestamp, UserKey, UserOwner};
use serde::{Deserialize, Serialize, Serializer};

use crate::error::StoreError;
use crate::handle::Store;
use crate::state::transaction::Transaction;
use crate::state::view::View;
use crate::state::{key, value};

const MAX_REVOCATIONS: usize = 100_000;
/// A change of more users is recorded for their whole authenticator or namespace.
pub(crate) const MAX_NAMED_USERS: usize = 1000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RevocationCause {
    UserDisabled,
    UserDeleted,
    PasswordReplaced,
    Banned,
    AuthenticatorDeleted,
    NamespaceDeleted,
    UsersImported,
    /// An authenticator was disabled or its cache was purged, or all tickets have ended. From cluster version 3 on.
    LoginsEnded,
}

/// Whom a revocation concerns.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub enum Revoked {
    User(UserKey),
    /// Clients of an authenticator, or of one of its namespaces, that are not named. With the cause
    /// [`RevocationCause::UserDeleted`], too many users were deleted to name them.
    Owner(UserOwner),
    Ban {
        namespace: String,
        subject: ClientSelector,
    },
}

/// The stored form of [`Revoked`]. Format 2 would write named fields with their numbers, but reads them from a tuple too.
#[derive(Serialize)]
enum StoredRevoked<'a> {
    User(&'a UserKey),
    Owner(&'a UserOwner),
    Ban(&'a str, &'a ClientSelector),
}

impl Serialize for Revoked {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let stored = match self {
            Self::User(user) => StoredRevoked::User(user),
            Self::Owner(owner) => StoredRevoked::Owner(owner),
            Self::Ban { namespace, subject } => StoredRevoked::Ban(namespace, subject),
        };
        stored.serialize(serializer)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Revocation {
    pub revision: u64,
    pub at: Timestamp,
    pub cause: RevocationCause,
    pub revoked: Revoked,
}

impl Revocation {
    pub const fn moment(&self) -> Moment {
        Moment {
            revision: self.revision,
            at: self.at,
        }
    }
}

/// The revocations of some whole revisions.
#[derive(Clone, Debug, Default)]
pub struct RevocationPage {
    pub revocations: Vec<Revocation>,
    /// The next page begins after this revision.
    pub revision: u64,
    /// No later revocation is recorded yet.
    pub is_complete: bool,
    /// The oldest revocation that is kept, if some of the requested ones can have been deleted.
    pub after_gap: Option<Revocation>,
}

/// Does nothing in a cluster of version 1, whose older nodes would get another state.
pub(crate) fn record(tx: &mut Transaction<'_>, cause: RevocationCause, revoked: Revoked) -> Result<(), StoreError> {
    if !tx.has(Feature::Revocations) {
        return Ok(());
    }
    let number = tx.last_number(key::REVOCATIONS) + 1;
    let revocation = Revocation {
        revision: tx.index,
        at: tx.at,
        cause,
        revoked,
    };
    tx.set(
        key::numbered(key::REVOCATIONS, &[number]),
        Some(value::encode_for(tx.version, &revocation)?),
    );
    if number > kept_revocations() {
        BoundedTable::Revocations.note_full();
        tx.remove(key::numbered(key::REVOCATIONS, &[number - kept_revocations()]));
    }
    Ok(())
}

impl Store {
    /// Grows with each revocation.
    pub fn revocation_count(&self) -> u64 {
        self.view().last_number(key::REVOCATIONS)
    }

    /// The users whose deletions are still recorded, the latest first.
    pub fn deleted_users(&self) -> impl Iterator<Item = UserKey> + use<> {
        let view = self.view_for_long();
        let numbers = (1..=view.last_number(key::REVOCATIONS)).rev();
        let revocations = numbers.map_while(move |number| read(&view, number));
        revocations.filter_map(|revocation| match (revocation.cause, revocation.revoked) {
            (
                RevocationCause::UserDeleted
                | RevocationCause::AuthenticatorDeleted
                | RevocationCause::NamespaceDeleted,
                Revoked::User(user),
            ) => Some(user),
            _ => None,
        })
    }

    /// The revocations after a revision. A page ends with the revision in which it reaches `limit`.
    pub fn revocations_after(&self, revision: u64, limit: usize) -> RevocationPage {
        let view = self.view_for_long();
        // The index is read first, because the records of a run of entries are visible before its index is.
        let applied = view.applied.load().index;
        let last = view.last_number(key::REVOCATIONS);
        let first = first_number_after(&view, revision, last);

        let mut page = RevocationPage {
            revision: applied.max(revision),
            ..RevocationPage::default()
        };
        let mut is_after_gap = first > 1 && read(&view, first - 1).is_none();
        for number in first..=last {
            let Some(next) = read(&view, number) else {
                is_after_gap = true;
                continue;
            };
            if is_after_gap {
                is_after_gap = false;
                page.after_gap = Some(next.clone());
            }
            let newest = page.revocations.last().map_or(revision, |newest| newest.revision);
            if next.revision > applied {
                return page;
            }
            if page.revocations.len() >= limit && next.revision > newest {
                page.revision = newest;
                return page;
            }
            page.revocations.push(next);
        }
        RevocationPage {
            is_complete: true,
            ..page
        }
    }
}

fn read(view: &View, number: u64) -> Option<Revocation> {
    view.get(&key::numbered(key::REVOCATIONS, &[number])).ok().flatten()
}

fn kept_revocations() -> u64 {
    BoundedTable::Revocations.limit(MAX_REVOCATIONS) as u64
}

/// Finds the first revocation after a revision by binary search. Returns `last + 1` if there is none.
fn first_number_after(view: &View, revision: u64, last: u64) -> u64 {
    let oldest = last.saturating_sub(kept_revocations()) + 1;
    let mut numbers = oldest..last + 1;
    while !numbers.is_empty() {
        let middle = numbers.start.midpoint(numbers.end);
        // A record that is missing has just been deleted, so it is among the oldest.
        if read(view, middle).is_some_and(|found| found.revision > revision) {
            numbers.end = middle;
        } else {
            numbers.start = middle + 1;
        }
    }
    numbers.start
}
