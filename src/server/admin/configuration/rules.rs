//! Plans the rules of a chain, and those of its groups and namespaces.

use std::collections::BTreeSet;

use super::plan::{LastChange, Plan, object_name, of_chain};
use crate::admin::Violation;
use crate::admin::differences::{difference, rule_difference};
use crate::admin::rule_sets::name_error;
use crate::admin::rules::{check_chain_rules, check_rules};
use crate::auth::{AclRule, RuleSetKey, RuleSetKind, namespace_error};
use crate::store::{VersionedObject, command};
use crate::wire::pb::v1::DeclaredRules;
use crate::wire::pb::v1::planned_change::Action;

impl Plan<'_> {
    pub(super) fn chain_rules(&mut self, chain: &str, path: &str, declared: Option<(Vec<AclRule>, bool)>) {
        let Some((acl, allows_no_match)) = declared.or_else(|| self.request.prune.then(Default::default)) else {
            return;
        };
        let (old, path) = (self.admin.store.chain_rules(chain), format!("{path}.rules"));
        let word = |allows| if allows { "allow" } else { "deny" };
        let no_match = (old.allows_no_match != allows_no_match)
            .then(|| difference("no_match", word(old.allows_no_match), word(allows_no_match)));
        let differences: Vec<_> = rule_difference(&old.acl, &acl).into_iter().chain(no_match).collect();
        if differences.is_empty() {
            return;
        }
        self.refuse(&path, check_chain_rules(&acl));
        self.warnings.extend(
            allows_no_match.then(|| format!("the clients of chain `{chain}` may use every topic that no rule denies")),
        );
        let object = VersionedObject::Rules(chain.to_owned());
        let last = self.last_change(&object, Some((old.revision, old.updated_at, &old.updated_by)));
        let command = command::UpdateChainRules {
            chain: chain.to_owned(),
            acl: Some(acl),
            allows_no_match: Some(allows_no_match),
        };
        self.add(
            (Action::Update, object_name(&object), &path),
            differences,
            &last,
            command.into(),
        );
    }

    pub(super) fn rule_sets(&mut self, chain: &str, path: &str, declared: Vec<DeclaredRules>) {
        let mut seen = BTreeSet::new();
        for (at, DeclaredRules { namespace, group, acl }) in declared.into_iter().enumerate() {
            let path = format!("{path}.rule_sets[{at}]");
            let kind = if group.is_empty() {
                RuleSetKind::Namespace
            } else {
                RuleSetKind::Group
            };
            let is_repeated = !seen.insert((namespace.clone(), group.clone()));
            let faults = [
                (
                    "namespace",
                    namespace_error(&namespace).filter(|_| !namespace.is_empty()),
                ),
                (
                    "group",
                    name_error(kind, &namespace, &group).or(is_repeated.then_some("is there twice")),
                ),
            ];
            self.refuse(
                &path,
                faults
                    .into_iter()
                    .filter_map(|(field, why)| Some(Violation::new(field, why?))),
            );
            self.rule_set(
                RuleSetKey {
                    chain: chain.to_owned(),
                    namespace,
                    kind,
                    name: group,
                },
                &path,
                acl.into_iter().map(Into::into).collect(),
            );
        }
        if self.request.prune {
            for (key, _) in self.admin.declarable_sets(chain) {
                if !seen.contains(&(key.namespace.clone(), key.name.clone())) {
                    self.rule_set(key, "", Vec::new());
                }
            }
        }
    }

    fn rule_set(&mut self, key: RuleSetKey, path: &str, acl: Vec<AclRule>) {
        let store = &self.admin.store;
        let old = store.rule_set(&key.chain, &key.namespace, key.kind, &key.name);
        let Some(difference) = rule_difference(old.as_ref().map_or(&[], |old| &old.acl), &acl) else {
            return;
        };
        let action = match &old {
            None => Action::Create,
            Some(_) if acl.is_empty() => Action::Delete,
            Some(_) => Action::Update,
        };
        let last = old.or_else(|| store.deleted_rule_set(&key)).map(|old| LastChange {
            is_deletion: old.acl.is_empty(),
            revision: old.revision,
            at: old.updated_at,
            by: old.updated_by,
            applied_at: store.rule_set_applied_at(&key),
        });
        self.refuse(path, check_rules(&acl));
        let owner = match (key.name.as_str(), key.namespace.as_str()) {
            ("", namespace) => format!("namespace `{namespace}`"),
            (group, "") => format!("group `{group}`"),
            (group, namespace) => format!("group `{group}` in namespace `{namespace}`"),
        };
        let name = format!("rules of {owner}{}", of_chain(&key.chain));
        let command = command::SetRuleSets {
            chain: key.chain,
            namespace: key.namespace,
            sets: vec![(key.kind, key.name, acl)],
            only_new: false,
        };
        self.add(
            (action, name, path),
            vec![difference],
            &last.unwrap_or_default(),
            command.into(),
        );
    }
}
