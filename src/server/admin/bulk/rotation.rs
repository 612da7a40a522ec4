//! Gives a batch of users the generated passwords that the caller has saved.

use std::collections::BTreeMap;
use std::time::Duration;

use portcullis_client::pb::v1::{BatchUsersResponse, Claim};
use portcullis_hash::{Algorithm, PasswordLength, ScramRecord, hash_generated, looks_generated};
use portcullis_model::auth::{PasswordRecord, Secret, UserKey, UserRecord};
use portcullis_model::fields::Violation;
use portcullis_store::command::{KeptPassword, RotateUsers};

use super::edit::{count_unwritten_user, refuse, with_outcome, with_warnings};
use super::service::BulkService;
use crate::admin::access::twins::Twins;
use crate::admin::access::{Call, op};
use crate::admin::directory::twins::TwinFinder;
use crate::admin::error::AdminError;
use crate::admin::safeguards::{UserCheck, claim_for};
use crate::admin::users::batch::{BatchCall, BatchWithTwins};
use crate::admin::users::rotate::overlap_millis;

const NOT_GENERATED: &str = "is not a generated password of the chosen length, which a rotation of many users needs";
const KEEP_NEEDED: &str = "is needed, because the overlap of its last rotation is still running";

#[derive(Clone, Copy, Debug)]
pub struct BatchRotation {
    /// Zero ends the old passwords now.
    pub overlap: Duration,
    /// `None` refuses the users whose last overlap is still running.
    pub kept: Option<KeptPassword>,
    pub length: PasswordLength,
}

impl BulkService {
    /// `passwords` has the new password for each stored name.
    pub async fn rotate_users(
        &self,
        call: &Call<op::RotateUser>,
        passwords: BTreeMap<String, Secret>,
        rotation: BatchRotation,
    ) -> Result<BatchUsersResponse, AdminError> {
        self.rotate_batch(&BatchCall::of(call), passwords, rotation).await
    }

    pub(super) async fn rotate_batch(
        &self,
        call: &BatchCall,
        passwords: BTreeMap<String, Secret>,
        rotation: BatchRotation,
    ) -> Result<BatchUsersResponse, AdminError> {
        let BatchCall {
            options,
            scope,
            owner,
            twins,
        } = call;
        let overlap_ms = overlap_millis(rotation.overlap)?;
        let mut response = self.begin_batch(owner, passwords.len()).await?;
        if self.directory.algorithm_of(owner)? == Algorithm::Certificate {
            let why = "the users of a certificate authenticator have no passwords: import a file with their new pins";
            return Err(AdminError::Precondition(why.to_owned()));
        }
        if *twins == Twins::Untouched {
            response.namesakes = self.count_namesakes(owner, passwords.keys());
        }

        let now = self.context.clock.now();
        let needs_choice = overlap_ms > 0 && rotation.kept.is_none();
        let finder = TwinFinder::new(&self.directory, owner, *twins);
        let mut batch = BatchWithTwins::new(owner);
        let mut names = Vec::new();
        let mut accepted = Vec::new();
        for (user_id, password) in passwords {
            let key = owner.user(&user_id);
            let Some(user) = self.directory.user_record(&key) else {
                response.missing += 1;
                names.push(user_id);
                continue;
            };
            if !std::str::from_utf8(password.expose()).is_ok_and(|text| looks_generated(text, rotation.length)) {
                refuse(&mut response, &user_id, Violation::new("password", NOT_GENERATED));
                continue;
            }
            let mut users = vec![(key.clone(), user)];
            let twins = finder
                .changed_with(&key)
                .into_iter()
                .filter(|twin| twin.has_like_credential);
            users.extend(twins.map(|twin| (twin.key, twin.record)));

            let mut hashes = Vec::new();
            let mut is_in_overlap = false;
            for (key, user) in users {
                let algorithm = rotation.length.algorithm(&self.directory.algorithm_of(&key.owner())?);
                let hash = self.hash_beside(&user, &password, algorithm.as_ref()).await?;
                if hash != user.password {
                    is_in_overlap |= user.old_password_at(now).is_some();
                    hashes.push((key, hash));
                }
            }
            if needs_choice && is_in_overlap {
                refuse(&mut response, &user_id, Violation::new("keep", KEEP_NEEDED));
                continue;
            }
            if !hashes.iter().any(|(changed, _)| *changed == key) {
                count_unwritten_user(&mut response, hashes.len());
            }
            for (key, hash) in hashes {
                batch.add(key.owner(), (key.user_id, hash));
            }
            names.push(user_id);
            accepted.push((key, password));
        }
        if batch.is_empty() {
            self.count_first_attempt(options, owner, &mut response);
        } else {
            let command = batch.into_command(|owner, users| RotateUsers {
                owner,
                users,
                overlap_ms,
                kept: rotation.kept,
            });
            response = with_outcome(response, options, self.context.write(options, command).await?)?;
        }

        let mut check = UserCheck::new(&self.safeguards, owner, scope);
        let claim = claim_of_rotation(rotation, &accepted, &mut check).await;
        response.claim = claim_for(owner, names, claim);
        Ok(with_warnings(response, owner, check))
    }

    /// The result is equal to the user's hash if the user has this password. For SCRAM it has the same salt, as an overlap needs.
    async fn hash_beside(
        &self,
        user: &UserRecord,
        password: &Secret,
        algorithm: Option<&Algorithm>,
    ) -> Result<PasswordRecord, AdminError> {
        let password = password.expose();
        let Some(algorithm) = algorithm else {
            return Ok(PasswordRecord::new(hash_generated(password)));
        };
        let present = user.password.expose();
        let hash = match ScramRecord::parse(present) {
            Ok(keys) if algorithm.is_scram() => self.context.hasher.hash_like(keys, password).await?,
            _ if self
                .context
                .hasher
                .is_current_hash(present, algorithm, password)
                .await? =>
            {
                present.to_owned()
            }
            _ => self.context.hasher.hash(algorithm, password).await?,
        };
        Ok(PasswordRecord::new(hash))
    }
}

/// Returns the claim of a rotation that this node has applied, and checks the twins of its users.
async fn claim_of_rotation(rotation: BatchRotation, users: &[(UserKey, Secret)], check: &mut UserCheck<'_>) -> Claim {
    let ends_old_passwords = rotation.overlap.is_zero();
    let mut claim = Claim {
        new_password: ends_old_passwords,
        no_old_password: ends_old_passwords,
        twins_have_password: ends_old_passwords,
        ..Claim::default()
    };
    for (key, password) in users {
        if !ends_old_passwords {
            check.check_twins_rotate(key);
            check.check_twins_in_overlap(key, password).await;
        } else if claim.twins_have_password {
            // Each twin costs a slow hash, so the first one with another password ends these checks.
            claim.twins_have_password = check.twins_have(key, password).await;
        }
    }
    claim
}
