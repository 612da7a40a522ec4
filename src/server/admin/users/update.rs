//! Updates, deletes and restores built-in users.

use std::collections::{BTreeMap, BTreeSet};

use portcullis_client::pb::v1::{BatchDeleteUsersResponse, DeleteUserResponse};
use portcullis_model::auth::{AclRule, KeyScope, OldPassword, Timestamp, UserKey, UserOwner, UserRecord};
use portcullis_model::fields::Violation;
use portcullis_model::rule_limits::check_rules;
use portcullis_store::command::WithTwins;
use portcullis_store::{ChangeRecord, Command, UserChange, WriteOptions, command};

use super::batch::BatchWithTwins;
use super::create::{check_attributes, check_client_id, check_in_namespace};
use super::passwords::NewPassword;
use super::service::UserService;
use crate::admin::access::twins::Twins;
use crate::admin::access::{Call, op};
use crate::admin::context::handle::{ReadFor, already_applied};
use crate::admin::directory::limits::check_groups;
use crate::admin::directory::list::User;
use crate::admin::directory::names::stored_user_id_error;
use crate::admin::directory::prefixes::options_of_part;
use crate::admin::directory::twins::TwinFinder;
use crate::admin::error::{AdminError, nothing_to_change};
use crate::admin::rules::chain_rules::check_rules_inside;
use crate::admin::safeguards::{UserWrite, fields_of};

/// Users that can be deleted in one request.
const MAX_DELETED: usize = 1000;

/// The fields of a user to change.
#[derive(Clone, Debug, Default)]
pub struct UserPatch {
    pub password: Option<NewPassword>,
    pub is_superuser: Option<bool>,
    pub disabled: Option<bool>,
    /// `Some(None)` removes the expiry.
    pub expires_at: Option<Option<Timestamp>>,
    /// Replaces all attributes.
    pub attributes: Option<BTreeMap<String, String>>,
    /// Replaces all rules.
    pub acl: Option<Vec<AclRule>>,
    /// Empty text lets the user have any client ID.
    pub client_id: Option<String>,
    pub groups: Option<Vec<String>>,
    /// The old password of a rotation stops working.
    pub ends_overlap: bool,
}

impl UserService {
    /// Changes a user.
    pub async fn update_user(
        &self,
        call: &Call<op::UpdateUser>,
        user_id: &str,
        mut patch: UserPatch,
    ) -> Result<User, AdminError> {
        let options = &call.options;
        let key = self
            .directory
            .find_user_key(&call.target, user_id, ReadFor::Change)
            .await?;
        let owner = &key.owner();
        // Only a new password depends on the settings of the authenticator. The safeguards need the user.
        if patch.password.is_some() || call.twins == Twins::Included || self.directory.user_record(&key).is_none() {
            self.context.ensure_linearizable(ReadFor::Change).await?;
        }
        let algorithm = self.directory.algorithm_of(owner)?;
        self.rules
            .require_placeholders(patch.acl.as_deref().unwrap_or_default())
            .await?;
        let generated = match &mut patch.password {
            Some(password) => self.generate(password).await?,
            None => None,
        };
        let mut change = UserChange {
            is_superuser: patch.is_superuser,
            disabled: patch.disabled,
            expires_at: patch.expires_at,
            attributes: patch.attributes,
            acl: patch.acl,
            client_id: patch.client_id,
            groups: patch.groups,
            old_password: patch.ends_overlap.then(OldPassword::default),
            ..UserChange::default()
        };

        let mut violations = self.check_user_change(&change, owner, &call.scope);
        if patch.password.is_none() && change == UserChange::default() {
            violations.push(nothing_to_change());
        }
        let password = match patch
            .password
            .as_ref()
            .map(|password| password.check(&algorithm))
            .transpose()
        {
            Ok(password) => password,
            Err(found) => {
                violations.extend(found);
                None
            }
        };
        AdminError::unless_empty(violations)?;

        let plain = [password.as_ref().and_then(|password| password.plain())];
        if let Some(password) = password {
            change.password = Some(self.hash_password(password).await?);
        }
        let before = self.directory.user_record(&key);
        let own = command::UpdateUser {
            key: key.clone(),
            change: Box::new(change.clone()),
        };
        let twins = self.twin_updates(call.twins, &own, patch.password.as_ref()).await?;
        let mut user = self
            .write_user(options, WithTwins { own, twins }, &plain, generated)
            .await?;
        if let Some(before) = before.or_else(|| self.directory.user_record(&key)) {
            let named = fields_of(&change);
            // A new password ends an overlap.
            if change.password.is_some() {
                change.old_password = Some(OldPassword::default());
            }
            let write = UserWrite {
                key: &key,
                before: Some(&before),
                wanted: &UserRecord::clone(&before).changed(change, user.revision, user.updated_at),
                named,
            };
            let password = patch.password.and_then(|new| new.password);
            self.safeguards
                .review_change(&call.scope, &mut user, write, password.as_ref())
                .await;
        }
        Ok(user)
    }

