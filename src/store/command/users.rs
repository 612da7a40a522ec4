//! Creates, changes and deletes users.

use std::collections::BTreeSet;

use portcullis_model::auth::{
    Feature, Moment, NewUser, OldPassword, PasswordRecord, UserChange, UserKey, UserOwner, UserRecord,
};
use serde::{Deserialize, Serialize};

use super::{ApplyResult, Definition, Secrets, check_name, check_namespace, deleted_users};
use crate::encryption::secrets::SecretField;
use crate::error::StoreError;
use crate::history::action::ChangeAction;
use crate::history::changes::{ChangeSummary, named};
use crate::operators::records::Role;
use crate::revocations;
use crate::revocations::log::{MAX_NAMED_USERS, RevocationCause, Revoked};
use crate::revocations::validity;
use crate::state::transaction::{ApplyError, Transaction};
use crate::state::{key, value};
use crate::writes::reply::{Refusal, Reply, shortened};
use crate::writes::typed_reply::WrittenUser;

/// A stronger hash of the same password.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PasswordUpgrade {
    pub user_id: String,
    /// The revision of the user when the password was verified.
    pub if_revision: u64,
    pub password: PasswordRecord,
}

/// Creates all users or none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateUsers {
    pub users: Vec<(UserKey, NewUser)>,
}

impl Definition for CreateUsers {
    const SINCE: u32 = 1;
    const IS_QUICK: bool = true;
    const ROLE: Option<Role> = Some(Role::Editor);
    const SECRETS: Secrets<Self> = Some(|command| {
        let users = command.users.iter_mut();
        users
            .map(|(key, user)| SecretField::password(to_key(key), &mut user.password))
            .collect()
    });

    fn summary(&self) -> Option<ChangeSummary> {
        let ((first, _), others) = self.users.split_first()?;
        let others = others
            .iter()
            .map(|(key, _)| Some(format!("also in {}", key.authenticator)));
        let superuser = named(self.users.iter().any(|(_, user)| user.is_superuser), "superuser");
        Some(
            ChangeSummary::new(ChangeAction::CreatedUser, first.owner(), &first.user_id)
                .with_detail(others.chain([superuser])),
        )
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        let Self { users } = self;
        for (user_key, user) in users {
            insert(tx, user_key, &record(tx, user)).map_err(|error| match error {
                // Users that are created together can share a name, so the authenticator matters.
                ApplyError::Refused(Refusal::AlreadyExists { name, .. }) if users.len() > 1 => Refusal::UserExists {
                    user_id: name,
                    authenticator: shortened(&user_key.authenticator),
                }
                .into(),
                error => error,
            })?;
        }
        Ok(Reply::Done)
    }

