//! Creates, changes, orders and deletes authenticators.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use portcullis_model::auth::{
    AuthenticatorKey, AuthenticatorRecord, ClusterSettings, Feature, NoAuthenticator, OnFailure, UserOwner,
};
use serde::{Deserialize, Serialize};

use super::{ApplyResult, Definition, Secrets, check_name};
use crate::encryption::secrets;
use crate::encryption::secrets::SecretField;
use crate::error::StoreError;
use crate::history::action::ChangeAction;
use crate::history::changes::{ChangeSummary, VersionedObject};
use crate::operators::records::Role;
use crate::revocations;
use crate::revocations::log::{RevocationCause, Revoked};
use crate::revocations::validity;
use crate::state::key;
use crate::state::transaction::{ApplyError, Transaction};
use crate::writes::reply::{Refusal, Reply, shortened};

/// A refusal lists this many ids, and only counts the rest.
const MAX_LISTED: usize = 10;

/// New values for some fields of an authenticator.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuthenticatorChange {
    /// Replaces all settings.
    pub settings: Option<String>,
    /// Empty: no precondition.
    pub precondition: Option<String>,
    pub on_failure: Option<OnFailure>,
    #[serde(default, with = "portcullis_model::auth::encoding::duration")]
    pub timeout: Option<Duration>,
    pub enabled: Option<bool>,
}

/// Leaves out the settings, which can contain secrets.
impl fmt::Debug for AuthenticatorChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AuthenticatorChange")
            .field("enabled", &self.enabled)
            .finish_non_exhaustive()
    }
}

/// A place in a chain.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Position {
    Front,
    Rear,
    Before(String),
    After(String),
}

/// Adds an authenticator at the end of its chain. Its revision, time and author are set when it is applied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateAuthenticator(pub Box<AuthenticatorRecord>);

impl Definition for CreateAuthenticator {
    const SINCE: u32 = 1;
    const ROLE: Option<Role> = Some(Role::Editor);
    const SECRETS: Secrets<Self> = Some(|command| vec![secrets::settings(&mut command.0)]);

    fn summary(&self) -> Option<ChangeSummary> {
        Some(ChangeSummary::new(
            ChangeAction::CreatedAuthenticator,
            self.0.key.clone(),
            "",
        ))
    }

    fn versioned_objects(&self) -> Vec<VersionedObject> {
        with_order(&self.0.key)
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        let mut record = AuthenticatorRecord::clone(&self.0);
        let AuthenticatorKey { chain, id } = record.key.clone();
        check_name("chain", &chain)?;
        check_name("id", &id)?;
        check_name("mechanism", &record.mechanism)?;
        let key = key::authenticator(&chain, &id);
        if tx.exists(&key) {
            return Err(Refusal::already_exists("authenticator", &id).into());
        }
        announce_if_closing(tx, &record)?;
        put(tx, key, &mut record)?;
        validity::end_logins(tx, &record.key)?;
        let mut ids = order(tx, &chain)?;
        ids.push(id);
        set_order(tx, &chain, &ids)
    }

    fn reply(&self, tx: &Transaction<'_>) -> Result<Option<Self::Reply>, StoreError> {
        stored(tx, &self.0.key)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateAuthenticator {
    pub key: AuthenticatorKey,
    pub change: AuthenticatorChange,
}

impl Definition for UpdateAuthenticator {
    const SINCE: u32 = 1;
    const ROLE: Option<Role> = Some(Role::Editor);
    const SECRETS: Secrets<Self> = Some(|command| {
        let settings = command.change.settings.iter_mut();
        settings.map(|text| SecretField::settings(&command.key, text)).collect()
    });
    const IS_ALLOWED_ON_LOW_DISK: bool = true;

    fn summary(&self) -> Option<ChangeSummary> {
        let action = match (&self.change.settings, self.change.enabled) {
            (None, Some(true)) => ChangeAction::EnabledAuthenticator,
            (None, Some(false)) => ChangeAction::DisabledAuthenticator,
            _ => ChangeAction::ChangedAuthenticator,
        };
        Some(ChangeSummary::new(action, self.key.clone(), ""))
    }

    fn versioned_objects(&self) -> Vec<VersionedObject> {
        vec![VersionedObject::Authenticator(self.key.clone())]
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        let AuthenticatorKey { chain, id } = &self.key;
        let key = key::authenticator(chain, id);
        let mut record: AuthenticatorRecord = tx.require("authenticator", id, &key)?;
        tx.check_revision("authenticator", id, record.revision)?;
        let AuthenticatorChange {
            settings,
            precondition,
            on_failure,
            timeout,
            enabled,
        } = self.change.clone();
        record.settings = settings.unwrap_or(record.settings);
        record.precondition = precondition.unwrap_or(record.precondition);
        record.on_failure = on_failure.unwrap_or(record.on_failure);
        record.timeout = timeout.unwrap_or(record.timeout);
        if enabled == Some(true) {
            announce_if_closing(
                tx,
                &AuthenticatorRecord {
                    enabled: true,
                    ..record.clone()
                },
            )?;
        }
        if tx.has(Feature::Tickets) && record.enabled && enabled == Some(false) && !record.is_rule_source() {
            revocations::record(
                tx,
                RevocationCause::LoginsEnded,
                Revoked::Owner(self.key.clone().into()),
            )?;
        }
        record.enabled = enabled.unwrap_or(record.enabled);
        put(tx, key, &mut record)?;
        Ok(Reply::Done)
    }

    fn reply(&self, tx: &Transaction<'_>) -> Result<Option<Self::Reply>, StoreError> {
        stored(tx, &self.key)
    }
}

/// Deletes an authenticator with its users. Accepted if it does not exist.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteAuthenticator {
    pub key: AuthenticatorKey,
}

impl Definition for DeleteAuthenticator {
    const SINCE: u32 = 1;
    const ROLE: Option<Role> = Some(Role::Editor);
    const SECRETS: Secrets<Self> = None;
    const IS_ALLOWED_ON_LOW_DISK: bool = true;

