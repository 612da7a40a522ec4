//! The records that say which logins are still valid. A cluster has them from version 3 on.
//!
//! A user has its moment in its own record. Authenticators and deleted namespaces have theirs in tables of their own.

use portcullis_model::auth::{AuthenticatorKey, Feature, Moment, RuleSet, Since, Timestamp, UserRecord, is_unset};
use serde::{Deserialize, Serialize};

use crate::error::StoreError;
use crate::handle::Store;
use crate::history::action::ChangeAction;
use crate::state::key;
use crate::state::transaction::{ApplyError, Transaction};

/// What the connected clients of an authenticator depend on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AuthenticatorState {
    pub is_enabled: bool,
    /// Earlier logins by a token or a backend are not valid.
    pub valid_from: Moment,
}

/// The last deletion of a namespace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamespaceDeletion {
    pub moment: Moment,
    /// The namespace has got a user, a rule or an operator since.
    pub is_created_again: bool,
    /// Set at a site, where one revision can have the deletion together with earlier and later changes.
    #[serde(default, skip_serializing_if = "is_unset", with = "Since::<4>")]
    pub time_at_centre: Option<Timestamp>,
}

impl NamespaceDeletion {
    /// Whether the set was last written after this deletion.
    pub fn precedes(&self, set: &RuleSet) -> bool {
        match self.time_at_centre {
            Some(deleted_at) => deleted_at < set.updated_at,
            None => self.moment.revision < set.revision,
        }
    }
}

impl Store {
    /// `None` if the authenticator does not exist.
    pub fn authenticator_state(&self, chain: &str, id: &str) -> Option<AuthenticatorState> {
        let decoded = self.view().decoded.load();
        decoded.authenticator_states.get(chain)?.get(id).copied()
    }

    pub fn namespace_deletion(&self, namespace: &str) -> Option<NamespaceDeletion> {
        self.get(&key::deleted_namespace(namespace))
    }

    /// Whether something of this namespace and this time has belonged to a tenant that is deleted.
    pub fn is_of_deleted_tenant(&self, namespace: &str, at: Timestamp) -> bool {
        !namespace.is_empty()
            && self
                .namespace_deletion(namespace)
                .is_some_and(|deletion| at <= deletion.moment.at)
    }

    /// When the cluster was finalised to [`Feature::Tickets`]. `None` before that, and if no client can have logged in earlier.
    pub fn upgraded_to_tickets(&self) -> Option<Moment> {
        self.view().decoded.load().upgraded_to_tickets
    }

    /// The moment before which the logins of a user are not valid. `None` if the record is too old to say.
    pub fn valid_from(&self, user: &UserRecord) -> Option<Moment> {
        let decoded = self.view().decoded.load();
        let moment = user.logins_valid_from();
        let upgrade = decoded.upgraded_to_tickets.unwrap_or_default();
        (Feature::Tickets.is_in(decoded.cluster_version) && moment.revision > upgrade.revision).then_some(moment)
    }

    /// Returns the id and the time of removal of each node that may not know that it was removed.
    pub fn unconfirmed_removals(&self) -> Vec<(u64, Timestamp)> {
        let keys = self.view().keys_with(&[key::UNCONFIRMED_REMOVALS]).unwrap_or_default();
        keys.iter()
            .filter_map(|key| Some((key::number(key)?, self.get(key)?)))
            .collect()
    }

    /// The revision at which a node was removed. `None` if it was not, or if that change is no longer recorded.
    pub fn removal_revision(&self, node: u64) -> Option<u64> {
        if !self.is_retired(node) {
            return None;
        }
        let name = node.to_string();
        let texts = [ChangeAction::RemovedNode.text()];
        let mut changes = self.changes_containing(&texts);
        let removal =
            changes.find(|change| ChangeAction::RemovedNode.is(&change.summary.action) && change.summary.name == name);
        removal.map(|change| change.revision)
    }

    /// A user for decisions about its connected clients. Its password stays encrypted, which saves time.
    pub fn connected_user(&self, chain: &str, owner: &str, user_id: &str) -> Option<UserRecord> {
        self.get(&key::user(chain, owner, user_id))
    }
}

impl Transaction<'_> {
    pub(crate) const fn moment(&self) -> Moment {
        Moment {
            revision: self.index,
            at: self.at,
        }
    }

    pub(crate) const fn has(&self, feature: Feature) -> bool {
        feature.is_in(self.version)
    }
}

/// The value of `valid_from` for a change of this user that leaves its clients connected.
pub(crate) fn keeping_logins(tx: &Transaction<'_>, user: &UserRecord) -> Moment {
    if tx.has(Feature::Tickets) {
        user.logins_valid_from()
    } else {
        Moment::default()
    }
}

/// Ends the logins that an authenticator with this id has allowed so far.
pub(crate) fn end_logins(tx: &mut Transaction<'_>, authenticator: &AuthenticatorKey) -> Result<(), ApplyError> {
    if !tx.has(Feature::Tickets) {
        return Ok(());
    }
    let moment = tx.moment();
    tx.put("id", key::valid_from(authenticator), &moment)
}

pub(crate) fn record_namespace_deletion(tx: &mut Transaction<'_>, namespace: &str) -> Result<(), ApplyError> {
    let deletion = NamespaceDeletion {
        moment: tx.moment(),
        is_created_again: false,
        time_at_centre: None,
    };
    tx.put("namespace", key::deleted_namespace(namespace), &deletion)
}

/// Marks a deleted namespace as created again when it gets a user, a rule or an operator. A ban must not count, because it would let other clients in.
pub(crate) fn create_namespace(tx: &mut Transaction<'_>, namespace: &str) -> Result<(), ApplyError> {
    if namespace.is_empty() {
        return Ok(());
    }
    let key = key::deleted_namespace(namespace);
    let deletion: Option<NamespaceDeletion> = tx.get(&key)?;
    let Some(mut deletion) = deletion.filter(|deletion| !deletion.is_created_again) else {
        return Ok(());
    };
    deletion.is_created_again = true;
    tx.put("namespace", key, &deletion)
}

/// Records when the cluster gets [`Feature::Tickets`], if clients can have logged in before.
pub(crate) fn record_upgrade(tx: &mut Transaction<'_>) -> Result<(), StoreError> {
    if !tx.keys_with(&[key::AUTHENTICATORS])?.is_empty() {
        let moment = crate::state::value::encode(&tx.moment())?;
        tx.set(vec![key::UPGRADED_TO_TICKETS], Some(moment));
    }
    Ok(())
}