    fn reply(&self, tx: &Transaction<'_>) -> Result<Option<Self::Reply>, StoreError> {
        self.users.first().map_or(Ok(None), |(key, _)| stored(tx, key))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateUser {
    pub key: UserKey,
    /// Without the box, every [`Command`](super::Command) would be almost twice as large.
    pub change: Box<UserChange>,
}

impl Definition for UpdateUser {
    const SINCE: u32 = 1;
    const IS_QUICK: bool = true;
    const ROLE: Option<Role> = Some(Role::Editor);
    const SECRETS: Secrets<Self> = Some(|command| {
        let hash = command.change.password.iter_mut();
        hash.map(|hash| SecretField::password(to_key(&command.key), hash))
            .collect()
    });
    const IS_ALLOWED_ON_LOW_DISK: bool = true;

    fn summary(&self) -> Option<ChangeSummary> {
        let Self { key, change } = self;
        let detail = [
            named(change.password.is_some(), "password"),
            change
                .is_superuser
                .map(|is_superuser| if is_superuser { "superuser" } else { "no superuser" }.to_owned()),
            change
                .disabled
                .map(|is_disabled| if is_disabled { "disabled" } else { "enabled" }.to_owned()),
            named(change.expires_at.is_some(), "expiry"),
            named(change.attributes.is_some(), "attributes"),
            named(change.acl.is_some(), "permissions"),
        ];
        let added = change.added_fields().map(|name| Some(name.replace('_', " ")));
        let detail = detail.into_iter().chain(added);
        Some(ChangeSummary::new(ChangeAction::ChangedUser, key.owner(), &key.user_id).with_detail(detail))
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        let Self { key: user_key, change } = self;
        let user: UserRecord = tx.require("user", &user_key.user_id, &to_key(user_key))?;
        tx.check_revision("user", &user_key.user_id, user.revision)?;
        update(tx, user_key, user, change)?;
        Ok(Reply::Done)
    }

    fn reply(&self, tx: &Transaction<'_>) -> Result<Option<Self::Reply>, StoreError> {
        stored(tx, &self.key)
    }
}

/// Changes a stored user, and revokes its clients if it is disabled or gets another password.
pub(super) fn update(
    tx: &mut Transaction<'_>,
    user_key: &UserKey,
    user: UserRecord,
    change: &UserChange,
) -> Result<(), ApplyError> {
    let was_disabled = user.disabled;
    let valid_from = validity::keeping_logins(tx, &user);
    let mut user = user.changed(change.clone(), tx.index, tx.at);
    user.valid_from = valid_from;
    if change.password.is_some() {
        user.old_password = OldPassword::default();
        user.valid_from = Moment::default();
        user.weaker_hash = 0;
    }
    if user.disabled && !was_disabled {
        revocations::record(tx, RevocationCause::UserDisabled, Revoked::User(user_key.clone()))?;
    } else if change.password.is_some() {
        revocations::record(tx, RevocationCause::PasswordReplaced, Revoked::User(user_key.clone()))?;
    }
    tx.put("attributes", to_key(user_key), &user)
}

/// Deletes a user. `can_restore` keeps the user for [`RestoreUser`](super::RestoreUser), for half an hour.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteUser {
    pub key: UserKey,
    pub can_restore: bool,
}

impl Definition for DeleteUser {
    const SINCE: u32 = 1;
    const IS_QUICK: bool = true;
    const ROLE: Option<Role> = Some(Role::Editor);
    const SECRETS: Secrets<Self> = None;
    const IS_ALLOWED_ON_LOW_DISK: bool = true;

    fn summary(&self) -> Option<ChangeSummary> {
        Some(ChangeSummary::new(
            ChangeAction::DeletedUser,
            self.key.owner(),
            &self.key.user_id,
        ))
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        let user_key = &self.key;
        let key = to_key(user_key);
        let user: UserRecord = tx.require("user", &user_key.user_id, &key)?;
        tx.check_revision("user", &user_key.user_id, user.revision)?;
        if self.can_restore {
            deleted_users::keep(tx, user_key, user)?;
        }
        tx.remove(key);
        revocations::record(tx, RevocationCause::UserDeleted, Revoked::User(user_key.clone()))?;
        Ok(Reply::Done)
    }
}

/// Deletes several users. Users that do not exist are counted in the reply.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteUsers {
    pub owner: UserOwner,
    pub user_ids: Vec<String>,
}

impl Definition for DeleteUsers {
    const SINCE: u32 = 1;
    const ROLE: Option<Role> = Some(Role::Editor);
    const SECRETS: Secrets<Self> = None;
    const IS_ALLOWED_ON_LOW_DISK: bool = true;

    fn summary(&self) -> Option<ChangeSummary> {
        let detail = self.user_ids.iter().cloned().map(Some);
        Some(ChangeSummary::new(ChangeAction::DeletedUsers, self.owner.clone(), "").with_detail(detail))
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        let Self { owner, user_ids } = self;
        check_authenticator(tx, owner)?;
        let mut deleted = 0;
        let mut missing = 0;
        for user_id in user_ids {
            let key = key::user(owner.chain(), owner.stored_id(), user_id);
            if tx.exists(&key) {
                tx.remove(key);
                revocations::record(tx, RevocationCause::UserDeleted, Revoked::User(owner.user(user_id)))?;
                deleted += 1;
            } else {
                missing += 1;
            }
        }
        Ok(Reply::UsersDeleted { deleted, missing })
    }
}

/// Replaces weak password hashes after logins. Skips users that have changed since.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpgradePasswords {
    pub owner: UserOwner,
    pub upgrades: Vec<PasswordUpgrade>,
}

