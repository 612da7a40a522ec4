//! Finds groups whose order decides about a topic, although a token or a directory chooses that order.

use std::collections::BTreeSet;

use portcullis_client::pb::v1::Finding;
use portcullis_client::pb::v1::finding::Severity;
use portcullis_model::auth::{AclRule, AuthenticatorFeed as _, AuthenticatorRecord, RuleSetKey, RuleSetKind};
use serde_json::Value;

use super::service::DiagnosisService;

/// The check compares this many groups of each namespace.
const COMPARED_GROUPS: usize = 200;

struct Group {
    name: String,
    acl: Vec<AclRule>,
}

impl DiagnosisService {
    pub(super) fn check_group_order(&self) -> Vec<Finding> {
        let records = self
            .context
            .store
            .authenticators()
            .into_iter()
            .filter(gives_unordered_groups);
        let chains: BTreeSet<_> = records.map(|record| record.key.chain).collect();
        let mut tables = self.context.store.rule_set_tables();
        tables.retain(|table| table.kind == RuleSetKind::Group && chains.contains(&table.chain));
        tables.iter().filter_map(|table| self.order_finding(table)).collect()
    }

    fn order_finding(&self, table: &RuleSetKey) -> Option<Finding> {
        let sets = self.context.store.rule_sets(table, COMPARED_GROUPS).sets.into_iter();
        let mut groups: Vec<_> = sets
            .map(|(key, set)| Group {
                name: key.name,
                acl: set.acl,
            })
            .collect();
        // A group that only denies comes first.
        groups.retain(|group| group.acl.iter().any(AclRule::allows));

        for group in &groups {
            for denial in group.acl.iter().filter(|rule| !rule.allows()) {
                let mut others = groups.iter().filter(|other| other.name != group.name);
                let Some(other) = others.find(|other| other.acl.iter().any(|rule| rule.can_override(denial))) else {
                    continue;
                };
                let found = format!(
                    "`{denial}` of the group `{}` does not hold if a token or a directory names `{}` first",
                    group.name, other.name
                );
                let advice = "If a client can be in both groups, move the denial to a group that only denies.";
                return Some(Finding::new(Severity::Warning, "rules", &table.chain, found, advice));
            }
        }
        None
    }
}

fn gives_unordered_groups(record: &AuthenticatorRecord) -> bool {
    let settings: Value = serde_json::from_str(&record.settings).unwrap_or_default();
    let is_set = |name| {
        settings
            .get(name)
            .and_then(Value::as_str)
            .is_some_and(|text| !text.is_empty())
    };
    record.enabled && (is_set("groups_claim") || is_set("groups_base_dn"))
}
