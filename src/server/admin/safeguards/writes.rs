//! Derives the claim and the warnings of a write from the records before and after it.

use portcullis_client::pb::timestamp;
use portcullis_client::pb::v1::{Claim, UserWarning};
use portcullis_model::auth::{
    AclRule, KeyScope, NewUser, Secret, StatedFields, Timestamp, UserChange, UserField, UserKey, UserRecord,
};
use portcullis_model::text::has_unseen_characters;
use portcullis_store::LiftedRestrictions;

use super::check::UserCheck;
use super::claims::claim_for;
use super::gap::{Gap, Override, TwinGap};
use super::passwords::is_placeholder;
use super::service::SafeguardService;
use crate::admin::directory::list::User;

/// The creation or the change of one user.
#[derive(Clone, Copy)]
pub(in crate::admin) struct UserWrite<'a> {
    pub(in crate::admin) key: &'a UserKey,
    pub(in crate::admin) before: Option<&'a UserRecord>,
    /// The user as the request wants it. After the retry of an old request, the stored user can differ.
    pub(in crate::admin) wanted: &'a UserRecord,
    /// The fields of the request. They count also if they have their values already.
    pub(in crate::admin) named: StatedFields,
}

/// The fields of a change from which a claim can follow.
pub(in crate::admin) fn fields_of(change: &UserChange) -> StatedFields {
    let mut fields = StatedFields::default();
    for (field, is_named) in [
        (UserField::Password, change.password.is_some()),
        (UserField::Disabled, change.disabled.is_some()),
        (UserField::ExpiresAt, change.expires_at.is_some()),
        (UserField::Groups, change.groups.is_some()),
        (UserField::OldPassword, change.old_password.is_some()),
    ] {
        if is_named {
            fields.insert(field);
        }
    }
    fields
}

impl UserWrite<'_> {
    fn names(&self, field: UserField) -> bool {
        !self.named.lacks(field)
    }

    fn replaces_password(&self) -> bool {
        self.before.is_some() && self.names(UserField::Password)
    }

    fn begins_overlap(&self, now: Timestamp) -> bool {
        self.replaces_password() && self.wanted.old_password_at(now).is_some()
    }

    /// The groups that the request is about: the new ones, or all if it only repeats or orders them.
    fn meant_groups(&self) -> Vec<&String> {
        if !self.names(UserField::Groups) {
            return Vec::new();
        }
        let groups = &self.wanted.groups;
        let old = self.before.map_or(&[][..], |before| &before.groups);
        let new: Vec<_> = groups.iter().filter(|group| !old.contains(group)).collect();
        if new.is_empty() && groups.len() == old.len() {
            return groups.iter().collect();
        }
        new
    }
}

impl SafeguardService {
    /// Adds the warnings to the response of a creation. Most creations need no lookup for that.
    pub(in crate::admin) fn review_creation(&self, scope: &KeyScope, user: &mut User, password: Option<&Secret>) {
        let has_placeholder = password.is_some_and(is_placeholder);
        let has_doubtful_name = has_unseen_characters(&user.key.user_id);
        if user.groups.is_empty() && !has_placeholder && !has_doubtful_name {
            return;
        }
        let mut check = UserCheck::new(self, &user.key.owner(), scope);
        if has_placeholder {
            check.add(&user.key, &Gap::PlaceholderPassword);
        }
        if has_doubtful_name {
            check.add(&user.key, &Gap::UnseenCharacters);
        }
        if let Some(stored) = self.directory.user_record(&user.key) {
            check.review(UserWrite {
                key: &user.key,
                before: None,
                wanted: &stored,
                named: StatedFields::all(),
            });
        }
        user.warnings = UserWarning::sentences(&check.finish());
    }

    /// Adds the claim and the warnings to the response of a change, which this node has applied.
    pub(in crate::admin) async fn review_change(
        &self,
        scope: &KeyScope,
        user: &mut User,
        write: UserWrite<'_>,
        password: Option<&Secret>,
    ) {
        let key = write.key;
        let mut check = UserCheck::new(self, &key.owner(), scope);
        let mut claim = check.claim_of(write);
        // A retry finds its own password stored, and writes no new revision.
        let replaced = write.before.filter(|before| before.revision < user.revision);
        if write.replaces_password()
            && let Some(replaced) = replaced
            && self.keeps_credential(replaced, write.wanted, password).await
        {
            // A rotation with an overlap has no claim.
            claim.has_same_password = claim.new_password;
            if !claim.new_password {
                check.add(key, &Gap::SamePassword);
            }
        }
        if let Some(password) = password {
            claim.twins_have_password = claim.new_password && check.twins_have(key, password).await;
            if write.begins_overlap(check.now) {
                check.check_twins_in_overlap(key, password).await;
            }
            if is_placeholder(password) {
                check.add(key, &Gap::PlaceholderPassword);
            }
        }
        check.compare(write);
        user.claim = claim_for(&key.owner(), vec![key.user_id.clone()], claim).map(Box::new);
        if let Some(claim) = &user.claim {
            check.verify(claim, key, self.directory.user_record(key).as_deref());
        }
        user.warnings = UserWarning::sentences(&check.finish());
    }
}

