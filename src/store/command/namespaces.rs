//! Deletes a namespace with all that belongs to it, so that nothing comes back with a later one of the same name.

use portcullis_model::auth::{AuthenticatorRecord, Feature, UserOwner};
use serde::{Deserialize, Serialize};

use super::{
    ApplyResult, Definition, DeleteSite, Secrets, check_name, check_namespace, deleted_users, rule_sets, sessions,
    users,
};
use crate::error::StoreError;
use crate::history::action::ChangeAction;
use crate::history::changes::ChangeSummary;
use crate::operators::records::{AccountRecord, OperatorRecord, Role};
use crate::revocations;
use crate::revocations::log::{RevocationCause, Revoked};
use crate::revocations::validity;
use crate::sites::SiteRecord;
use crate::state::key;
use crate::state::transaction::{ApplyError, Transaction};
use crate::writes::reply::{Refusal, Reply};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteNamespace(pub String);

impl Definition for DeleteNamespace {
    const SINCE: u32 = 2;
    const ROLE: Option<Role> = Some(Role::Admin);
    const SECRETS: Secrets<Self> = None;
    const IS_ALLOWED_ON_LOW_DISK: bool = true;

    fn summary(&self) -> Option<ChangeSummary> {
        Some(ChangeSummary::of_cluster(ChangeAction::DeletedNamespace, &self.0))
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        let Self(name) = self;
        let removed = remove_all(tx, name)?;
        if removed.users == 0 && removed.others == 0 {
            return Err(Refusal::not_found("namespace", name).into());
        }
        end_logins(tx, name, removed.users)
    }
}

/// Deletes a namespace that tokens or backends have named. It need not have anything stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteNamespaceOfTokens(pub String);

impl Definition for DeleteNamespaceOfTokens {
    const SINCE: u32 = Feature::NamespacesOfTokens.version();
    const ROLE: Option<Role> = Some(Role::Admin);
    const SECRETS: Secrets<Self> = None;
    const IS_ALLOWED_ON_LOW_DISK: bool = true;

    fn summary(&self) -> Option<ChangeSummary> {
        Some(ChangeSummary::of_cluster(ChangeAction::DeletedNamespace, &self.0))
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        let Self(name) = self;
        let removed = remove_all(tx, name)?;
        end_logins(tx, name, removed.users)
    }
}

struct RemovedCounts {
    users: u64,
    others: usize,
}

fn remove_all(tx: &mut Transaction<'_>, name: &str) -> Result<RemovedCounts, ApplyError> {
    check_name("namespace", name)?;
    check_namespace(name)?;
    Ok(RemovedCounts {
        users: remove_users(tx, name)?,
        others: remove_rule_sets(tx, name)?
            + remove_bans(tx, name)?
            + remove_operators(tx, name)?
            + remove_sites(tx, name)?,
    })
}

fn end_logins(tx: &mut Transaction<'_>, name: &str, deleted: u64) -> ApplyResult {
    if tx.has(Feature::Tickets) {
        validity::record_namespace_deletion(tx, name)?;
        let in_all_chains = UserOwner::whole_namespace(name);
        revocations::record(tx, RevocationCause::NamespaceDeleted, Revoked::Owner(in_all_chains))?;
    }
    Ok(Reply::UsersDeleted { deleted, missing: 0 })
}

/// Returns the number of removed users.
fn remove_users(tx: &mut Transaction<'_>, name: &str) -> Result<u64, StoreError> {
    let mut deleted = 0;
    for (_, authenticator) in tx.list::<AuthenticatorRecord>(key::AUTHENTICATORS)? {
        let owner = UserOwner::new(&authenticator.key, name);
        let keys = tx.keys_with(&key::users_of(&owner))?;
        if !keys.is_empty() {
            deleted += users::remove_all(tx, &owner, keys, RevocationCause::NamespaceDeleted)?;
        }
    }
    deleted_users::drop_of_namespace(tx, name)?;
    Ok(deleted)
}

/// Returns the number of removed sets.
fn remove_rule_sets(tx: &mut Transaction<'_>, name: &str) -> Result<usize, ApplyError> {
    let mut removed = 0;
    for key in tx.keys_with(&[key::RULE_SETS])? {
        if let Some(set) = key::to_rule_set(&key).filter(|set| set.namespace == name) {
            rule_sets::remove(tx, set.kind, key)?;
            removed += 1;
        }
    }
    Ok(removed)
}

/// Returns the number of removed bans.
fn remove_bans(tx: &mut Transaction<'_>, name: &str) -> Result<usize, StoreError> {
    let keys = tx.keys_with(&key::bans_of(name))?;
    let removed = keys.len();
    for key in keys {
        tx.remove(key);
    }
    Ok(removed)
}

/// Returns the number of removed API keys and accounts.
fn remove_operators(tx: &mut Transaction<'_>, name: &str) -> Result<usize, ApplyError> {
    let mut removed = 0;
    for (key, operator) in tx.list::<OperatorRecord>(key::OPERATORS)? {
        if operator.scope.namespace.as_deref() == Some(name) {
            tx.remove(key);
            removed += 1;
        }
    }
    for (key, account) in tx.list::<AccountRecord>(key::ACCOUNTS)? {
        if account.namespace.as_deref() == Some(name) {
            sessions::end_all_except(tx, &account.name, None)?;
            tx.remove(key);
            removed += 1;
        }
    }
    Ok(removed)
}

/// Returns the number of removed sites.
fn remove_sites(tx: &mut Transaction<'_>, name: &str) -> Result<usize, ApplyError> {
    if !tx.has(Feature::UnattendedSites) {
        return Ok(0);
    }
    let mut removed = 0;
    for (_, site) in tx.list::<SiteRecord>(key::SITES)? {
        if site.terms.scope.namespace.as_deref() == Some(name) {
            DeleteSite { name: site.name }.apply(tx)?;
            removed += 1;
        }
    }
    Ok(removed)
}
