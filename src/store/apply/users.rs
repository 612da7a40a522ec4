//! Creates, changes and deletes users.

use super::{ApplyResult, check_name, deleted_users};
use crate::auth::{AuthenticatorKey, UserKey, UserRecord};
use crate::store::command::{NewUser, PasswordUpgrade, Refusal, Reply, UserChange, shortened};
use crate::store::key;
use crate::store::transaction::{ApplyError, Transaction};

pub(super) fn create(tx: &mut Transaction<'_>, users: &[(UserKey, NewUser)]) -> ApplyResult {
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

/// Refuses names that exist.
pub(super) fn insert(tx: &mut Transaction<'_>, user_key: &UserKey, user: &UserRecord) -> Result<(), ApplyError> {
    check_name("user_id", &user_key.user_id)?;
    check_authenticator(tx, &user_key.owner())?;
    let key = to_key(user_key);
    if tx.exists(&key) {
        return Err(Refusal::already_exists("user", &user_key.user_id).into());
    }
    tx.put("attributes", key, user)
}

pub(super) fn update(tx: &mut Transaction<'_>, user_key: &UserKey, change: &UserChange) -> ApplyResult {
    let key = to_key(user_key);
    let mut user: UserRecord = tx.require("user", &user_key.user_id, &key)?;
    tx.check_revision("user", &user_key.user_id, user.revision)?;
    let UserChange {
        password,
        is_superuser,
        disabled,
        expires_at,
        attributes,
        acl,
    } = change.clone();
    user.password = password.unwrap_or(user.password);
    user.is_superuser = is_superuser.unwrap_or(user.is_superuser);
    user.disabled = disabled.unwrap_or(user.disabled);
    user.expires_at = expires_at.unwrap_or(user.expires_at);
    user.attributes = attributes.unwrap_or(user.attributes);
    user.acl = acl.unwrap_or(user.acl);
    user.revision = tx.index;
    user.updated_at = tx.at;
    tx.put("attributes", key, &user)?;
    Ok(Reply::Done)
}

pub(super) fn delete(tx: &mut Transaction<'_>, user_key: &UserKey, can_restore: bool) -> ApplyResult {
    let key = to_key(user_key);
    let user: UserRecord = tx.require("user", &user_key.user_id, &key)?;
    tx.check_revision("user", &user_key.user_id, user.revision)?;
    if can_restore {
        deleted_users::keep(tx, user_key, user)?;
    }
    tx.remove(key);
    Ok(Reply::Done)
}

pub(super) fn delete_many(tx: &mut Transaction<'_>, owner: &AuthenticatorKey, user_ids: &[String]) -> ApplyResult {
    check_authenticator(tx, owner)?;
    let (mut deleted, mut missing) = (0, 0);
    for user_id in user_ids {
        let key = key::user(&owner.chain, &owner.id, user_id);
        if tx.exists(&key) {
            tx.remove(key);
            deleted += 1;
        } else {
            missing += 1;
        }
    }
    Ok(Reply::UsersDeleted { deleted, missing })
}

pub(super) fn upgrade_passwords(
    tx: &mut Transaction<'_>,
    owner: &AuthenticatorKey,
    upgrades: &[PasswordUpgrade],
) -> ApplyResult {
    for upgrade in upgrades {
        let key = key::user(&owner.chain, &owner.id, &upgrade.user_id);
        let user: Option<UserRecord> = tx.get(&key)?;
        // A user that has changed since the login can have another password.
        let Some(user) = user.filter(|user| user.revision == upgrade.if_revision) else {
            continue;
        };
        let user = UserRecord {
            password: upgrade.password.clone(),
            revision: tx.index,
            updated_at: tx.at,
            ..user
        };
        tx.put("password", key, &user)?;
    }
    Ok(Reply::Done)
}

/// Refuses an authenticator that does not exist.
pub(super) fn check_authenticator(tx: &Transaction<'_>, owner: &AuthenticatorKey) -> Result<(), Refusal> {
    check_name("chain", &owner.chain)?;
    check_name("authenticator", &owner.id)?;
    if tx.exists(&key::authenticator(&owner.chain, &owner.id)) {
        Ok(())
    } else {
        Err(Refusal::not_found("authenticator", &owner.id))
    }
}

pub(super) fn record(tx: &Transaction<'_>, user: &NewUser) -> UserRecord {
    let NewUser {
        password,
        is_superuser,
        disabled,
        expires_at,
        attributes,
        acl,
    } = user.clone();
    UserRecord {
        password,
        is_superuser,
        disabled,
        expires_at,
        attributes,
        acl,
        revision: tx.index,
        updated_at: tx.at,
    }
}

fn to_key(user: &UserKey) -> Vec<u8> {
    key::user(&user.chain, &user.authenticator, &user.user_id)
}
