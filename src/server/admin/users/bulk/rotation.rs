//! Gives a batch of users the generated passwords that the caller has saved.

use std::collections::BTreeMap;
use std::time::Duration;

use portcullis_client::pb::v1::{BatchUsersResponse, Claim};
use portcullis_hash::{Algorithm, ScramRecord, hash_generated, looks_generated};
use portcullis_model::auth::{KeyScope, PasswordRecord, Secret, UserDirectory as _, UserOwner, UserRecord};
use portcullis_model::fields::Violation;
use portcullis_store::command::{KeptPassword, RotateUsers};

use super::edit::{refuse, with_outcome, with_warnings};
use crate::admin::access::{Call, op};
use crate::admin::error::AdminError;
use crate::admin::handle::{Admin, WriteOptions};
use crate::admin::safeguards::{UserCheck, claim_for};
use crate::admin::users::rotate::overlap_millis;

const NOT_GENERATED: &str = "is not a generated password, which a rotation of many users needs";
const KEEP_NEEDED: &str = "is needed, because the overlap of its last rotation is still running";

#[derive(Clone, Copy, Debug)]
pub struct BatchRotation {
    /// Zero ends the old passwords now.
    pub overlap: Duration,
    /// `None` refuses the users whose last overlap is still running.
    pub kept: Option<KeptPassword>,
}

impl Admin {
    /// `passwords` has the new password for each stored name.
    pub async fn rotate_users(
        &self,
        call: &Call<op::RotateUser>,
        passwords: BTreeMap<String, Secret>,
        rotation: BatchRotation,
    ) -> Result<BatchUsersResponse, AdminError> {
        self.rotate_batch(&call.options, &call.scope, &call.target, passwords, rotation)
            .await
    }

    pub(super) async fn rotate_batch(
        &self,
        options: &WriteOptions,
        scope: &KeyScope,
        owner: &UserOwner,
        passwords: BTreeMap<String, Secret>,
        rotation: BatchRotation,
    ) -> Result<BatchUsersResponse, AdminError> {
        let overlap_ms = overlap_millis(rotation.overlap)?;
        let mut response = self.begin_batch(owner, passwords.len()).await?;
        let algorithm = self.algorithm_of(owner)?;
        if algorithm == Algorithm::Certificate {
            let why = "the users of a certificate authenticator have no passwords: import a file with their new pins";
            return Err(AdminError::Precondition(why.to_owned()));
        }
        response.namesakes = self.count_namesakes(owner, passwords.keys());

        let now = self.clock.now();
        let needs_choice = overlap_ms > 0 && rotation.kept.is_none();
        let mut check = UserCheck::new(self, owner, scope);
        let ends_old_passwords = overlap_ms == 0;
        let mut claim = Claim {
            new_password: ends_old_passwords,
            no_old_password: ends_old_passwords,
            twins_have_password: ends_old_passwords,
            ..Claim::default()
        };
        let mut names: Vec<_> = passwords.keys().cloned().collect();
        let mut users = Vec::new();
        for (user_id, password) in passwords {
            let Some(user) = self.store.user(owner.chain(), owner.stored_id(), &user_id) else {
                response.missing += 1;
                continue;
            };
            if !std::str::from_utf8(password.expose()).is_ok_and(looks_generated) {
                refuse(&mut response, &user_id, Violation::new("password", NOT_GENERATED));
                names.retain(|name| *name != user_id);
                continue;
            }
            let key = owner.user(&user_id);
            if !ends_old_passwords {
                check.check_twins_rotate(&key);
            } else if claim.twins_have_password {
                // Each twin costs a slow hash, so the first one with another password ends these checks.
                claim.twins_have_password = check.twins_have(&key, &password).await;
            }
            let hash = self.hash_beside(&user, &password, &algorithm).await?;
            if hash == user.password {
                response.unchanged += 1;
            } else if needs_choice && user.old_password_at(now).is_some() {
                refuse(&mut response, &user_id, Violation::new("keep", KEEP_NEEDED));
            } else {
                users.push((user_id, hash));
            }
        }
        if !users.is_empty() {
            let command = RotateUsers {
                owner: owner.clone(),
                users,
                overlap_ms,
                kept: rotation.kept,
            };
            response = with_outcome(response, options, self.write(options, command).await?)?;
        }
        response.claim = claim_for(owner, names, claim);
        Ok(with_warnings(response, owner, check))
    }

    /// The result is equal to the user's hash if the user has this password. For SCRAM it has the same salt, as an overlap needs.
    async fn hash_beside(
        &self,
        user: &UserRecord,
        password: &Secret,
        algorithm: &Algorithm,
    ) -> Result<PasswordRecord, AdminError> {
        if !algorithm.is_scram() {
            return Ok(PasswordRecord::new(hash_generated(password.expose())));
        }
        let keys = match ScramRecord::parse(user.password.expose()) {
            Ok(present) => self.hasher.hash_like(present, password.expose()).await?,
            Err(_) => self.hasher.hash(algorithm, password.expose()).await?,
        };
        Ok(PasswordRecord::new(keys))
    }
}
