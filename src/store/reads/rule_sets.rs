//! Reads the rules of groups, names and namespaces.

use portcullis_model::auth::{RuleSet, RuleSetKey, RuleSetKind};

use crate::handle::Store;
use crate::state::{key, value};

pub struct RuleSetPage {
    pub sets: Vec<(RuleSetKey, RuleSet)>,
    /// The number of all sets of this kind.
    pub total: u64,
}

impl Store {
    /// Whether the cluster has any set, so that most authorizations need no further search.
    pub fn has_rule_sets(&self) -> bool {
        self.view().blocks.has_table(&[key::RULE_SETS])
    }

    pub fn rule_set(&self, chain: &str, namespace: &str, kind: RuleSetKind, name: &str) -> Option<RuleSet> {
        self.get(&key::rule_set(chain, namespace, kind, name))
    }

    /// Whether the set exists. Its rules are not decoded.
    pub fn has_rule_set(&self, chain: &str, namespace: &str, kind: RuleSetKind, name: &str) -> bool {
        self.view()
            .read(&key::rule_set(chain, namespace, kind, name), |bytes| bytes.is_some())
    }

    /// Up to `limit` sets of the kind of `after` that follow its name.
    pub fn rule_sets(&self, after: &RuleSetKey, limit: usize) -> RuleSetPage {
        let view = self.view_for_long();
        let table = key::rule_set(&after.chain, &after.namespace, after.kind, "");
        let from = key::page_start(&table, &after.name);
        let records = view.blocks.records_from(&table, &from).take(limit);
        let sets = records.filter_map(|(key, bytes)| Some((key::to_rule_set(&key)?, value::decode(&bytes).ok()?)));
        RuleSetPage {
            sets: sets.collect(),
            total: view.blocks.count(&table),
        }
    }

    /// Each chain, namespace and kind that has sets. The names are empty.
    pub fn rule_set_tables(&self) -> Vec<RuleSetKey> {
        let tables = self.view().blocks.prefixes(&[key::RULE_SETS], usize::MAX);
        tables.iter().filter_map(|(table, _)| key::to_rule_set(table)).collect()
    }
}
