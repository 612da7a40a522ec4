//! Gives a user a new password while its old one still works.

use std::time::Duration;

use portcullis_hash::{Algorithm, ScramRecord};
use portcullis_model::auth::{
    OldPassword, PasswordRecord, StatedFields, UserDirectory as _, UserField, UserKey, UserRecord,
};
use portcullis_store::command::{RotatePasswords, Rotation};

use super::passwords::{CheckedPassword, NewPassword};
use super::service::UserService;
use crate::admin::access::{Call, ChainName, op};
use crate::admin::context::handle::ReadFor;
use crate::admin::directory::list::User;
use crate::admin::directory::twins::TwinFinder;
use crate::admin::error::AdminError;
use crate::admin::safeguards::UserWrite;

const MAX_OVERLAP: Duration = Duration::from_secs(366 * 24 * 3600);

#[derive(Clone, Debug, Default)]
pub struct UserRotation {
    pub password: NewPassword,
    /// Zero ends the old password now.
    pub overlap: Duration,
    /// Further authenticators of the chain that have this user.
    pub also_in: Vec<String>,
    /// During an overlap: whether the old password stays valid instead of the current one.
    pub keeps_old: Option<bool>,
}

impl UserService {
    /// Rotates in all databases or in none. Returns the user in the first one.
    pub async fn rotate_user(
        &self,
        call: &Call<op::RotateUser>,
        user_id: &str,
        mut rotation: UserRotation,
    ) -> Result<User, AdminError> {
        if !rotation.also_in.is_empty() {
            call.require_within(&ChainName(call.target.chain().to_owned()))?;
        }
        let overlap_ms = overlap_millis(rotation.overlap)?;
        self.context
            .require_finalised("rotation needs", ReadFor::Change)
            .await?;
        self.context.ensure_linearizable(ReadFor::Change).await?;

        let generated = self.generate(&mut rotation.password).await?;
        let mut passwords = Vec::new();
        let databases = self
            .databases(&call.target, &rotation.also_in, &rotation.password)
            .await?;
        for (owner, algorithm) in databases {
            // An empty pin would admit every certificate of the CA.
            if algorithm == Algorithm::Certificate && rotation.password.certificate_sha256.trim().is_empty() {
                return Err(AdminError::invalid("password.certificate_sha256", "is needed"));
            }
            let key = self.directory.find_user_key(&owner, user_id, ReadFor::Change).await?;
            let checked = rotation.password.check(&algorithm).map_err(AdminError::Invalid)?;
            if self
                .context
                .store
                .user(&key.chain, &key.authenticator, &key.user_id)
                .is_none()
            {
                let is_first_database = passwords.is_empty();
                if is_first_database {
                    return Err(AdminError::not_found("user", &key.user_id));
                }
                let why = format!("`{}` has no user `{user_id}`", owner.authenticator_id());
                return Err(AdminError::invalid("also_in", why));
            }
            passwords.push((key, checked));
        }
        if let Some(own) = passwords.first().map(|(key, _)| key.clone()) {
            for twin in TwinFinder::new(&self.directory, &call.target, call.twins).changed_with(&own) {
                if twin.has_like_credential && !passwords.iter().any(|(key, _)| *key == twin.key) {
                    let checked = self.check_for_twin(&rotation.password, &own, &twin)?;
                    passwords.push((twin.key, checked));
                }
            }
        }

        let mut users = Vec::new();
        let mut plain = Vec::new();
        for (key, checked) in passwords {
            plain.push(checked.plain());
            let password = match self.directory.algorithm_of(&key.owner())? {
                Algorithm::Scram(_) if !rotation.overlap.is_zero() => {
                    self.keys_for_same_challenge(&key, checked).await?
                }
                _ => self.hash_password(checked).await?,
            };
            users.push(Rotation { key, password });
        }

        let before = users.first().and_then(|first| self.directory.user_record(&first.key));
        let command = RotatePasswords {
            users,
            overlap_ms,
            keeps_old: rotation.keeps_old,
        };
        let mut user = self.write_user(&call.options, command, &plain, generated).await?;
        if let Some(stored) = self.directory.user_record(&user.key) {
            let mut wanted = UserRecord::clone(&stored);
            if rotation.overlap.is_zero() {
                wanted.old_password = OldPassword::default();
            }
            let mut named = StatedFields::default();
            named.insert(UserField::Password);
            let write = UserWrite {
                key: &user.key.clone(),
                before: before.as_deref(),
                wanted: &wanted,
                named,
            };
            self.safeguards
                .review_change(&call.scope, &mut user, write, rotation.password.password.as_ref())
                .await;
        }
        Ok(user)
    }

    /// A SCRAM client gets the salt before it says which password it has. So both need the same salt and iterations.
    async fn keys_for_same_challenge(&self, key: &UserKey, new: CheckedPassword) -> Result<PasswordRecord, AdminError> {
        let user = self
            .context
            .store
            .user(&key.chain, &key.authenticator, &key.user_id)
            .ok_or_else(|| AdminError::not_found("user", &key.user_id))?;
        match (new, ScramRecord::parse(user.password.expose())) {
            (CheckedPassword::Plain(password, _), Ok(present)) => Ok(PasswordRecord::new(
                self.context.hasher.hash_like(present, password.expose()).await?,
            )),
            (CheckedPassword::Record(keys), _) if challenge(&keys) == challenge(&user.password) => Ok(keys),
            _ => Err(AdminError::invalid(
                "password",
                "must have the hash, the salt and the iterations of the present keys during an overlap",
            )),
        }
    }
}

pub(in crate::admin) fn overlap_millis(overlap: Duration) -> Result<u64, AdminError> {
    if overlap > MAX_OVERLAP {
        return Err(AdminError::invalid("overlap", "must be at most 366 days"));
    }
    Ok(u64::try_from(overlap.as_millis()).unwrap_or(u64::MAX))
}

/// The part of a SCRAM record before its keys: the hash function, the iterations and the salt.
fn challenge(record: &PasswordRecord) -> Option<&str> {
    let (challenge, _keys) = record.expose().rsplit_once('$')?;
    Some(challenge)
}
