//! EMQX checks one list of rules, source after source. Here the rules of the client ID come first, then those of the user name,
//! then the rest. So each name gets the part of that list that concerns it, up to its last own rule.

use std::collections::BTreeSet;

use portcullis_model::auth::{AclRule, NameKind, RuleAction, RulePermission};

use super::acl::EmqxRule;
use super::condition::Who;
use super::later_sources::{LaterSource, LaterSources};
use super::rule_table::{RuleRow, TableSummary};
use crate::migrate::output::{MigratedChain, MigrationOutput, RuleOwner};

const NAME_RULES: &str = "name-rules.ndjson";
/// The namespace of the clients that have none.
const GLOBAL: &str = "";

/// EMQX's list of rules.
pub(super) struct Permissions {
    /// The rules before the built-in database, or all rules if the database is no source.
    before: Vec<EmqxRule>,
    /// The rules after the built-in database.
    after: Vec<EmqxRule>,
    /// The built-in database is a source that a client can reach.
    uses_tables: bool,
    tables: TableSummary,
    allows_no_match: bool,
    /// First levels with `$` that some rule allows.
    system_levels: BTreeSet<String>,
    /// Some rule that was written denies all topics.
    denies_everything: bool,
    /// A rule source can allow a topic, or some rule that was written does.
    has_allowed: bool,
    /// Names that have conditions in the list, and no rules yet.
    waiting: BTreeSet<RuleOwner>,
}

impl Permissions {
    /// `built_in` is the number of rules before the built-in database.
    pub(super) fn new(
        mut rules: Vec<EmqxRule>,
        mut built_in: Option<usize>,
        mut allows_no_match: bool,
        tables: TableSummary,
        later: &LaterSources,
        output: &mut MigrationOutput,
    ) -> anyhow::Result<Self> {
        if let Some(at) = rules.iter().position(EmqxRule::decides_everything) {
            allows_no_match = rules.drain(at..).next().is_some_and(|last| last.acl.allows());
            built_in = built_in.filter(|place| *place <= at);
        }
        if tables.rows > 0 && built_in.is_none() {
            output.loss(
                "The built-in rules are left out: they are no enabled source in these settings, or come after \
                 one that decides everything.",
            )?;
        }
        let after = rules.split_off(built_in.unwrap_or(rules.len()));
        let mut permissions = Self {
            before: rules,
            after,
            uses_tables: built_in.is_some(),
            tables,
            allows_no_match,
            system_levels: BTreeSet::new(),
            denies_everything: false,
            has_allowed: later.has_external(),
            waiting: BTreeSet::new(),
        };
        permissions.system_levels = permissions.allowed_system_levels(later);
        permissions.waiting = permissions
            .global_rules()
            .filter_map(|rule| rule.who.owner().cloned())
            .collect();

        let has_names = |kind: NameKind| permissions.waiting.iter().any(|owner| owner.kind == kind);
        if has_names(NameKind::ClientId) && has_names(NameKind::Username) {
            output.loss(
                "The rules of a client ID come before those of its user name. A client that has both can be denied \
                 what an earlier rule for its user name allowed.",
            )?;
        }
        Ok(permissions)
    }

    fn allowed_system_levels(&self, later: &LaterSources) -> BTreeSet<String> {
        let mut levels = BTreeSet::from(["$SYS".to_owned()]);
        let later = later.all.iter().flat_map(|source| match source {
            LaterSource::Rules(rules) => rules.as_slice(),
            LaterSource::BuiltIn | LaterSource::External(_) => &[],
        });
        for rule in self.global_rules().chain(later).filter(|rule| rule.acl.allows()) {
            let topic = rule.acl.topic.trim_start_matches("eq ");
            let level = topic.split('/').next().unwrap_or_default();
            if level.starts_with('$') && !level.contains("${") {
                levels.insert(level.to_owned());
            }
        }
        levels
    }

    pub(super) fn write_row(&mut self, row: RuleRow, output: &mut MigrationOutput) -> anyhow::Result<()> {
        if !self.uses_tables {
            return Ok(());
        }
        for loss in row.losses {
            output.loss(loss)?;
        }
        let Who::Name(owner) = row.who else {
            return Ok(());
        };
        if row.namespace == GLOBAL {
            self.waiting.remove(&owner);
        }
        self.write_name(&row.namespace, &owner, &row.rules, output)
    }

    /// Writes the rules that concern a name. `stored` are the rules of its row in the built-in database.
    fn write_name(
        &mut self,
        namespace: &str,
        owner: &RuleOwner,
        stored: &[EmqxRule],
        output: &mut MigrationOutput,
    ) -> anyhow::Result<()> {
        let is_own = |rule: &EmqxRule| rule.who.owner() == Some(owner);
        // The rules of a client ID come first here and cannot see the user name. They must not overtake its denials.
        let is_client_id = owner.kind == NameKind::ClientId;
        let concerns =
            |rule: &&EmqxRule| rule.is_for_all_clients() || is_own(rule) || is_client_id && rule.denies_a_username();

        let mut list: Vec<_> = self.before.iter().filter(concerns).chain(stored).cloned().collect();
        let mut has_lost_own_rule = false;
        if namespace == GLOBAL {
            // The stored denials of user names are not in this list, so no later rule may allow in their place.
            let keeps_only_own_denials = is_client_id && self.tables.denied.contains(&NameKind::Username);
            for rule in self.later_rules().filter(concerns) {
                let is_own_denial = is_own(rule) && !rule.acl.allows();
                if is_own_denial || !keeps_only_own_denials {
                    list.push(rule.clone());
                } else if is_own(rule) {
                    has_lost_own_rule = true;
                }
            }
        }
        let end_of_own_rules = list.iter().rposition(is_own).map_or(0, |last| last + 1);
        list.truncate(end_of_own_rules);

        let has_denials_of_others = list.iter().any(|rule| !rule.is_for_all_clients() && !is_own(rule));
        if has_lost_own_rule || has_denials_of_others {
            output.loss(format!(
                "The client ID `{}` can be allowed less than before, because its rules come after some that deny \
                 user names.",
                owner.name
            ))?;
        }
        let acl = self.flatten(&list, output)?;
        output.name_rules(NAME_RULES, namespace, owner, &acl)
    }

