//! Finds the groups that have members but no rules. Such a group often has a misspelt name.

use std::collections::BTreeMap;

use portcullis_model::auth::{AuthenticatorFeed as _, RuleSetKey, RuleSetKind, UserOwner};
use portcullis_model::fields::differs_by_one_slip;

use super::service::AppliedRuleService;
use crate::admin::access::{Call, op};
use crate::admin::error::AdminError;

/// A list has at most this many groups without rules.
const MAX_LISTED_GROUPS: usize = 100;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientGroup {
    pub name: String,
    pub has_rules: bool,
    /// A group with rules whose name differs only in its letter case, a typing error or a path, as `meters` does from `/Meters`.
    pub similar: Option<String>,
}

impl AppliedRuleService {
    pub(in crate::admin) fn client_group(&self, chain: &str, namespace: &str, name: &str) -> ClientGroup {
        let has_rules = |name: &str| {
            self.context
                .store
                .has_rule_set(chain, namespace, RuleSetKind::Group, name)
        };
        let mut group = ClientGroup {
            name: name.to_owned(),
            has_rules: has_rules(name),
            similar: None,
        };
        if !group.has_rules {
            let bare = name.trim_start_matches('/');
            let last = name.rsplit('/').next().unwrap_or_default();
            let spellings = [
                bare.to_owned(),
                last.to_owned(),
                name.to_lowercase(),
                last.to_lowercase(),
                format!("/{name}"),
            ];
            group.similar = spellings
                .into_iter()
                .find(|other| !other.is_empty() && has_rules(other))
                .or_else(|| self.misspelt_group(chain, namespace, name));
        }
        group
    }

    fn misspelt_group(&self, chain: &str, namespace: &str, name: &str) -> Option<String> {
        let first = RuleSetKey {
            chain: chain.to_owned(),
            namespace: namespace.to_owned(),
            kind: RuleSetKind::Group,
            name: String::new(),
        };
        let sets = self.context.store.rule_sets(&first, MAX_LISTED_GROUPS).sets;
        let mut names = sets.into_iter().map(|(key, _)| key.name);
        names.find(|other| differs_by_one_slip(name, other))
    }

    pub fn describe_groups(
        &self,
        call: &Call<op::ListRuleSets>,
        namespace: &str,
        names: &[String],
    ) -> Result<Vec<ClientGroup>, AdminError> {
        let namespace = call.namespace(namespace)?;
        let group = |name: &String| self.client_group(call.target.name(), &namespace, name);
        Ok(names.iter().map(group).collect())
    }

    /// The first groups of built-in users that have no rules, each with the number of its members.
    pub fn groups_without_rules(
        &self,
        call: &Call<op::ListRuleSets>,
        namespace: &str,
    ) -> Result<BTreeMap<String, u64>, AdminError> {
        let namespace = call.namespace(namespace)?;
        let chain = call.target.name();
        let lacks_rules = |name: &str| {
            !self
                .context
                .store
                .has_rule_set(chain, &namespace, RuleSetKind::Group, name)
        };
        let mut groups = BTreeMap::new();
        for record in self.context.store.authenticators() {
            if record.key.chain != chain {
                continue;
            }
            let owner = UserOwner::new(&record.key, &namespace);
            for (name, members) in self.context.store.groups_of(&owner, lacks_rules, MAX_LISTED_GROUPS) {
                *groups.entry(name).or_default() += members;
            }
        }
        Ok(groups.into_iter().take(MAX_LISTED_GROUPS).collect())
    }
}
