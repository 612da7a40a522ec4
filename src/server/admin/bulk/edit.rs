//! Makes the same edit to a batch of users.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use portcullis_backends::user_source;
use portcullis_client::pb::timestamp;
use portcullis_client::pb::v1::batch_update_users_request::Edit;
use portcullis_client::pb::v1::{BadRow, BatchUsersResponse, Claim, UserWarning};
use portcullis_model::auth::{
    AuthenticatorFeed as _, Feature, Timestamp, UserDirectory as _, UserField, UserOwner, UserRecord,
};
use portcullis_model::fields::Violation;
use portcullis_store::command::{EditCounts, EditUsers, UserEdit};
use portcullis_store::{TypedOutcome, UserChange, WriteOptions};

use super::service::BulkService;
use crate::admin::access::twins::Twins;
use crate::admin::access::{Call, op};
use crate::admin::context::handle::{ReadFor, already_applied};
use crate::admin::directory::limits::{BATCH_USERS, check_groups};
use crate::admin::directory::twins::{Twin, TwinFinder};
use crate::admin::error::AdminError;
use crate::admin::safeguards::{UserCheck, UserWrite, claim_for, fields_of};
use crate::admin::users::batch::{BatchCall, BatchWithTwins};
use crate::admin::users::create::{check_attributes, check_in_namespace};

impl BulkService {
    /// Edits the users with these stored names in one write.
    pub async fn edit_users(
        &self,
        call: &Call<op::UpdateUser>,
        user_ids: Vec<String>,
        edit: &Edit,
    ) -> Result<BatchUsersResponse, AdminError> {
        self.edit_batch(&BatchCall::of(call), user_ids, edit).await
    }

    pub(super) async fn edit_batch(
        &self,
        call: &BatchCall,
        user_ids: Vec<String>,
        edit: &Edit,
    ) -> Result<BatchUsersResponse, AdminError> {
        let BatchCall {
            options,
            scope,
            owner,
            twins,
        } = call;
        let edit = checked_edit(edit, owner.namespace())?;
        let mut response = self.begin_batch(owner, user_ids.len()).await?;
        let user_ids: BTreeSet<_> = user_ids.into_iter().collect();
        if edit == UserEdit::SetDisabled(true) && *twins == Twins::Untouched {
            response.namesakes = self.count_namesakes(owner, user_ids.iter());
        }

        let now = self.context.clock.now();
        let mut check = UserCheck::new(&self.safeguards, owner, scope);
        let mut claim = claim_of_edit(&edit, owner, &mut check);
        let finder = TwinFinder::new(&self.directory, owner, *twins);
        let mut batch = BatchWithTwins::new(owner);
        for user_id in &user_ids {
            let key = owner.user(user_id);
            let Some(user) = self.directory.user_record(&key) else {
                response.missing += 1;
                continue;
            };
            let change = edit.change_of(&user, now);
            let twin_changes = twin_changes(&edit, finder.changed_with(&key), now);
            let mut all_changes = change.iter().chain(twin_changes.iter().map(|(_, change)| change));
            if let Some(violation) = all_changes.find_map(exceeded_limit) {
                refuse(&mut response, user_id, violation);
                continue;
            }
            let mut planned = Vec::new();
            for (twin, change) in twin_changes {
                batch.add(twin.key.owner(), twin.key.user_id.clone());
                planned.push((twin.key, Arc::new(edited(&twin.record, change))));
            }
            let Some(change) = change else {
                count_unwritten_user(&mut response, planned.len());
                continue;
            };
            check.plan_twins(planned);
            if claim.no_old_password {
                claim
                    .rotated_at
                    .insert(user_id.clone(), user.old_password.since_revision);
            }
            // The request means only the group of its claim, also if it moves the others.
            let mut named = fields_of(&change);
            named.remove(UserField::Groups);
            check.compare(UserWrite {
                key: &key,
                named,
                before: Some(&user),
                wanted: &edited(&user, change),
            });
            batch.add(key.owner(), key.user_id);
        }
        check.plan_twins(Vec::new());
        if batch.is_empty() {
            self.count_first_attempt(options, owner, &mut response);
        } else {
            let command = batch.into_command(|owner, user_ids| EditUsers {
                owner,
                user_ids,
                edit: edit.clone(),
            });
            response = with_outcome(response, options, self.context.write(options, command).await?)?;
        }
        response.claim = claim_for(owner, Vec::from_iter(user_ids), claim);
        Ok(with_warnings(response, owner, check))
    }

