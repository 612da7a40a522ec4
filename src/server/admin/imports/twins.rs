//! Merges the row of a user into its twins.

use std::collections::BTreeMap;
use std::sync::Arc;

use portcullis_hash::prepare_scram_password;
use portcullis_model::auth::{
    LastLogin, OldPassword, PasswordRecord, StatedFields, UserField, UserKey, UserOwner, UserRecord,
};
use portcullis_store::command::ImportUsers;
use portcullis_store::{Command, NewUser, OnConflict};

use super::batches::Batch;
use super::writing::{HashedUser, ImportTask};
use crate::admin::access::twins::Twins;
use crate::admin::directory::twins::{Twin, TwinFinder};
use crate::admin::error::AdminError;

pub(super) struct TwinRow {
    twin: Twin,
    record: NewUser,
    stated: StatedFields,
}

impl TwinRow {
    fn merged(&self) -> NewUser {
        self.stated.merge(&self.record, &self.twin.record)
    }

    /// The twin as the row will leave it. The safeguards read the age of its password from the revisions.
    pub(super) fn planned(&self) -> (UserKey, Arc<UserRecord>) {
        let stored = &self.twin.record;
        // The row will get a later revision than any stored user has.
        let mut planned = self.merged().into_record(u64::MAX, stored.updated_at);
        if self.stated.lacks(UserField::Password) {
            planned.valid_from = stored.logins_valid_from();
            if stored.old_password.hash.is_none() {
                planned.revision = stored.revision;
            }
        }
        (self.twin.key.clone(), Arc::new(planned))
    }
}

impl ImportTask {
    /// Gives the users the rows of their twins. A dry run that leaves twins out only notes where they are.
    pub(super) async fn add_twins(&self, batch: &mut Batch, users: &mut [HashedUser]) -> Result<(), AdminError> {
        let options = &self.options;
        let only_offers = options.dry_run && options.twins == Twins::Untouched;
        let finder = if only_offers {
            TwinFinder::for_offer(&self.service.directory, &options.owner, &options.scope)
        } else {
            TwinFinder::new(&self.service.directory, &options.owner, options.twins)
        };
        if finder.others.is_empty() || options.on_conflict == OnConflict::Skip {
            return Ok(());
        }
        for user in users {
            let key = options.owner.in_namespace(&user.namespace).user(&user.user_id);
            for twin in finder.changed_with(&key) {
                if only_offers {
                    batch
                        .twin_authenticators
                        .insert(twin.key.owner().authenticator_id().to_owned());
                    continue;
                }
                let row = self.twin_row(user, twin).await?;
                batch.changed_twins += u64::from(!row.merged().adds_nothing_to(&row.twin.record));
                user.twins.push(row);
            }
        }
        Ok(())
    }

    async fn twin_row(&self, user: &HashedUser, twin: Twin) -> Result<TwinRow, AdminError> {
        let mut stated = user.stated;
        let states_overlap = !self.options.merges || !stated.lacks(UserField::OldPassword);
        if twin.has_like_credential && states_overlap && user.record.old_password.hash.is_none() {
            stated.insert(UserField::OldPassword);
        } else {
            stated.remove(UserField::OldPassword);
        }
        let password = self.password_of_twin(user, &twin).await?;
        if password.is_none() {
            stated.remove(UserField::Password);
        }
        let record = NewUser {
            password: password.unwrap_or_else(|| twin.record.password.clone()),
            old_password: OldPassword::default(),
            last_login: LastLogin::default(),
            ..user.record.clone()
        };
        Ok(TwinRow { twin, record, stated })
    }

    /// `None` if the twin cannot get the password of the row. The safeguards warn if that leaves an old one valid.
    async fn password_of_twin(&self, user: &HashedUser, twin: &Twin) -> Result<Option<PasswordRecord>, AdminError> {
        if !user.sets_password || !twin.has_like_credential {
            return Ok(None);
        }
        let algorithm = self.service.directory.algorithm_of(&twin.key.owner())?;
        let Some(password) = &user.plain_password else {
            let shares_hashes = algorithm.is_scram() == self.algorithms.of_hashes.is_scram();
            return Ok(shares_hashes.then(|| user.record.password.clone()));
        };
        let is_prohibited = algorithm.is_scram() && prepare_scram_password(password.expose()).is_err();
        if is_prohibited || password.expose().len() > algorithm.longest_password() {
            return Ok(None);
        }
        if self.options.dry_run && !self.options.compares_passwords {
            return Ok(Some(PasswordRecord::new("")));
        }
        Ok(Some(
            self.hash_when_free(password, &algorithm, Some(&twin.record)).await?,
        ))
    }
}

/// Returns one command for each database.
pub(super) fn twin_commands(rows: Vec<TwinRow>, namespace_of_import: &str) -> Vec<Command> {
    let mut by_database = BTreeMap::new();
    for TwinRow { twin, record, stated } in rows {
        let owner = twin.key.owner();
        let import = by_database.entry(owner.authenticator()).or_insert_with(|| ImportUsers {
            owner: UserOwner::new(&owner.authenticator(), namespace_of_import),
            rows: Vec::new(),
            on_conflict: OnConflict::Replace,
            namespaces: Vec::new(),
            stated_fields: Vec::new(),
        });
        import.rows.push((twin.key.user_id, record));
        import.namespaces.push(owner.namespace().to_owned());
        import.stated_fields.push(stated);
    }
    by_database.into_values().map(Command::from).collect()
}
