//! Compares a claim with the stored users and bans.

use portcullis_client::pb::millis;
use portcullis_client::pb::v1::{Claim, UserWarning};
use portcullis_model::auth::{RequestedNamespace, UserKey, UserName, UserOwner, UserRecord};

use super::ban_subjects::ban_subject;
use super::check::UserCheck;
use super::gap::{Gap, TwinGap};
use super::service::SafeguardService;
use crate::admin::access::{Call, Target as _, op};
use crate::admin::directory::limits::{BATCH_USERS, check_groups};
use crate::admin::directory::names::user_database;
use crate::admin::directory::twins::Twin;
use crate::admin::error::AdminError;

/// Names the users of a claim. `None` if the claim says nothing.
pub(in crate::admin) fn claim_for(owner: &UserOwner, mut user_ids: Vec<String>, claim: Claim) -> Option<Claim> {
    if claim == Claim::default() || user_ids.is_empty() {
        return None;
    }
    user_ids.sort();
    user_ids.dedup();
    Some(Claim {
        chain: owner.chain().to_owned(),
        authenticator: owner.authenticator_id().to_owned(),
        namespace: owner.namespace().to_owned(),
        user_ids,
        ..claim
    })
}

impl SafeguardService {
    /// Returns where a claim does not hold in the state of this node.
    pub(in crate::admin) fn exceptions_to(
        &self,
        call: &Call<op::GetReceipt>,
        claim: &Claim,
    ) -> Result<Vec<UserWarning>, AdminError> {
        if !(1..=BATCH_USERS).contains(&(claim.user_ids.len() + claim.bans.len())) {
            return Err(AdminError::invalid(
                "claim",
                format!("must have 1 to {BATCH_USERS} users or bans"),
            ));
        }
        if let Some(violation) = check_groups(&claim.denying_groups) {
            return Err(AdminError::invalid("claim.denying_groups", violation.why));
        }
        let mut exceptions = Vec::new();
        if !claim.user_ids.is_empty() {
            let mut owner = user_database(&claim.chain, &claim.authenticator).in_namespace(&claim.namespace);
            if let Some(namespace) = &call.scope.namespace {
                owner.enter(namespace);
            }
            call.require_within(&owner)?;
            self.directory.algorithm_of(&owner)?;
            let mut check = UserCheck::new(self, &owner, &call.scope);
            check.verify_stored(&owner, claim);
            exceptions = check.finish();
        }
        let mut active_bans = Vec::new();
        for ban in &claim.bans {
            self.context.require_also(call, op::ListBans)?;
            let subject = ban_subject(ban.kind(), &ban.value)?;
            let stored = self.context.store.ban(&call.namespace(&ban.namespace)?, &subject);
            if let Some(active) = stored.filter(|stored| stored.is_active(self.context.clock.now())) {
                active_bans.push(active);
            } else {
                let exception = UserWarning {
                    text: "the ban was lifted or has ended. Add it again with a new request ID.".to_owned(),
                    users: 1,
                    examples: vec![subject.visible()],
                };
                exception.add_to(&mut exceptions);
            }
        }
        exceptions.extend(self.missed_users(&active_bans));
        exceptions.extend(self.bans_without_client(&call.scope, &active_bans));
        Ok(exceptions)
    }
}

