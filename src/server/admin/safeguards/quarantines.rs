//! Finds the quarantines that a change of rules would undo. A *quarantine* is a group that only denies.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use portcullis_backends::user_source;
use portcullis_model::auth::{
    AclRule, AuthenticatorFeed as _, AuthenticatorRecord, KeyScope, RuleSetKey, RuleSetKind, STORED_RULES, UserKey,
    UserOwner,
};
use portcullis_store::{Command, UserQuery, UserSet};

use super::service::SafeguardService;
use super::{Consequence, UserCheck};

/// This many groups of each namespace are read.
const READ_GROUPS: usize = 200;
/// Of the quarantines with members, the first ones are checked.
const CHECKED_GROUPS: usize = 20;
/// A change is checked for these members of each quarantine, and for the users whose names it has.
const CHECKED_MEMBERS: usize = 1000;

/// The rules of one chain as some commands will leave them, as far as they can allow more.
#[derive(Default)]
pub(super) struct PlannedRules {
    /// The sets by their namespace and kind, and then by their name.
    sets: BTreeMap<(String, RuleSetKind), HashMap<String, Vec<AclRule>>>,
    /// Whether a rule source precedes the stored rules, if that changes.
    pub(super) has_first_source: Option<bool>,
}

impl PlannedRules {
    pub(super) fn of(&self, namespace: &str, kind: RuleSetKind, name: &str) -> Option<&[AclRule]> {
        Some(self.sets.get(&(namespace.to_owned(), kind))?.get(name)?)
    }

    pub(super) fn of_client_ids(&self, namespace: &str) -> impl Iterator<Item = &Vec<AclRule>> + use<'_> {
        let sets = self.sets.get(&(namespace.to_owned(), RuleSetKind::ClientId));
        sets.into_iter().flat_map(HashMap::values)
    }

    fn concerns(&self, namespace: &str) -> bool {
        self.has_first_source.is_some() || self.sets.keys().any(|(own, _)| own == namespace)
    }
}

impl SafeguardService {
    /// The first quarantines that have members, in the chains and namespaces that `is_wanted` chooses.
    pub(in crate::admin) fn quarantines(&self, is_wanted: impl Fn(&RuleSetKey) -> bool) -> Vec<RuleSetKey> {
        let tables = self.context.store.rule_set_tables();
        let tables = tables
            .iter()
            .filter(|table| table.kind == RuleSetKind::Group && is_wanted(table));
        tables
            .flat_map(|table| self.context.store.rule_sets(table, READ_GROUPS).sets)
            .filter(|(_, set)| !set.acl.iter().any(AclRule::allows))
            .map(|(group, _)| group)
            .filter(|group| {
                self.directory
                    .members_in_chain(&group.chain, &group.namespace, &group.name)
                    > 0
            })
            .take(CHECKED_GROUPS)
            .collect()
    }

    /// The first members of a group in one database.
    pub(in crate::admin) fn first_members(&self, owner: &UserOwner, group: &str, limit: usize) -> Vec<UserKey> {
        if self.context.store.count_members(owner, UserSet::Group(group)) == 0 {
            return Vec::new();
        }
        let query = UserQuery {
            owner: owner.clone(),
            group: group.to_owned(),
            limit,
            ..UserQuery::default()
        };
        let members = self.context.store.users(&query).into_iter().flat_map(|page| page.users);
        members.map(|(key, _)| key).collect()
    }

    /// `before` and `after` are the authenticators and rule sources without and with the commands.
    pub(in crate::admin) fn undone_quarantines(
        &self,
        commands: &[&Command],
        before: &[AuthenticatorRecord],
        after: &[AuthenticatorRecord],
    ) -> Vec<Consequence> {
        let mut by_chain = BTreeMap::<&str, PlannedRules>::new();
        for command in commands {
            let Command::SetRuleSets(command) = command else {
                continue;
            };
            for set in command.sets.iter().filter(|set| set.acl.iter().any(AclRule::allows)) {
                let planned = by_chain.entry(&command.chain).or_default();
                let sets = planned.sets.entry((command.namespace.clone(), set.kind)).or_default();
                sets.insert(set.name.clone(), set.acl.clone());
            }
        }
        for chain in chains_with_first_source(after).difference(&chains_with_first_source(before)) {
            by_chain.entry(chain).or_default().has_first_source = Some(true);
        }

        let mut found = Vec::new();
        for (chain, planned) in &by_chain {
            for group in self.quarantines(|table| table.chain == *chain && planned.concerns(&table.namespace)) {
                // An operator who edits the quarantine itself knows what that does.
                if planned.of(&group.namespace, group.kind, &group.name).is_none()
                    && let Some(member) = self.freed_member(&group, planned)
                {
                    found.push(Consequence::UndoesQuarantine { group, member });
                }
            }
        }
        found
    }

    /// A member for which the denials of the group hold now, and would not hold with the planned rules.
    fn freed_member(&self, group: &RuleSetKey, planned: &PlannedRules) -> Option<String> {
        let scope = KeyScope::default();
        // The new order of the sources can be stored already.
        let earlier = PlannedRules {
            has_first_source: planned.has_first_source.map(|_| false),
            ..PlannedRules::default()
        };
        let mut databases = self.context.store.authenticators();
        databases.retain(|record| record.key.chain == group.chain && user_source(record).is_some());
        for record in databases {
            let owner = UserOwner::new(&record.key, &group.namespace);
            let mut present = UserCheck::new(self, &owner, &scope);
            let mut future = UserCheck::new(self, &owner, &scope);
            present.planned_rules = Some(&earlier);
            future.planned_rules = Some(planned);
            let named = planned
                .sets
                .values()
                .flat_map(HashMap::keys)
                .map(|name| owner.user(name));
            for key in named.chain(self.first_members(&owner, &group.name, CHECKED_MEMBERS)) {
                if let Some(user) = self.directory.user_record(&key)
                    && present.override_of(&group.name, &key, &user, present.source).is_none()
                    && future.override_of(&group.name, &key, &user, future.source).is_some()
                {
                    return Some(key.user_id);
                }
            }
        }
        None
    }
}

/// The chains in which an enabled rule source precedes the stored rules.
fn chains_with_first_source(records: &[AuthenticatorRecord]) -> BTreeSet<&str> {
    let mut with_source = BTreeSet::new();
    let mut with_first_source = BTreeSet::new();
    for record in records.iter().filter(|record| record.is_rule_source()) {
        let chain = record.key.chain.as_str();
        if record.backend == STORED_RULES && with_source.contains(chain) {
            with_first_source.insert(chain);
        } else if record.backend != STORED_RULES && record.enabled {
            with_source.insert(chain);
        }
    }
    with_first_source
}