    fn check_user_change(&self, change: &UserChange, owner: &UserOwner, scope: &KeyScope) -> Vec<Violation> {
        let acl = change.acl.as_deref().unwrap_or_default();
        let mut violations = change.attributes.as_ref().map(check_attributes).unwrap_or_default();
        violations.extend(check_rules(acl));
        violations.extend(change.client_id.as_deref().and_then(check_client_id));
        violations.extend(
            self.rules
                .check_tenants_client_id(owner, change.client_id.as_deref().unwrap_or_default()),
        );
        violations.extend(change.groups.as_deref().and_then(check_groups));
        violations.extend(check_rules_inside(scope, acl));
        violations.extend(check_in_namespace(
            owner.namespace(),
            change.is_superuser == Some(true),
            change.attributes.as_ref().unwrap_or(&BTreeMap::new()),
        ));
        violations
    }

    /// Deletes a user. The same operator can undo it for half an hour.
    pub async fn delete_user(
        &self,
        call: &Call<op::DeleteUsers>,
        user_id: &str,
    ) -> Result<DeleteUserResponse, AdminError> {
        let key = self
            .directory
            .find_user_key(&call.target, user_id, ReadFor::Change)
            .await?;
        if call.twins == Twins::Included {
            self.context.ensure_linearizable(ReadFor::Change).await?;
        }
        let deletion = |key: UserKey| command::DeleteUser { key, can_restore: true };
        let twins = TwinFinder::new(&self.directory, &call.target, call.twins).deleted_with(&key);
        let command = WithTwins {
            own: deletion(key.clone()),
            twins: twins.into_iter().map(|twin| deletion(twin.key).into()).collect(),
        };
        let revision = self.context.write(&call.options, command).await?.revision;
        let mut reviewed = BatchDeleteUsersResponse::default();
        self.safeguards
            .review_deletion(&call.scope, &key.owner(), vec![key.user_id], &mut reviewed);
        Ok(DeleteUserResponse {
            revision,
            warnings: reviewed.warnings,
            claim: reviewed.claim,
        })
    }

    /// Restores a user that the same operator deleted at the revision `deletion`. Refused if the name exists again.
    pub async fn restore_user(
        &self,
        call: &Call<op::RestoreUser>,
        user_id: &str,
        deletion: u64,
    ) -> Result<User, AdminError> {
        let (key, deletion) = self.find_deletion(call, user_id, Some(deletion)).await?;
        self.restore(call, key, deletion).await
    }

    /// Undoes the last deletion of this name by the same operator.
    pub async fn restore_last_deleted_user(
        &self,
        call: &Call<op::RestoreUser>,
        user_id: &str,
    ) -> Result<User, AdminError> {
        let (key, deletion) = self.find_deletion(call, user_id, None).await?;
        self.restore(call, key, deletion).await
    }

    async fn restore(&self, call: &Call<op::RestoreUser>, key: UserKey, deletion: u64) -> Result<User, AdminError> {
        let outcome = self
            .context
            .write(&call.options, command::RestoreUser { key, deletion })
            .await?;
        self.directory.user_from_outcome(&call.options, outcome)
    }

    /// The user with this name that the caller has deleted at a revision, or else last. Also returns that revision.
    async fn find_deletion(
        &self,
        call: &Call<op::RestoreUser>,
        user_id: &str,
        revision: Option<u64>,
    ) -> Result<(UserKey, u64), AdminError> {
        let meant = self
            .directory
            .find_user_key(&call.target, user_id, ReadFor::Change)
            .await?;
        let whole = call.target.user(user_id);
        if let Some(revision) = revision
            && meant == whole
        {
            return Ok((meant, revision));
        }
        self.context.ensure_linearizable(ReadFor::Change).await?;
        let summary_of = |key: &UserKey| {
            Command::from(command::DeleteUser {
                key: key.clone(),
                can_restore: true,
            })
            .summary()
        };
        let candidates = [&meant, &whole].map(|key| (key, summary_of(key)));
        let is_wanted = |change: &ChangeRecord| {
            change.by == call.options.by.name() && revision.is_none_or(|revision| revision == change.revision)
        };
        let found = self.context.store.changes().filter(is_wanted).find_map(|change| {
            let (key, _) = candidates
                .iter()
                .find(|(_, summary)| summary.as_ref() == Some(&change.summary))?;
            Some((UserKey::clone(key), change.revision))
        });
        found.ok_or_else(|| AdminError::not_found("deleted user", &meant.user_id))
    }