    fn summary(&self) -> Option<ChangeSummary> {
        Some(ChangeSummary::new(
            ChangeAction::DeletedAuthenticator,
            self.key.clone(),
            "",
        ))
    }

    fn versioned_objects(&self) -> Vec<VersionedObject> {
        with_order(&self.key)
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        let owner = &UserOwner::from(self.key.clone());
        let AuthenticatorKey { chain, id } = &self.key;
        let key = key::authenticator(chain, id);
        let Some(record) = tx.get::<AuthenticatorRecord>(&key)? else {
            return Ok(Reply::AuthenticatorDeleted {
                existed: false,
                users: 0,
            });
        };
        tx.check_revision("authenticator", id, record.revision)?;
        let mut users = tx.keys_with(&key::users_of(owner))?;
        users.extend(tx.keys_with(&key::namespaces_of(chain, id))?);
        let deleted = if record.is_rule_source() {
            // A rule source has admitted no client, so brokers get no revocation.
            0
        } else {
            super::users::remove_all(tx, owner, users, RevocationCause::AuthenticatorDeleted)?
        };
        tx.remove(key);
        tx.remove(key::bootstraps(&self.key));
        for piece in tx.keys_with(&key::files_of(&self.key))? {
            tx.remove(piece);
        }
        if tx.has(Feature::Tickets) {
            tx.remove(key::valid_from(&self.key));
        }
        let mut ids = order(tx, chain)?;
        ids.retain(|other| other != id);
        set_order(tx, chain, &ids)?;
        Ok(Reply::AuthenticatorDeleted {
            existed: true,
            users: deleted,
        })
    }

    fn is_other_change(&self, tx: &Transaction<'_>, first: &Reply) -> Option<bool> {
        // Deleting a missing authenticator has left no summary to compare with.
        if matches!(first, Reply::AuthenticatorDeleted { existed: false, .. }) {
            return Some(tx.exists(&key::authenticator(&self.key.chain, &self.key.id)));
        }
        None
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveAuthenticator {
    pub key: AuthenticatorKey,
    pub position: Position,
}

impl Definition for MoveAuthenticator {
    const SINCE: u32 = 1;
    const ROLE: Option<Role> = Some(Role::Editor);
    const SECRETS: Secrets<Self> = None;

    fn summary(&self) -> Option<ChangeSummary> {
        Some(ChangeSummary::new(
            ChangeAction::MovedAuthenticator,
            self.key.clone(),
            "",
        ))
    }

    fn versioned_objects(&self) -> Vec<VersionedObject> {
        vec![VersionedObject::Order(self.key.chain.clone())]
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        let AuthenticatorKey { chain, id } = &self.key;
        let mut ids = order(tx, chain)?;
        let from = position_of(&ids, id)?;
        let moved = ids.remove(from);
        let to = match &self.position {
            Position::Front => 0,
            Position::Rear => ids.len(),
            Position::Before(other) | Position::After(other) if other == id => {
                return Err(Refusal::invalid("position", "must name another authenticator").into());
            }
            Position::Before(other) => position_of(&ids, other)?,
            Position::After(other) => position_of(&ids, other)? + 1,
        };
        ids.insert(to, moved);
        set_order(tx, chain, &ids)
    }

    fn reply(&self, tx: &Transaction<'_>) -> Result<Option<Self::Reply>, StoreError> {
        chain(tx, &self.key.chain).map(Some)
    }
}

/// Sets the order of a chain. Refused unless `ids` names each authenticator once, and the present order is `expected`, if given.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReorderAuthenticators {
    pub chain: String,
    pub ids: Vec<String>,
    /// The order that the caller has seen.
    pub expected: Option<Vec<String>>,
}

impl Definition for ReorderAuthenticators {
    const SINCE: u32 = 1;
    const ROLE: Option<Role> = Some(Role::Editor);
    const SECRETS: Secrets<Self> = None;

