//! An index of the latest revocations. It only matters for a client that the node knows by its names alone, and it can only deny.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::RwLock;
use portcullis_model::auth::{
    AuthenticatorKey, BoundedTable, Chain, Moment, NameKind, Timestamp, UserKey, UserName, UserOwner, is_separator,
};
use portcullis_store::{Revocation, RevocationCause, Revoked, Store, Version1Change};

use super::client::{Client, LoginTime, Source, StoreView};
use super::question::Question;

/// How long the name of a deleted user is denied. The user can have moved to another authenticator.
const DENIED_FOR: Duration = Duration::from_secs(24 * 3600);
const FOR_GOOD: Timestamp = Timestamp(u64::MAX);
/// Beyond this, the index is built again from the records that the store still has.
const MAX_ENTRIES: usize = 400_000;

/// The index is built from replicated records, so all nodes agree, also after a restart.
#[derive(Default)]
pub(crate) struct Removals(RwLock<RemovalIndex>);

/// A user that was disabled or deleted.
pub(crate) struct RemovedName {
    pub(crate) owner: UserOwner,
    pub(super) user_id: String,
}

/// Until when each owner denies a name, sorted by owner. Most names have one owner, for which a map would take ten times the memory.
#[derive(Default)]
struct DenyingOwners(Vec<(UserOwner, Timestamp)>);

impl DenyingOwners {
    /// A new owner gets a time that is over.
    #[expect(clippy::indexing_slicing, reason = "the entry has just been found or inserted")]
    fn end_mut(&mut self, owner: UserOwner) -> &mut Timestamp {
        let found = self.0.binary_search_by(|(known, _)| known.cmp(&owner));
        let index = found.unwrap_or_else(|index| {
            self.0.reserve_exact(1);
            self.0.insert(index, (owner, Timestamp::default()));
            index
        });
        &mut self.0[index].1
    }
}

#[derive(Default)]
struct RemovalIndex {
    /// The number of the newest change in the index.
    changes: u64,
    /// The revision up to which the index has all revocations.
    revoked_until: u64,
    /// The store's count of changes and revocations, which is cheaper to compare.
    count: u64,
    /// The key is the user ID.
    users: HashMap<String, DenyingOwners>,
    /// Deletions of too many users to name them. The key is the namespace.
    all_users: HashMap<String, DenyingOwners>,
    /// The last revocation of each user.
    revoked_users: HashMap<UserKey, Moment>,
    /// The last revocation of each owner's users that does not name them.
    revoked_owners: HashMap<UserOwner, Moment>,
    /// The last deletion of each authenticator.
    deleted_authenticators: HashMap<AuthenticatorKey, Moment>,
    /// Revocations before this one are not known.
    oldest: Option<Moment>,
}

impl Removals {
    /// The users of this chain that the sent names can mean, and that an operator has disabled or deleted.
    pub(crate) fn of_names(&self, chain: &Chain, view: StoreView<'_>) -> Vec<RemovedName> {
        self.read(view.store, |index| {
            let mut removed = Vec::new();
            for id_type in [NameKind::Username, NameKind::ClientId] {
                for name in readings(id_type.pick(view.sent.names()), view) {
                    let owners = index
                        .owners_of(name, view.now)
                        .filter(|owner| looks_up(chain, owner, id_type));
                    removed.extend(owners.map(|owner| RemovedName {
                        owner: owner.in_namespace(name.namespace),
                        user_id: name.user_id.to_owned(),
                    }));
                }
            }
            removed
        })
    }

    /// Whether an authenticator was deleted after this revision. Another one can have its id now.
    pub(crate) fn was_deleted_after(&self, store: &Store, authenticator: &AuthenticatorKey, revision: u64) -> bool {
        let deletion = self.read(store, |index| index.deleted_authenticators.get(authenticator).copied());
        deletion.is_some_and(|deletion| deletion.revision > revision)
    }

