//! Rows without a password. A user that exists keeps its own, and a new one gets a generated one or is refused.
//!
//! Such a row does not state the password. So it replaces none, even if its user is created just before the row is written.

use portcullis_hash::{Algorithm, PasswordLength, PasswordSeed, ScramRecord, hash_generated, unusable_hash};
use portcullis_model::auth::{PasswordRecord, Secret, UserField, UserRecord};
use portcullis_model::fields::Violation;
use tokio::runtime::Handle;

use super::options::{Algorithms, ImportOptions};
use super::rows::{ImportedUser, PasswordSource};
use super::target::ImportTarget;

pub(super) struct MissingPasswords {
    seed: Option<PasswordSeed>,
    target: Option<ImportTarget>,
    namespace: String,
    length: PasswordLength,
    /// `None` stands for the fast hash.
    algorithm: Option<Algorithm>,
}

impl MissingPasswords {
    /// `None` if every row of this import needs a password.
    pub(super) fn new(options: &ImportOptions, algorithms: &Algorithms) -> Option<Self> {
        if !options.merges && !options.generates_passwords {
            return None;
        }
        Some(Self {
            seed: options.password_seed.clone().filter(|_| options.generates_passwords),
            target: options.target.clone(),
            namespace: options.owner.namespace().to_owned(),
            length: options.password_length,
            algorithm: algorithms.of_generated.clone(),
        })
    }

    /// `is_in_file` says whether an earlier row has this user.
    pub(super) fn fill_in(&self, user: &mut ImportedUser, is_in_file: bool) -> Result<(), Violation> {
        user.stated.remove(UserField::Password);
        user.source = PasswordSource::Stored;
        // If the user is deleted just before the write, the row creates one that cannot log in.
        user.record.password = PasswordRecord::new(unusable_hash());
        let Some(target) = &self.target else {
            return Ok(());
        };
        if is_in_file {
            return Ok(());
        }
        let stored = target.stored_user(&user.namespace, &user.user_id);
        let Some(seed) = &self.seed else {
            let why = "is missing, and no user has this name yet: give it one, or let the import generate passwords";
            return stored.map(drop).ok_or_else(|| Violation::new("password", why));
        };

        let namespace = if user.namespace.is_empty() {
            &self.namespace
        } else {
            &user.namespace
        };
        let password = Secret::new(seed.password_of(namespace, &user.user_id, self.length).as_str());
        // An earlier attempt of this import can have created the user without reporting its password.
        if let Some(stored) = stored
            && !self.has_password(target, &stored, &password)?
        {
            return Ok(());
        }
        if self.algorithm.is_some() {
            user.plain_password = Some(password.clone());
        } else {
            user.record.password = PasswordRecord::new(hash_generated(password.expose()));
        }
        user.source = PasswordSource::Generated(password);
        Ok(())
    }

    /// Blocking.
    fn has_password(&self, target: &ImportTarget, user: &UserRecord, generated: &Secret) -> Result<bool, Violation> {
        let stored = user.password.expose();
        let generated = generated.expose();
        if let Ok(keys) = ScramRecord::parse(stored) {
            return Ok(keys.with_password(generated).is_ok_and(|keys| keys.encode() == stored));
        }
        let Some(algorithm) = &self.algorithm else {
            return Ok(hash_generated(generated) == stored);
        };
        let compared = Handle::current().block_on(
            target
                .service
                .context
                .hasher
                .is_current_hash(stored, algorithm, generated),
        );
        compared.map_err(|error| Violation::new("password", format!("cannot be compared with the stored one: {error}")))
    }
}
