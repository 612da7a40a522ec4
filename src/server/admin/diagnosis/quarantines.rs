//! Finds members of a group that only denies who keep its topics. A later change of any rule can cause that.

use portcullis_client::pb::v1::Finding;
use portcullis_client::pb::v1::finding::Severity;
use portcullis_model::auth::{AclRule, AuthenticatorFeed as _, RuleSetKey, RuleSetKind, UserOwner};
use portcullis_store::{UserQuery, UserSet};

use crate::admin::access::Call;
use crate::admin::handle::Admin;

/// The check reads this many groups of each namespace.
const READ_GROUPS: usize = 200;
/// It checks the first members of the first groups that only deny and have members.
const CHECKED_GROUPS: usize = 20;
const CHECKED_MEMBERS: usize = 100;

impl Admin {
    pub(super) fn check_quarantines(&self) -> Vec<Finding> {
        let tables = self.store.rule_set_tables();
        let tables = tables.iter().filter(|table| table.kind == RuleSetKind::Group);
        let denying = tables
            .flat_map(|table| self.store.rule_sets(table, READ_GROUPS).sets)
            .filter(|(_, set)| !set.acl.iter().any(AclRule::allows))
            .filter(|(group, _)| self.members_in_chain(&group.chain, &group.namespace, &group.name) > 0);
        denying
            .take(CHECKED_GROUPS)
            .filter_map(|(group, _)| self.quarantine_finding(&group))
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
            if owner.chain() != group.chain || self.store.count_members(&owner, UserSet::Group(&group.name)) == 0 {
                continue;
            }
            let query = UserQuery {
                owner: owner.clone(),
                group: group.name.clone(),
                limit: CHECKED_MEMBERS,
                ..UserQuery::default()
            };
            let members = self.store.users(&query).ok()?.users;
            let names = members.into_iter().map(|(key, _)| key.user_id).collect();
            if let Some(warning) = self.member_warnings(&Call::system(owner), names, &group.name).first() {
                return Some(warning.clone());
            }
        }
        None
    }
}
