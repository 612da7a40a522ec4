//! Counts the members of groups. A group with rules but without members often has a misspelt name.

use portcullis_model::auth::{ANONYMOUS, AuthenticatorFeed as _, RuleSetKey, UserOwner};
use portcullis_store::UserSet;

use super::service::DirectoryService;
use crate::admin::access::{Call, op};
use crate::admin::error::AdminError;

impl DirectoryService {
    pub fn count_members(&self, call: &Call<op::ListUsers>, set: UserSet<'_>) -> u64 {
        self.context.store.count_members(&call.target, set)
    }

    /// The built-in members of a group, in all databases of the chain.
    pub fn count_group(&self, call: &Call<op::ListRuleSets>, namespace: &str, group: &str) -> Result<u64, AdminError> {
        Ok(self.members_in_chain(call.target.name(), &call.namespace(namespace)?, group))
    }

    pub(crate) fn members_in_chain(&self, chain: &str, namespace: &str, group: &str) -> u64 {
        let authenticators = self.context.store.authenticators();
        let of_chain = authenticators.iter().filter(|record| record.key.chain == chain);
        let owners = of_chain.map(|record| UserOwner::new(&record.key, namespace));
        owners
            .map(|owner| self.context.store.count_members(&owner, UserSet::Group(group)))
            .sum()
    }

    /// Returns a hint if no built-in user is in the group, as far as this node knows.
    pub(in crate::admin) fn empty_group_hint(&self, key: &RuleSetKey) -> Option<String> {
        let group = &key.name;
        if group == ANONYMOUS || self.members_in_chain(&key.chain, &key.namespace, group) > 0 {
            return None;
        }
        Some(format!(
            "The group “{group}” has no members among the built-in users. Check its name, or add users to it."
        ))
    }
}
