//! Plans the rules of a chain, and those of its groups and namespaces.

use std::collections::BTreeSet;

use portcullis_client::pb::v1::planned_change::Action;
use portcullis_client::pb::v1::{DeclaredRules, Difference};
use portcullis_model::auth::{AclRule, ChainRules, RuleSetKey, RuleSetKind, namespace_error};
use portcullis_model::fields::Violation;
use portcullis_model::rule_limits::check_rules;
use portcullis_store::command::{DeclaredObject, NewRuleSet};
use portcullis_store::{VersionedObject, command};

use super::plan::{ChangeStamp, LastChange, ObjectChange, Plan};
use crate::admin::history::differences::{difference, rule_difference};
use crate::admin::history::differences::{object_name, of_chain};
use crate::admin::rules::chain_rules::ChainRulesPatch;
use crate::admin::rules::rule_sets::name_error;
use crate::admin::safeguards::Consequence;

impl Plan<'_> {
    /// The settings for client IDs and forgotten clients stay as they are unless a file names them, or the plan prunes.
    /// Only a file changes `tenant_topics`, because an upgrade can have set it.
    pub(super) fn chain_rules(&mut self, chain: &str, path: &str, declared: Option<ChainRulesPatch>) {
        let prunes = self.request.prune;
        if declared.is_none() && !prunes {
            return;
        }
        let mut patch = declared.unwrap_or_default();
        let old = self.service.context.store.chain_rules(chain);
        let path = format!("{path}.rules");
        if prunes {
            patch.denies_forgotten.get_or_insert_default();
            patch.client_id_prefix.get_or_insert_default();
        }
        let allows_no_match = *patch.allows_no_match.get_or_insert_default();

        let mut differences = Vec::from_iter(rule_difference(&old.acl, patch.acl.get_or_insert_default()));
        let mut violations = patch.check();
        violations.extend(
            self.service
                .rules
                .check_rule_versions(patch.acl.as_deref().unwrap_or_default()),
        );
        let command = patch.into_command(chain).without_unchanged(&old);
        differences.extend(setting_differences(&old, &command));
        let object = VersionedObject::Rules(chain.to_owned());
        let last = self.last_change(
            &object,
            Some(ChangeStamp::new(old.revision, old.updated_at, &old.updated_by)),
        );
        if differences.is_empty() {
            self.add_match(DeclaredObject::Versioned(object), &last);
            return;
        }
        self.refuse(&path, violations);
        if allows_no_match {
            self.warnings
                .push(Consequence::OpensTopics(chain.to_owned()).to_string());
        }
        let planned = ObjectChange {
            action: Action::Update,
            name: object_name(&object),
            path: &path,
            differences,
            command: command.into(),
        };
        self.add(planned, &last);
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
            if !namespace.is_empty()
                && let Some(why) = namespace_error(&namespace)
            {
                self.refuse(&path, [Violation::new("namespace", why)]);
            }
            if let Some(why) = name_error(kind, &namespace, &group) {
                self.refuse(&path, [Violation::new("group", why)]);
            } else if is_repeated {
                self.refuse(&path, [Violation::new("group", "is there twice")]);
            }

            let key = RuleSetKey {
                chain: chain.to_owned(),
                namespace,
                kind,
                name: group,
            };
            self.rule_set(key, &path, acl.into_iter().map(Into::into).collect());
        }
        if self.prunes(chain) {
            for (key, _) in self.service.declarable_sets(chain) {
                if !seen.contains(&(key.namespace.clone(), key.name.clone())) {
                    self.rule_set(key, "", Vec::new());
                }
            }
        }
    }

    fn rule_set(&mut self, key: RuleSetKey, path: &str, acl: Vec<AclRule>) {
        let store = &self.service.context.store;
        let old = store.rule_set(&key.chain, &key.namespace, key.kind, &key.name);
        let object = DeclaredObject::RuleSet(key.clone());
        let recorded = old.clone().or_else(|| store.deleted_rule_set(&key)).unwrap_or_default();
        let last = LastChange {
            is_deletion: old.is_none(),
            revision: recorded.revision,
            at: recorded.updated_at,
            by: recorded.updated_by,
            applied_at: store.rule_set_applied_at(&key),
            last_match: store.last_match(&object),
        };
        let Some(difference) = rule_difference(old.as_ref().map_or(&[], |old| &old.acl), &acl) else {
            self.add_match(object, &last);
            return;
        };

        let action = match &old {
            None => Action::Create,
            Some(_) if acl.is_empty() => Action::Delete,
            Some(_) => Action::Update,
        };
        self.refuse(path, check_rules(&acl));
        self.refuse(path, self.service.rules.check_rule_versions(&acl));
        let owner = match (key.name.as_str(), key.namespace.as_str()) {
            ("", namespace) => format!("namespace `{namespace}`"),
            (group, "") => format!("group `{group}`"),
            (group, namespace) => format!("group `{group}` in namespace `{namespace}`"),
        };
        let name = format!("rules of {owner}{}", of_chain(&key.chain));
        let command = command::SetRuleSets {
            chain: key.chain,
            namespace: key.namespace,
            sets: vec![NewRuleSet {
                kind: key.kind,
                name: key.name,
                acl,
            }],
            only_new: false,
        };
        let planned = ObjectChange {
            action,
            name,
            path,
            differences: vec![difference],
            command: command.into(),
        };
        self.add(planned, &last);
    }
}

fn setting_differences(old: &ChainRules, new: &command::UpdateChainRules) -> Vec<Difference> {
    let no_match = |allows| if allows { "allow" } else { "deny" };
    let forgotten = |denies| if denies { "deny" } else { "least" };
    let mut differences = Vec::new();
    if let Some(allows) = new.allows_no_match.filter(|allows| *allows != old.allows_no_match) {
        differences.push(difference("no_match", no_match(old.allows_no_match), no_match(allows)));
    }
    if let Some(denies) = new.denies_forgotten {
        differences.push(difference(
            "forgotten",
            forgotten(old.denies_forgotten),
            forgotten(denies),
        ));
    }
    if let Some(shares) = new.shares_tenant_topics {
        let word = |shares| if shares { "shared" } else { "apart" };
        differences.push(difference(
            "tenant_topics",
            word(old.shares_tenant_topics),
            word(shares),
        ));
    }
    if let Some(prefix) = &new.client_id_prefix {
        differences.push(difference("client_id_prefix", &old.client_id_prefix, prefix));
    }
    differences
}