    /// Checks what every batch needs, and brings this node up to date. Returns the response of a batch that writes nothing.
    pub(super) async fn begin_batch(&self, owner: &UserOwner, users: usize) -> Result<BatchUsersResponse, AdminError> {
        if users > BATCH_USERS {
            let why = format!("must be at most {BATCH_USERS} in one request, not {users}");
            return Err(AdminError::invalid("users", why));
        }
        self.context.ensure_linearizable(ReadFor::Change).await?;
        self.context
            .require_feature(Feature::BulkChanges, "a change of many users needs")
            .await?;
        self.directory.algorithm_of(owner)?;
        Ok(BatchUsersResponse {
            revision: self.context.store.applied().index,
            ..BatchUsersResponse::default()
        })
    }

    /// A retry finds the users as its first attempt has left them, and so has nothing to write. It reports that attempt.
    pub(super) fn count_first_attempt(
        &self,
        options: &WriteOptions,
        owner: &UserOwner,
        response: &mut BatchUsersResponse,
    ) {
        let Some(first) = self
            .context
            .first_change(options)
            .filter(|first| first.summary.owner == *owner)
        else {
            return;
        };
        response.changed = first.users.min(response.unchanged);
        response.unchanged -= response.changed;
        response.revision = first.revision;
    }

    /// Counts the enabled users with these names in each other database of the chain. Their devices can still log in there.
    pub(super) fn count_namesakes<'a>(
        &self,
        owner: &UserOwner,
        names: impl Iterator<Item = &'a String> + Clone,
    ) -> BTreeMap<String, u64> {
        let mut counts = BTreeMap::new();
        for record in self.context.store.authenticators() {
            let other = UserOwner::new(&record.key, owner.namespace());
            if other.chain() != owner.chain() || other == *owner || user_source(&record).is_none() {
                continue;
            }
            let users = names
                .clone()
                .filter_map(|name| self.context.store.user(other.chain(), other.stored_id(), name));
            let enabled = users.filter(|user| !user.disabled).count();
            if enabled > 0 {
                counts.insert(record.key.id, enabled as u64);
            }
        }
        counts
    }
}

fn twin_changes(edit: &UserEdit, twins: Vec<Twin>, now: Timestamp) -> Vec<(Twin, UserChange)> {
    let mut changes = Vec::new();
    for twin in twins {
        let is_concerned = twin.has_like_credential || *edit != UserEdit::EndOverlap;
        if is_concerned && let Some(change) = edit.change_of(&twin.record, now) {
            changes.push((twin, change));
        }
    }
    changes
}

/// The write will get a later revision than any stored user has.
fn edited(user: &UserRecord, change: UserChange) -> UserRecord {
    user.clone().changed(change, u64::MAX, user.updated_at)
}

/// Counts a user that is as requested already. The reply to the write counts the others.
pub(super) const fn count_unwritten_user(response: &mut BatchUsersResponse, changed_twins: usize) {
    if changed_twins == 0 {
        response.unchanged += 1;
    } else {
        response.changed += 1;
    }
}

/// Also checks the group of the edit, so that a request without users warns about a misspelt one.
fn claim_of_edit(edit: &UserEdit, owner: &UserOwner, check: &mut UserCheck<'_>) -> Claim {
    let mut claim = Claim::default();
    match edit {
        UserEdit::SetDisabled(disabled) => claim.refused = *disabled,
        UserEdit::SetExpiry(end) => claim.refused_from = end.map(timestamp),
        UserEdit::EndOverlap => claim.no_old_password = true,
        UserEdit::AddGroup(group) | UserEdit::AddGroupFirst(group) => {
            check.check_group_has_rules(owner, group);
            if check.is_meant_to_deny(owner, group, matches!(edit, UserEdit::AddGroupFirst(_))) {
                claim.denying_groups.push(group.clone());
            }
        }
        UserEdit::RemoveGroup(_) | UserEdit::SetAttribute(..) | UserEdit::RemoveAttribute(_) => {}
    }
    claim
}

