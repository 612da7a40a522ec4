//! Finds the stored members for which a group that only denies does not hold.

use portcullis_model::auth::{AclRule, AuthenticatorFeed as _, RuleSetKey, UserOwner};

use super::service::SafeguardService;
use crate::admin::access::Call;

/// The check reads this many members of each group.
const CHECKED_MEMBERS: usize = 100;

impl SafeguardService {
    /// The first warning about the members of a group, if that group only denies.
    pub(in crate::admin) fn quarantine_warning(&self, group: &RuleSetKey) -> Option<String> {
        let set = self
            .context
            .store
            .rule_set(&group.chain, &group.namespace, group.kind, &group.name)?;
        if set.acl.iter().any(AclRule::allows) {
            return None;
        }
        for record in self.context.store.authenticators() {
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