    fn summary(&self) -> Option<ChangeSummary> {
        Some(ChangeSummary::of_chain(ChangeAction::ReorderedChain, &self.chain))
    }

    fn versioned_objects(&self) -> Vec<VersionedObject> {
        vec![VersionedObject::Order(self.chain.clone())]
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        let Self { chain, ids, expected } = self;
        let present = order(tx, chain)?;
        if present.is_empty() {
            return Err(Refusal::not_found("chain", chain).into());
        }
        if expected.as_ref().is_some_and(|expected| *expected != present) {
            return Err(Refusal::invalid("expected", "is no longer the order of the chain").into());
        }
        check_permutation(&present, ids)?;
        set_order(tx, chain, ids)
    }

    fn reply(&self, tx: &Transaction<'_>) -> Result<Option<Self::Reply>, StoreError> {
        chain(tx, &self.chain).map(Some)
    }
}

fn with_order(key: &AuthenticatorKey) -> Vec<VersionedObject> {
    vec![
        VersionedObject::Authenticator(key.clone()),
        VersionedObject::Order(key.chain.clone()),
    ]
}

fn stored(tx: &Transaction<'_>, key: &AuthenticatorKey) -> Result<Option<Box<AuthenticatorRecord>>, StoreError> {
    tx.get(&key::authenticator(&key.chain, &key.id))
}

fn chain(tx: &Transaction<'_>, chain: &str) -> Result<Vec<AuthenticatorRecord>, StoreError> {
    let ids = order(tx, chain)?.into_iter();
    ids.filter_map(|id| tx.get(&key::authenticator(chain, &id)).transpose())
        .collect()
}

fn put(tx: &mut Transaction<'_>, key: Vec<u8>, record: &mut AuthenticatorRecord) -> Result<(), ApplyError> {
    record.revision = tx.index;
    record.updated_at = tx.at;
    tx.author().clone_into(&mut record.updated_by);
    tx.put("settings", key, record)
}

fn order(tx: &Transaction<'_>, chain: &str) -> Result<Vec<String>, StoreError> {
    Ok(tx.get(&key::chain(chain))?.unwrap_or_default())
}

/// A chain without authenticators does not exist. An order that stays the same is not written, because nodes compare all
/// authenticators after a change.
fn set_order(tx: &mut Transaction<'_>, chain: &str, ids: &[String]) -> ApplyResult {
    if ids.is_empty() {
        tx.remove(key::chain(chain));
    } else if order(tx, chain)? != ids {
        tx.put("chain", key::chain(chain), &ids)?;
    }
    Ok(Reply::Done)
}

fn position_of(ids: &[String], id: &str) -> Result<usize, Refusal> {
    let position = ids.iter().position(|other| other == id);
    position.ok_or_else(|| Refusal::not_found("authenticator", id))
}

fn check_permutation(present: &[String], ids: &[String]) -> Result<(), Refusal> {
    let mut given = BTreeSet::new();
    let twice: BTreeSet<_> = ids.iter().filter(|id| !given.insert(*id)).collect();
    let present: BTreeSet<_> = present.iter().collect();
    let errors = [
        ("missing", &present - &given),
        ("unknown", &given - &present),
        ("named twice", twice),
    ];
    let errors = errors.iter().filter(|(_, ids)| !ids.is_empty());
    let errors: Vec<_> = errors.map(|(error, ids)| format!("{error}: {}", list(ids))).collect();
    if errors.is_empty() {
        Ok(())
    } else {
        Err(Refusal::invalid("ids", errors.join("; ")))
    }
}

fn list(ids: &BTreeSet<&String>) -> String {
    let listed = ids.iter().take(MAX_LISTED).map(|id| format!("`{}`", shortened(id)));
    let mut list = listed.collect::<Vec<_>>().join(", ");
    if ids.len() > MAX_LISTED {
        list += &format!(" and {} more", ids.len() - MAX_LISTED);
    }
    list
}

/// The first enabled authenticator of a chain ends the logins that the open chain has admitted. Call this before it is stored.
fn announce_if_closing(tx: &mut Transaction<'_>, record: &AuthenticatorRecord) -> Result<(), StoreError> {
    let decides = |record: &AuthenticatorRecord| record.enabled && !record.is_rule_source();
    if !tx.has(Feature::ClosingChains) || !decides(record) {
        return Ok(());
    }
    let settings: ClusterSettings = tx.get(&[key::SETTINGS])?.unwrap_or_default();
    let all = tx.list::<AuthenticatorRecord>(key::AUTHENTICATORS)?;
    let is_closed = all
        .iter()
        .any(|(_, other)| other.key.chain == record.key.chain && decides(other));
    if is_closed || settings.no_authenticator == NoAuthenticator::Deny {
        return Ok(());
    }
    revocations::record(
        tx,
        RevocationCause::LoginsEnded,
        Revoked::Owner(record.key.clone().into()),
    )
}