/// Checks the claim of a batch that this node has applied, and adds all warnings.
pub(super) fn with_warnings(
    mut response: BatchUsersResponse,
    owner: &UserOwner,
    mut check: UserCheck<'_>,
) -> BatchUsersResponse {
    match &response.claim {
        Some(claim) => check.verify_stored(owner, claim),
        None => check.add_unknown_names(response.missing),
    }
    response.user_warnings = check.finish();
    response.warnings = UserWarning::sentences(&response.user_warnings);
    response
}

pub(super) fn refuse(response: &mut BatchUsersResponse, user_id: &str, violation: Violation) {
    response.refused += 1;
    if response.refusals.len() < BatchUsersResponse::MAX_REFUSALS {
        response.refusals.push(BadRow {
            line: 0,
            user_id: user_id.to_owned(),
            column: violation.field,
            reason: violation.why,
        });
    }
}

pub(super) fn with_outcome(
    mut response: BatchUsersResponse,
    options: &WriteOptions,
    outcome: TypedOutcome<EditCounts>,
) -> Result<BatchUsersResponse, AdminError> {
    let counts = outcome
        .reply
        .ok_or_else(|| already_applied(options, outcome.revision))?;
    response.changed += counts.changed;
    response.unchanged += counts.unchanged;
    response.missing += counts.missing;
    response.revision = outcome.revision;
    Ok(response)
}

fn exceeded_limit(change: &UserChange) -> Option<Violation> {
    if let Some(groups) = &change.groups {
        return check_groups(groups);
    }
    check_attributes(change.attributes.as_ref()?).pop()
}

fn checked_edit(edit: &Edit, namespace: &str) -> Result<UserEdit, AdminError> {
    Ok(match edit.clone() {
        Edit::AddGroup(group) => {
            AdminError::unless_empty(Vec::from_iter(check_groups(std::slice::from_ref(&group.name))))?;
            if group.first {
                UserEdit::AddGroupFirst(group.name)
            } else {
                UserEdit::AddGroup(group.name)
            }
        }
        Edit::SetAttribute(attribute) => {
            let single = BTreeMap::from([(attribute.name.clone(), attribute.value.clone())]);
            let mut violations = check_attributes(&single);
            let is_superuser = false;
            violations.extend(check_in_namespace(namespace, is_superuser, &single));
            AdminError::unless_empty(violations)?;
            UserEdit::SetAttribute(attribute.name, attribute.value)
        }
        Edit::RemoveGroup(name) if name.is_empty() => return Err(AdminError::invalid("groups", "needs a name")),
        Edit::RemoveGroup(name) => UserEdit::RemoveGroup(name),
        Edit::RemoveAttribute(name) if name.is_empty() => {
            return Err(AdminError::invalid("attributes", "needs a name"));
        }
        Edit::RemoveAttribute(name) => UserEdit::RemoveAttribute(name),
        Edit::ExpiresAt(end) => UserEdit::SetExpiry(Some(expiry(end)?)),
        Edit::NeverExpires(true) => UserEdit::SetExpiry(None),
        Edit::Disabled(disabled) => UserEdit::SetDisabled(disabled),
        Edit::EndOverlap(true) => UserEdit::EndOverlap,
        Edit::NeverExpires(false) | Edit::EndOverlap(false) => {
            return Err(AdminError::invalid("edit", "must be true"));
        }
    })
}

fn expiry(end: pbjson_types::Timestamp) -> Result<Timestamp, AdminError> {
    let invalid = || AdminError::invalid("expires_at", "must be between 1970 and 9999");
    let time = jiff::Timestamp::new(end.seconds, end.nanos).map_err(|_| invalid())?;
    Ok(Timestamp(u64::try_from(time.as_millisecond()).map_err(|_| invalid())?))
}
