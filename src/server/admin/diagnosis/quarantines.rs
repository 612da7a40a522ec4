//! Finds members of a group that only denies who keep its topics. A later change of any rule can cause that.

use portcullis_client::pb::v1::Finding;
use portcullis_client::pb::v1::finding::Severity;
use portcullis_model::auth::{AclRule, AuthenticatorFeed as _, RuleSetKey, UserOwner};

use crate::admin::access::Call;
use crate::admin::handle::Admin;

/// The check reads this many members of each group.
const CHECKED_MEMBERS: usize = 100;

impl Admin {
    pub(super) fn check_quarantines(&self) -> Vec<Finding> {
        let groups = self.quarantines(|_| true);
        groups
            .iter()
            .filter_map(|group| self.quarantine_finding(group))
            .collect()
    }

    fn quarantine_finding(&self, group: &RuleSetKey) -> Option<Finding> {
        let advice = self.quarantine_warning(group)?;
        let mut found = format!("the group `{}` only denies, but not for all its members", group.name);
        if !group.namespace.is_empty() {
            found += &format!(" in the namespace `{}`", group.namespace);
        }
        Some(Finding::new(Severity::Warning, "rules", &group.chain, found, advice))
    }

    /// The first warning about the members of a group, if that group only denies.
    pub(in crate::admin) fn quarantine_warning(&self, group: &RuleSetKey) -> Option<String> {
        let set = self
            .store
            .rule_set(&group.chain, &group.namespace, group.kind, &group.name)?;
        if set.acl.iter().any(AclRule::allows) {
            return None;
        }
        for record in self.store.authenticators() {
            let owner = UserOwner::new(&record.key, &group.namespace);
            if owner.chain() != group.chain {
                continue;
            }
            let members = self.first_members(&owner, &group.name, CHECKED_MEMBERS);
            let names = members.into_iter().map(|key| key.user_id).collect();
            if let Some(warning) = self.member_warnings(&Call::system(owner), names, &group.name).first() {
                return Some(warning.clone());
            }
        }
        None
    }
}