    /// Whether the authenticator that the caller names was deleted after the login. If it names none, each of the chain counts.
    pub(crate) fn has_lost_authenticator(&self, question: Question<'_>) -> bool {
        let past = question.past;
        let can_be_own = |key: &AuthenticatorKey| {
            key.chain == question.chain.name && (past.authenticator.is_empty() || key.id == past.authenticator)
        };
        past.time() != LoginTime::Unknown
            && self.read(question.view.store, |index| {
                let mut deletions = index.deleted_authenticators.iter();
                deletions.any(|(key, deletion)| can_be_own(key) && past.time().is_before(*deletion))
            })
    }

    /// Whether the chain had another authenticator within the last day.
    pub(super) fn has_lately_deleted_authenticator(&self, chain: &Chain, view: StoreView<'_>) -> bool {
        self.read(view.store, |index| {
            let mut deletions = index.deleted_authenticators.iter();
            deletions.any(|(key, deletion)| key.chain == chain.name && view.now < deletion.at.plus(DENIED_FOR))
        })
    }

    /// Whether the user of a client was revoked after its login, and before users had the moment from which their logins are valid.
    pub(crate) fn has_revoked_user(&self, client: &Client, store: &Store) -> bool {
        let (Source::User { user_id, .. }, Some(user)) = (&client.source, client.user(store)) else {
            return false;
        };
        // A revocation changes the user's record, so none is later than the last change.
        let last_change = Moment {
            revision: user.revision,
            at: user.updated_at,
        };
        if !client.login.is_before(last_change) {
            return false;
        }
        let authenticator = AuthenticatorKey {
            chain: client.chain.clone(),
            id: client.authenticator.clone(),
        };
        let owner = UserOwner::new(&authenticator, &client.namespace);
        self.read(store, |index| {
            let revocations = [
                index.revoked_users.get(&owner.user(user_id)),
                index.revoked_owners.get(&owner),
                index.revoked_owners.get(&UserOwner::from(authenticator)),
                index.oldest.as_ref(),
            ];
            revocations
                .into_iter()
                .flatten()
                .any(|moment| client.login.is_before(*moment))
        })
    }

    /// Adds new records first, so that a deletion counts as soon as it is applied.
    fn read<T>(&self, store: &Store, read: impl FnOnce(&RemovalIndex) -> T) -> T {
        let count = store.change_count() + store.revocation_count();
        let index = self.0.read();
        if index.count >= count {
            return read(&index);
        }
        drop(index);
        let mut index = self.0.write();
        index.catch_up(store, count);
        read(&index)
    }
}

/// The users that a name can mean. A deleted authenticator can have had any separator.
fn readings<'a>(name: &'a str, view: StoreView<'a>) -> impl Iterator<Item = UserName<'a>> {
    let requested = &view.sent.namespace;
    let in_namespace = |namespace| UserName {
        namespace,
        user_id: name,
    };
    let with_prefix = name
        .split_once(is_separator)
        .filter(|(prefix, _)| !prefix.is_empty() && (requested.name.is_empty() || requested.name == *prefix))
        .map(|(namespace, user_id)| UserName { namespace, user_id });
    let fallback = (!requested.is_from_key && !requested.name.is_empty()).then(|| in_namespace(""));
    [Some(in_namespace(&requested.name)), fallback, with_prefix]
        .into_iter()
        .flatten()
}

/// Whether the owner belongs to the chain, and takes this name of a client. A deleted authenticator can have used either name.
fn looks_up(chain: &Chain, owner: &UserOwner, id_type: NameKind) -> bool {
    let users = chain.link(owner.authenticator_id()).and_then(|link| link.users);
    owner.chain() == chain.name && users.is_none_or(|users| users.id_type == id_type)
}