impl Definition for UpgradePasswords {
    const SINCE: u32 = 1;
    const ROLE: Option<Role> = Some(Role::Admin);
    const SECRETS: Secrets<Self> = Some(|command| {
        let upgrades = command.upgrades.iter_mut();
        upgrades
            .map(|user| SecretField::password(to_key(&command.owner.user(&user.user_id)), &mut user.password))
            .collect()
    });

    fn summary(&self) -> Option<ChangeSummary> {
        None
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        let Self { owner, upgrades } = self;
        for upgrade in upgrades {
            let key = key::user(owner.chain(), owner.stored_id(), &upgrade.user_id);
            let user: Option<UserRecord> = tx.get(&key)?;
            // A user that has changed since the login can have another password.
            let Some(user) = user.filter(|user| user.revision == upgrade.if_revision) else {
                continue;
            };
            let is_first_upgrade = tx.has(Feature::Tickets) && user.weaker_hash == 0;
            let user = UserRecord {
                password: upgrade.password.clone(),
                valid_from: validity::keeping_logins(tx, &user),
                weaker_hash: if is_first_upgrade {
                    digest(&user.password)
                } else {
                    user.weaker_hash
                },
                revision: tx.index,
                updated_at: tx.at,
                ..user
            };
            tx.put("password", key, &user)?;
        }
        Ok(Reply::Done)
    }
}

/// Recognises an encrypted hash when it is imported again.
pub fn digest(password: &PasswordRecord) -> u64 {
    value::hash(&[], password.expose().as_bytes())
}

/// Stores a new user. Refuses a name that exists.
pub(super) fn insert(tx: &mut Transaction<'_>, user_key: &UserKey, user: &UserRecord) -> Result<(), ApplyError> {
    check_name("user_id", &user_key.user_id)?;
    check_authenticator(tx, &user_key.owner())?;
    let key = to_key(user_key);
    if tx.exists(&key) {
        return Err(Refusal::already_exists("user", &user_key.user_id).into());
    }
    validity::create_namespace(tx, user_key.owner().namespace())?;
    tx.put("attributes", key, user)
}

/// Refuses an authenticator that does not exist.
pub(super) fn check_authenticator(tx: &Transaction<'_>, owner: &UserOwner) -> Result<(), Refusal> {
    check_name("chain", owner.chain())?;
    check_name("authenticator", owner.stored_id())?;
    // Nodes of release 0.1.0 know no namespaces, and must get the same result.
    let id = if !tx.has(Feature::NumberedFields) {
        owner.stored_id()
    } else {
        owner.authenticator_id()
    };
    if id != owner.stored_id() {
        check_name("namespace", owner.namespace())?;
        check_namespace(owner.namespace())?;
    }
    if tx.exists(&key::authenticator(owner.chain(), id)) {
        Ok(())
    } else {
        Err(Refusal::not_found("authenticator", id))
    }
}

/// Deletes the users of an authenticator or a namespace, and revokes all its clients. Returns the number of users.
pub(super) fn remove_all(
    tx: &mut Transaction<'_>,
    owner: &UserOwner,
    keys: BTreeSet<Vec<u8>>,
    cause: RevocationCause,
) -> Result<u64, StoreError> {
    let count = keys.len();
    for key in keys {
        if count <= MAX_NAMED_USERS
            && let Some(user) = key::to_user(&key)
        {
            revocations::record(tx, cause, Revoked::User(user))?;
        }
        tx.remove(key);
    }
    if count > MAX_NAMED_USERS {
        revocations::record(tx, RevocationCause::UserDeleted, Revoked::Owner(owner.clone()))?;
    }
    revocations::record(tx, cause, Revoked::Owner(owner.clone()))?;
    Ok(count as u64)
}

pub(super) fn record(tx: &Transaction<'_>, user: &NewUser) -> UserRecord {
    user.clone().into_record(tx.index, tx.at)
}

pub(super) fn stored(tx: &Transaction<'_>, key: &UserKey) -> Result<Option<WrittenUser>, StoreError> {
    let user = tx.get(&to_key(key))?;
    let key = key.clone();
    Ok(user.map(|user| WrittenUser { key, user }))
}

pub(crate) fn to_key(user: &UserKey) -> Vec<u8> {
    key::user(&user.chain, &user.authenticator, &user.user_id)
}