    /// The built-in rules for all clients of a namespace, if they are in effect.
    fn stored_for_all(&self, namespace: &str) -> Option<&[EmqxRule]> {
        if !self.uses_tables {
            return None;
        }
        self.tables.rules_for_all(namespace)
    }

    /// The global rules that EMQX checks after the rows of names.
    fn later_rules(&self) -> impl Iterator<Item = &EmqxRule> {
        self.stored_for_all(GLOBAL)
            .unwrap_or_default()
            .iter()
            .chain(&self.after)
    }

    /// EMQX's list for clients without a namespace, except for the rows of names.
    fn global_rules(&self) -> impl Iterator<Item = &EmqxRule> {
        self.before.iter().chain(self.later_rules())
    }

    /// No filter here matches all topics with `$`. So after a rule that denies them, `no_match` cannot allow.
    pub(super) fn flatten(&mut self, rules: &[EmqxRule], output: &mut MigrationOutput) -> anyhow::Result<Vec<AclRule>> {
        let mut acl = Vec::new();
        for one in rules {
            acl.push(one.acl.clone());
            self.has_allowed |= one.acl.allows();
            if one.has_all_topics {
                acl.extend(self.system_levels.iter().map(|level| AclRule {
                    topic: format!("{level}/#"),
                    ..one.acl.clone()
                }));
                self.denies_everything |= !one.acl.allows();
                output.loss(
                    "A rule for all topics covers, of those that begin with `$`, only `$SYS` and the ones that \
                     other rules name.",
                )?;
            }
        }
        Ok(acl)
    }

    /// Writes the names that have no row, and returns the rules of a chain. `namespaces` are those that have users.
    pub(super) fn finish(
        &mut self,
        mut namespaces: BTreeSet<String>,
        later: LaterSources,
        output: &mut MigrationOutput,
    ) -> anyhow::Result<MigratedChain> {
        for who in std::mem::take(&mut self.waiting) {
            self.write_name(GLOBAL, &who, &[], output)?;
        }
        let mut chain = MigratedChain {
            name_rules: NAME_RULES.into(),
            ..MigratedChain::default()
        };
        namespaces.extend(self.tables.namespaces.iter().cloned());
        for name in namespaces {
            let list = self.of_namespace(&name, output)?;
            if !list.is_empty() {
                chain.namespaces.insert(name, self.flatten(&list, output)?);
            }
        }

        let list: Vec<_> = self
            .global_rules()
            .filter(|rule| rule.is_for_all_clients())
            .cloned()
            .collect();
        chain.rules = self.flatten(&list, output)?;
        later.write(&mut chain, self, output)?;
        chain.allows_no_match = self.allows_no_match && !self.denies_everything;
        if self.allows_no_match && self.denies_everything {
            chain
                .rules
                .extend(["#", "$SYS/#"].map(|topic| AclRule::new(RulePermission::Allow, RuleAction::All, topic)));
        }
        Ok(chain)
    }

    /// The answer is complete after [`Self::finish`].
    pub(super) fn allows_some_topic(&self) -> bool {
        self.has_allowed || self.allows_no_match
    }

    /// In EMQX, a client of a namespace gets the global built-in rules only if its namespace has none for it. Here it never gets those of
    /// names, and always those of the chain. Where that could allow more, its rules end with a denial.
    fn of_namespace(&self, name: &str, output: &mut MigrationOutput) -> anyhow::Result<Vec<EmqxRule>> {
        let denies_names = !self.tables.denied.is_empty()
            || self
                .global_rules()
                .any(|rule| !rule.is_for_all_clients() && !rule.acl.allows());
        let stored_global_rules = self.stored_for_all(GLOBAL).unwrap_or_default();
        let hides_global_permissions =
            self.tables.namespaces.contains(name) && stored_global_rules.iter().any(|rule| rule.acl.allows());
        let is_closed = denies_names || hides_global_permissions;

        let own = self.stored_for_all(name);
        let mut list = Vec::new();
        if own.is_some() || is_closed {
            list.extend_from_slice(&self.before);
        }
        list.extend_from_slice(own.unwrap_or_default());
        list.retain(|rule| rule.is_for_all_clients() || !rule.acl.allows());

        if is_closed {
            list.push(EmqxRule::deny_everything());
            output.loss(format!("The clients of the namespace `{name}` get only its own rules; in EMQX, global rules and later sources could apply to them."))?;
        } else {
            output.loss("The global rules of user names and client IDs do not apply to clients of a namespace.")?;
        }
        Ok(list)
    }
}