impl UserCheck<'_> {
    /// Runs all checks on the wanted record, which need not be stored yet.
    pub(in crate::admin) fn review(&mut self, write: UserWrite<'_>) {
        self.compare(write);
        let claim = self.claim_of(write);
        if claim != Claim::default() {
            self.verify(&claim, write.key, Some(write.wanted));
        }
    }

    fn claim_of(&mut self, write: UserWrite<'_>) -> Claim {
        let wanted = write.wanted;
        let mut claim = Claim::default();
        if write.names(UserField::ExpiresAt) {
            claim.refused_from = wanted.expires_at.map(timestamp);
        }
        claim.refused = write.names(UserField::Disabled) && wanted.disabled;
        if let Some(before) = write.before
            && wanted.old_password_at(self.now).is_none()
        {
            claim.new_password = write.replaces_password();
            claim.no_old_password = claim.new_password || write.names(UserField::OldPassword);
            if claim.no_old_password && !claim.new_password {
                claim
                    .rotated_at
                    .insert(write.key.user_id.clone(), before.old_password.since_revision);
            }
        }
        for group in write.meant_groups() {
            let is_put_first = write.before.is_some_and(|before| !before.groups.contains(group))
                && matches!(wanted.groups.as_slice(), [first, _, ..] if first == group);
            if self.is_meant_to_deny(&write.key.owner(), group, is_put_first) {
                claim.denying_groups.push(group.clone());
            }
        }
        claim
    }

    /// Adds the warnings that no claim covers.
    pub(in crate::admin) fn compare(&mut self, write: UserWrite<'_>) {
        let UserWrite { key, wanted, .. } = write;
        for group in write.meant_groups() {
            self.check_group_has_rules(&key.owner(), group);
        }
        if write.begins_overlap(self.now) {
            self.check_twins_rotate(key);
        }
        let Some(before) = write.before else {
            return;
        };
        self.compare_denials(write, before);

        let ends_overlap = !write.replaces_password()
            && before.old_password_at(self.now).is_some()
            && wanted.old_password_at(self.now).is_none();
        if ends_overlap && before.uses_old_password(self.now) {
            self.add(key, &Gap::StaysConnected);
        }
        for twin in self.twins(key) {
            if self.keeps_lost_right(write, before, &twin.record) {
                self.add_twin(&twin, TwinGap::KeepsRights);
            }
        }
    }

    /// Finds a new denial that comes too late, and a quarantine that the change undoes.
    fn compare_denials(&mut self, write: UserWrite<'_>, before: &UserRecord) {
        let UserWrite { key, wanted, .. } = write;
        let is_old = |rule: &AclRule| before.acl.contains(rule);
        for (place, denial) in wanted.acl.iter().enumerate() {
            let mut earlier_rules = wanted.acl.iter().take(place);
            if !denial.allows()
                && !is_old(denial)
                && let Some(earlier) = earlier_rules.find(|rule| is_old(rule) && rule.can_override(denial))
            {
                self.add(
                    key,
                    &Gap::LateRule {
                        earlier: earlier.clone(),
                        denial: denial.clone(),
                    },
                );
                break;
            }
        }

        let meant = write.meant_groups();
        for group in &wanted.groups {
            let is_news = if self.only_denies(&key.owner(), group) {
                !meant.contains(&group) && self.override_of(group, key, before, self.source).is_none()
            } else {
                !before.groups.contains(group)
            };
            if is_news
                && let Some(cause) = self.override_of(group, key, wanted, self.source)
                && cause != Override::NoDenial
            {
                self.add(key, &Gap::Denial(group.clone(), cause));
            }
        }
    }

    /// Whether a twin still has a right that the change takes from its user.
    fn keeps_lost_right(&mut self, write: UserWrite<'_>, before: &UserRecord, twin: &UserRecord) -> bool {
        let wanted = write.wanted;
        let gained = LiftedRestrictions::between(wanted, &NewUser::from(before.clone()));
        let lacked = LiftedRestrictions::between(wanted, &NewUser::from(twin.clone()));
        let keeps_group = |group: &String| {
            !wanted.groups.contains(group)
                && twin.groups.contains(group)
                && !self.only_denies(&write.key.owner(), group)
        };
        let keeps_rule = |rule: &AclRule| rule.allows() && !wanted.acl.contains(rule) && twin.acl.contains(rule);
        // Rules can have attributes in their topics.
        let keeps_value = |(name, value): (&String, &String)| {
            wanted.attributes.get(name) != Some(value) && twin.attributes.get(name) == Some(value)
        };
        (gained.client_id_changed && lacked.client_id_changed)
            || (gained.deny_rule_removed && lacked.deny_rule_removed)
            || (gained.made_superuser && lacked.made_superuser)
            || before.groups.iter().any(keeps_group)
            || before.acl.iter().any(keeps_rule)
            || before.attributes.iter().any(keeps_value)
    }
}