    /// Deletes several users, in one write for each namespace. It is no error if some do not exist.
    pub async fn delete_users(
        &self,
        call: &Call<op::DeleteUsers>,
        user_ids: Vec<String>,
    ) -> Result<BatchDeleteUsersResponse, AdminError> {
        check_names(&user_ids)?;
        let reader = self.directory.prefix_reader(&call.target);
        if reader.is_some() {
            self.context.ensure_linearizable(ReadFor::Change).await?;
        }
        let mut by_owner = BTreeMap::<UserOwner, Vec<String>>::new();
        for name in &user_ids {
            let key = match &reader {
                Some(reader) => reader.existing(name)?,
                None => call.target.user(name),
            };
            by_owner.entry(key.owner()).or_default().push(key.user_id);
        }

        let mut total = BatchDeleteUsersResponse::default();
        for (part, (owner, names)) in by_owner.into_iter().enumerate() {
            let response = self
                .delete_users_of(&options_of_part(&call.options, part), owner, names, call.twins)
                .await?;
            total.deleted += response.deleted;
            total.missing += response.missing;
            total.revision = response.revision;
        }
        self.safeguards
            .review_deletion(&call.scope, &call.target, user_ids, &mut total);
        Ok(total)
    }

    pub(in crate::admin) async fn delete_users_of(
        &self,
        options: &WriteOptions,
        owner: UserOwner,
        user_ids: Vec<String>,
        twins: Twins,
    ) -> Result<BatchDeleteUsersResponse, AdminError> {
        if twins == Twins::Included {
            self.context.ensure_linearizable(ReadFor::Change).await?;
        }
        // Two names can become the same stored name.
        let user_ids: BTreeSet<_> = self
            .directory
            .stored_names(&owner, user_ids, ReadFor::Change)
            .await?
            .into_iter()
            .collect();
        let finder = TwinFinder::new(&self.directory, &owner, twins);
        let mut batch = BatchWithTwins::new(&owner);
        let mut only_twins = 0;
        for user_id in user_ids {
            let key = owner.user(&user_id);
            let found = finder.deleted_with(&key);
            only_twins += u64::from(!found.is_empty() && self.directory.user_record(&key).is_none());
            for twin in found {
                batch.add(twin.key.owner(), twin.key.user_id);
            }
            batch.add(owner.clone(), user_id);
        }
        let command = batch.into_command(|owner, user_ids| command::DeleteUsers { owner, user_ids });
        let outcome = self.context.write(options, command).await?;
        let counts = outcome
            .reply
            .ok_or_else(|| already_applied(options, outcome.revision))?;
        Ok(BatchDeleteUsersResponse {
            deleted: counts.deleted + only_twins,
            missing: counts.missing.saturating_sub(only_twins),
            revision: outcome.revision,
            ..BatchDeleteUsersResponse::default()
        })
    }
}

pub(in crate::admin) fn check_names(user_ids: &[String]) -> Result<(), AdminError> {
    if user_ids.is_empty() || user_ids.len() > MAX_DELETED {
        let why = format!("must have 1 to {MAX_DELETED} names, not {}", user_ids.len());
        return Err(AdminError::invalid("user_ids", why));
    }
    let violations = user_ids.iter().enumerate().filter_map(|(at, user_id)| {
        let fault = stored_user_id_error(user_id)?;
        Some(Violation::new(format!("user_ids[{at}]"), fault))
    });
    AdminError::unless_empty(violations.collect())
}

#[cfg(test)]
mod tests {
    use super::{AdminError, check_names};

    #[test]
    fn up_to_a_thousand_users_can_be_deleted_at_once() {
        let names = |count| vec!["ann".to_owned(); count];
        assert_eq!(check_names(&names(1000)), Ok(()));
        for wrong in [names(0), names(1001)] {
            assert!(matches!(check_names(&wrong), Err(AdminError::Invalid(_))));
        }
    }

    #[test]
    fn each_invalid_name_is_reported_with_its_index() {
        let names = ["a", "", "an older\nname", "b\0c"].map(str::to_owned);
        let Err(AdminError::Invalid(violations)) = check_names(&names) else {
            panic!("the names were accepted")
        };
        let fields: Vec<_> = violations.iter().map(|violation| violation.field.as_str()).collect();
        assert_eq!(fields, ["user_ids[1]", "user_ids[3]"]);
    }
}
