//! The changes that lead to a declared state, and their conflicts with changes of others.

use portcullis_client::pb::timestamp;
use portcullis_client::pb::v1::planned_change::Action;
use portcullis_client::pb::v1::{ApplyRequest, Conflict, Difference, PlannedChange};
use portcullis_model::auth::{AuthenticatorRecord, Timestamp};
use portcullis_model::fields::Violation;
use portcullis_store::command::{ConfigurationStep, DeclaredObject, MatchRecord, MatchedObject, RecordMatches};
use portcullis_store::{Command, VersionedObject};

use super::service::ConfigurationService;
use crate::admin::access::{Call, op};
use crate::admin::error::AdminError;

/// What must happen to one object.
pub(super) struct ObjectChange<'a> {
    pub(super) action: Action,
    /// The name of the object for people.
    pub(super) name: String,
    /// Where the request declares the object. Empty for an order, and for an object that is pruned.
    pub(super) path: &'a str,
    pub(super) differences: Vec<Difference>,
    pub(super) command: Command,
}

/// When and by whom an object was changed.
#[derive(Default)]
pub(super) struct ChangeStamp {
    revision: u64,
    at: Timestamp,
    by: String,
}

impl ChangeStamp {
    pub(super) fn new(revision: u64, at: Timestamp, by: &str) -> Self {
        Self {
            revision,
            at,
            by: by.to_owned(),
        }
    }
}

/// Collects the changes while the declared state is compared with the cluster.
pub(super) struct Plan<'a> {
    pub(super) service: &'a ConfigurationService,
    pub(super) call: &'a Call<op::ApplyConfiguration>,
    /// The plan reads only the flags of this request.
    pub(super) request: &'a ApplyRequest,
    /// The revision of the dump that the files come from, if they come from one.
    pub(super) dumped_at: Option<u64>,
    pub(super) changes: Vec<PlannedChange>,
    pub(super) steps: Vec<ConfigurationStep>,
    /// These objects equal the files, and the cluster has yet to record that.
    pub(super) matches: Vec<MatchedObject>,
    pub(super) violations: Vec<Violation>,
    pub(super) warnings: Vec<String>,
    /// The authenticators after the changes, in no order.
    pub(super) after: Vec<AuthenticatorRecord>,
}

/// The last change of an object.
#[derive(Default)]
pub(super) struct LastChange {
    pub(super) revision: u64,
    pub(super) at: Timestamp,
    pub(super) by: String,
    /// The revision at which `apply` last changed the object, or 0 if it never has.
    pub(super) applied_at: u64,
    pub(super) last_match: Option<MatchRecord>,
    /// The object does not exist, so its command must expect the revision 0.
    pub(super) is_deletion: bool,
}

impl LastChange {
    /// Whether `apply` has ever changed the object, or found it equal to its files.
    const fn is_managed(&self) -> bool {
        self.applied_at > 0 || self.last_match.is_some()
    }
}

impl Plan<'_> {
    /// `recorded` is what the object itself says. Its versions also know of its deletion, but old ones are dropped.
    pub(super) fn last_change(&self, object: &VersionedObject, recorded: Option<ChangeStamp>) -> LastChange {
        let store = &self.service.context.store;
        let of_newest_version = || {
            let version = store.versions(object).into_iter().next()?;
            Some(ChangeStamp::new(version.revision, version.at, &version.by))
        };
        let ChangeStamp { revision, at, by } = recorded.or_else(of_newest_version).unwrap_or_default();
        LastChange {
            revision,
            at,
            by,
            applied_at: store.applied_at(object),
            last_match: store.last_match(&DeclaredObject::Versioned(object.clone())),
            is_deletion: false,
        }
    }

    /// Whether the files were written with knowledge of the last change of an object.
    fn knows(&self, last: &LastChange) -> bool {
        if last.revision <= self.dumped_at.unwrap_or(0) {
            return true;
        }
        let was_applied = last.applied_at == last.revision;
        let matched = last
            .last_match
            .as_ref()
            .filter(|record| record.revision == last.revision);
        if self.dumped_at.is_none() {
            return !last.is_managed() || was_applied || matched.is_some();
        }
        // Another operator can have newer files from the same dump, so only the caller's own `apply` counts.
        let caller = self.call.options.by.name();
        if was_applied && last.by == caller {
            return true;
        }
        matched.is_some_and(|record| record.operators.iter().any(|operator| operator == caller))
    }

    /// Lets an object that equals the files count as applied.
    pub(super) fn add_match(&mut self, object: DeclaredObject, last: &LastChange) {
        let has_conflict = !self.knows(last);
        let revision = last.revision;
        if self.service.context.store.cluster_version() >= RecordMatches::VERSION {
            let is_first_apply = self.dumped_at.is_none() && !last.is_managed();
            if has_conflict || is_first_apply {
                self.matches.push(MatchedObject { object, revision });
            }
            return;
        }
        if has_conflict {
            self.warnings.push(format!(
                "the files have the change of revision {revision}, but the cluster cannot record that before \
                 `portcullis cluster finalise`: the next change of that object needs `--resolved {revision}`"
            ));
        }
    }

    pub(super) fn add(&mut self, change: ObjectChange<'_>, last: &LastChange) {
        let is_known = self.knows(last) || self.request.resolved.contains(&last.revision);
        let conflict = (!is_known).then(|| Conflict {
            changed_by: self.service.history.event_by(&last.by).actor,
            changed_at: Some(timestamp(last.at)),
        });
        self.changes.push(PlannedChange {
            action: change.action.into(),
            object: change.name,
            path: change.path.to_owned(),
            differences: change.differences,
            revision: last.revision,
            users_deleted: 0,
            conflict,
        });
        let expected_revision = if last.is_deletion { 0 } else { last.revision };
        self.steps.push(ConfigurationStep {
            if_revision: Some(expected_revision),
            command: change.command,
        });
    }

    pub(super) fn refuse(&mut self, path: &str, violations: impl IntoIterator<Item = Violation>) {
        self.violations
            .extend(violations.into_iter().map(|violation| violation.within(path)));
    }

    pub(super) fn prunes(&self, chain: &str) -> bool {
        self.request.prune || self.request.prune_chains.iter().any(|name| name == chain)
    }

    /// Collects the violations of a result, so that the caller learns of all at once. Other errors end the plan.
    pub(super) fn checked<T>(&mut self, path: &str, result: Result<T, AdminError>) -> Result<Option<T>, AdminError> {
        match result {
            Err(AdminError::Invalid(violations)) => {
                self.refuse(path, violations);
                Ok(None)
            }
            result => result.map(Some),
        }
    }
}