impl RemovalIndex {
    fn catch_up(&mut self, store: &Store, count: u64) {
        let entries =
            self.users.len() + self.revoked_users.len() + self.revoked_owners.len() + self.deleted_authenticators.len();
        if BoundedTable::RemovedNames.overflows(entries, MAX_ENTRIES) {
            *self = Self::default();
        }
        let changes = store.change_count();
        for (moment, change) in store.changes_of_version_1(self.changes + 1..=changes) {
            self.add_change(moment, change);
        }
        self.changes = changes;

        // From that upgrade on, the record of a user says which of its logins are valid.
        let upgrade = store.upgraded_to_tickets().map_or(u64::MAX, |upgrade| upgrade.revision);
        let page = store.revocations_after(self.revoked_until, usize::MAX);
        if let Some(oldest) = page.after_gap.filter(|oldest| oldest.revision < upgrade) {
            self.oldest = Some(oldest.moment());
        }
        for revocation in page.revocations {
            self.add_removal(&revocation);
            if revocation.revision < upgrade {
                self.add_revocation(revocation);
            }
        }
        self.revoked_until = page.revision;
        // The records of an entry are counted a moment before its revocations can be read.
        if page.is_complete {
            self.count = self.count.max(count);
        }
    }

    /// The owners whose user of this name stays denied, also if its record is gone.
    fn owners_of(&self, user: UserName<'_>, now: Timestamp) -> impl Iterator<Item = &UserOwner> {
        let named = self.users.get(user.user_id).into_iter().flat_map(|owners| &owners.0);
        let named = named.filter(move |(owner, _)| owner.namespace() == user.namespace);
        let unnamed = ["", user.namespace]
            .into_iter()
            .filter_map(|namespace| self.all_users.get(namespace));
        let all = named.chain(unnamed.flat_map(|owners| &owners.0));
        all.filter(move |(_, end)| now < *end).map(|(owner, _)| owner)
    }

    fn add_removal(&mut self, revocation: &Revocation) {
        use RevocationCause::{AuthenticatorDeleted, NamespaceDeleted, UserDeleted, UserDisabled};
        let end = revocation.at.plus(DENIED_FOR);
        match (revocation.cause, &revocation.revoked) {
            (UserDisabled, Revoked::User(user)) => self.deny(user, FOR_GOOD),
            // The log does not say whether a disabled user was enabled again, so each deletion replaces the earlier mark.
            (UserDeleted | AuthenticatorDeleted | NamespaceDeleted, Revoked::User(user)) => {
                let owners = self.users.entry(user.user_id.clone()).or_default();
                *owners.end_mut(user.owner()) = end;
            }
            (UserDeleted, Revoked::Owner(owner)) => {
                let owners = self.all_users.entry(owner.namespace().to_owned()).or_default();
                *owners.end_mut(owner.clone()) = end;
            }
            (AuthenticatorDeleted, Revoked::Owner(owner)) => {
                self.deleted_authenticators
                    .insert(owner.authenticator(), revocation.moment());
            }
            _ => {}
        }
    }

    fn add_revocation(&mut self, revocation: Revocation) {
        let moment = revocation.moment();
        match revocation.revoked {
            Revoked::User(user) => {
                self.revoked_users.insert(user, moment);
            }
            Revoked::Owner(owner) => {
                self.revoked_owners.insert(owner, moment);
            }
            Revoked::Ban { .. } => {}
        }
    }

    fn add_change(&mut self, moment: Moment, change: Version1Change) {
        match change {
            Version1Change::AuthenticatorDeleted(key) => {
                self.deleted_authenticators.insert(key, moment);
            }
            Version1Change::UserDisabled(user) => self.deny(&user, FOR_GOOD),
            Version1Change::UserDeleted(user) => self.deny(&user, moment.at.plus(DENIED_FOR)),
            Version1Change::UserEnabled(user) => {
                if let Some(owners) = self.users.get_mut(&user.user_id) {
                    *owners.end_mut(user.owner()) = Timestamp::default();
                }
            }
        }
    }

    fn deny(&mut self, user: &UserKey, end: Timestamp) {
        let owners = self.users.entry(user.user_id.clone()).or_default();
        let known = owners.end_mut(user.owner());
        *known = end.max(*known);
    }
}