impl UserCheck<'_> {
    /// Checks all users that the claim names, as this node has them.
    pub(in crate::admin) fn verify_stored(&mut self, owner: &UserOwner, claim: &Claim) {
        let prefixes = self.service.directory.prefix_reader(owner);
        let mut missing = Vec::new();
        for name in &claim.user_ids {
            let mut key = owner.user(name);
            if self.service.directory.user_record(&key).is_none()
                && let Some(of_tenant) = prefixes.as_ref().and_then(|prefixes| prefixes.claimed(name))
            {
                key = of_tenant;
            }
            let user = self.service.directory.user_record(&key);
            // The caller has found no user, so it has looked in another namespace.
            if user.is_some() && claim.needs_recorded_deletion && !claim.deleted {
                self.add_unknown_names(1);
                continue;
            }
            self.verify(claim, &key, user.as_deref());
            if user.is_none() && claim.needs_recorded_deletion {
                missing.push(key);
            }
        }
        self.add_unknown_names(self.service.count_never_deleted(&missing));
    }

    /// Checks one user and its twins.
    pub(in crate::admin) fn verify(&mut self, claim: &Claim, key: &UserKey, user: Option<&UserRecord>) {
        if self.is_chain_open {
            self.add(key, &Gap::OpenChain);
        }
        match user {
            Some(user) => self.verify_user(claim, key, user),
            None if !is_deletion(claim) => self.add_unknown_names(1),
            None if self.source.is_optional => self.add(key, &Gap::CertificateNeedsNoUser),
            None if self.falls_back(key) => self.add(key, &Gap::Fallback),
            None => {}
        }
        for twin in self.twins(key) {
            if let Some(gap) = self.gap_of_twin(claim, key, user, &twin) {
                self.add_twin(&twin, gap);
            }
        }
    }

    /// Whether the logins of a deleted user now find one without a namespace. A tenant learns only of names with its own prefix.
    fn falls_back(&self, key: &UserKey) -> bool {
        let owner = key.owner();
        let name = UserName {
            namespace: owner.namespace(),
            user_id: &key.user_id,
        };
        if name.namespace.is_empty() {
            return false;
        }
        let mut sent_names = Vec::from_iter(self.source.separator.map(|separator| name.whole(separator)));
        if self.scope.namespace.is_none() {
            sent_names.push(key.user_id.clone());
        }
        let requested = RequestedNamespace {
            name: name.namespace.to_owned(),
            is_from_key: false,
        };
        sent_names.iter().any(|sent| {
            let found = self.source.locate(
                &self.service.context.store,
                &key.chain,
                owner.authenticator_id(),
                &requested,
                sent,
            );
            let other = UserOwner::new(&owner.authenticator(), "").user(found.user_id);
            found.namespace.is_empty() && self.service.directory.user_record(&other).is_some()
        })
    }

    fn verify_user(&mut self, claim: &Claim, key: &UserKey, user: &UserRecord) {
        if outlasts(user, claim) {
            self.add(key, &Gap::StillLogsIn);
        }
        if claim.has_same_password {
            self.add(key, &Gap::SamePassword);
        }
        if claim.no_old_password && user.old_password_at(self.now).is_some() {
            self.add(key, &Gap::OverlapGoesOn);
        }
        for group in &claim.denying_groups {
            if let Some(cause) = self.override_of(group, key, user, self.source) {
                self.add(key, &Gap::Denial(group.clone(), cause));
            }
        }
    }

    fn gap_of_twin(&mut self, claim: &Claim, key: &UserKey, user: Option<&UserRecord>, twin: &Twin) -> Option<TwinGap> {
        let record = &twin.record;
        if is_deletion(claim) && twin.source.is_optional {
            return (!record.disabled).then_some(TwinGap::NeedsNoUser);
        }
        if outlasts(record, claim) {
            return Some(TwinGap::LogsIn);
        }
        if twin.has_like_credential {
            let is_in_overlap = claim.no_old_password && record.old_password_at(self.now).is_some();
            let rotated_at = claim.rotated_at.get(&key.user_id).copied().unwrap_or(0);
            let was_not_rotated = record.revision < rotated_at && record.old_password.hash.is_none();
            let is_older =
                user.is_some_and(|user| record.logins_valid_from().revision < user.logins_valid_from().revision);
            let lacks_new_password = claim.new_password && !claim.twins_have_password && is_older;
            if is_in_overlap || was_not_rotated || lacks_new_password {
                return Some(TwinGap::KeepsPassword);
            }
            // The record of a twin that was disabled since looks like that of one whose overlap was ended.
            let is_uncertain = record.old_password.hash.is_none()
                && record.logins_valid_from().revision < rotated_at
                && user.is_some_and(|user| user.revision != record.revision);
            if is_uncertain && !self.service.context.store.has_ended_overlap(record.revision) {
                return Some(TwinGap::MayKeepPassword);
            }
        }
        let mut groups = claim.denying_groups.iter();
        let group = groups.find(|group| self.override_of(group, &twin.key, record, twin.source).is_some())?;
        Some(TwinGap::Denial(group.clone()))
    }
}

const fn is_deletion(claim: &Claim) -> bool {
    claim.deleted || claim.needs_recorded_deletion
}

/// Whether a stored user lacks the very block that the claim names.
fn outlasts(user: &UserRecord, claim: &Claim) -> bool {
    let ends_later = |claimed| user.expires_at.is_none_or(|end| end > millis(claimed));
    is_deletion(claim) || (claim.refused && !user.disabled) || claim.refused_from.is_some_and(ends_later)
}
