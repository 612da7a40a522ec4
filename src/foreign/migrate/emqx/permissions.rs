//! EMQX checks one list of rules, source after source. Here the rules of the client ID come first, then those of the user name,
//! then the rest. So each name gets the part of that list that concerns it, up to its last own rule.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, bail};
use portcullis_model::auth::AclRule;

use super::acl::{Rule, convert_stored_rule};
use super::term::Term;
use crate::migrate::output::{Chain, NameKind, Output};
use crate::migrate::rules::rule;

pub(super) const NAME_RULES: &str = "name-rules.ndjson";

/// What the first reading of the tables finds.
#[derive(Default)]
pub(super) struct TableSummary {
    /// The rules for all clients, by namespace.
    for_all: BTreeMap<String, Vec<Rule>>,
    /// With whether they have rules.
    pub(super) namespaces: BTreeMap<String, bool>,
    /// The kinds of names that have rules that deny.
    denied: BTreeSet<NameKind>,
    pub(super) has_rows: bool,
}

/// A row of `emqx_acl` or `emqx_acl_ns`.
pub(super) struct Row {
    namespace: String,
    who: Option<(NameKind, String)>,
    rules: Vec<Rule>,
    losses: Vec<String>,
}

impl Row {
    pub(super) fn read(table: &str, columns: &[Term]) -> anyhow::Result<Option<Self>> {
        let (namespace, who, stored) = match (table, columns) {
            ("emqx_acl", [who, rules]) => (String::new(), who, rules),
            ("emqx_acl_ns", [key, rules, _]) => {
                let [namespace, who] = key.tuple() else {
                    bail!("the row has no namespace")
                };
                (namespace.text().context("a namespace is no text")?, who, rules)
            }
            ("emqx_acl" | "emqx_acl_ns", _) => bail!("the row has other columns than those of EMQX 5 and 6"),
            _ => return Ok(None),
        };
        let who = match who.tuple() {
            _ if who.integer() == Some(0) => None,
            [Term::Integer(1 | 2), name] if name.text().is_none() => {
                // No client with such a name can log in here, and the empty name gets no rules.
                return Ok(Some(Self {
                    namespace,
                    who: Some((NameKind::Username, String::new())),
                    rules: Vec::new(),
                    losses: vec![format!(
                        "The rules of the name {name} are left out: it is not UTF-8 text."
                    )],
                }));
            }
            [Term::Integer(kind @ (1 | 2)), name] => Some((
                if *kind == 1 {
                    NameKind::Username
                } else {
                    NameKind::ClientId
                },
                name.text().context("a name is not UTF-8")?,
            )),
            _ => bail!("the row is neither for all clients nor for a name"),
        };
        let place = who.as_ref().map_or_else(
            || "The built-in rule".to_owned(),
            |(kind, name)| format!("For the {} `{name}`, the rule", kind.field()),
        );
        let mut rules = Vec::new();
        let mut losses = Vec::new();
        for term in stored.list().unwrap_or(std::slice::from_ref(stored)) {
            rules.extend(convert_stored_rule(term, &place, &mut losses));
        }
        if who.is_some() {
            // The entry has a name already, so a rule cannot depend on another.
            rules.retain_mut(|rule| {
                let has_other = rule.who.is_some() && rule.who != who;
                losses.extend(has_other.then(|| {
                    format!(
                        "{place} `{}` {}, because it depends on a second name.",
                        rule.acl,
                        if rule.acl.allows() {
                            "is left out"
                        } else {
                            "always applies"
                        }
                    )
                }));
                rule.who.clone_from(&who);
                !(has_other && rule.acl.allows())
            });
        }
        Ok(Some(Self {
            namespace,
            who,
            rules,
            losses,
        }))
    }
}

impl TableSummary {
    pub(super) fn add(&mut self, row: Row) {
        self.has_rows = true;
        if !row.namespace.is_empty() {
            self.namespaces.insert(row.namespace.clone(), true);
        }
        match row.who {
            None => drop(self.for_all.insert(row.namespace, row.rules)),
            Some((kind, _)) => self
                .denied
                .extend(row.rules.iter().any(|rule| !rule.acl.allows()).then_some(kind)),
        }
    }
}

/// EMQX's list of rules.
pub(super) struct Permissions {
    /// Those before the entries of names in the built-in database. All, if that is no source.
    before: Vec<Rule>,
    /// Those after these entries, without the built-in rules for all clients. `None` if the database is no source.
    after: Option<Vec<Rule>>,
    tables: TableSummary,
    allows_no_match: bool,
    /// First levels with `$` that some rule allows.
    system_levels: BTreeSet<String>,
    denies_everything: bool,
    /// Some rule that was written allows a topic.
    has_allowed: bool,
    /// Names that have conditions in the list, and no rules yet.
    waiting: BTreeSet<(NameKind, String)>,
}

impl Permissions {
    /// `built_in` is the number of rules before the built-in database.
    pub(super) fn new(
        mut rules: Vec<Rule>,
        mut built_in: Option<usize>,
        mut allows_no_match: bool,
        tables: TableSummary,
        output: &mut Output,
    ) -> anyhow::Result<Self> {
        // Such as `{allow, all}`: nothing after it counts.
        let is_last =
            |one: &Rule| one.who.is_none() && one.has_all_topics && one.acl == rule(one.acl.allows(), "all", "#");
        if let Some(at) = rules.iter().position(is_last) {
            allows_no_match = rules.drain(at..).next().is_some_and(|last| last.acl.allows());
            built_in = built_in.filter(|place| *place <= at);
        }
        if tables.has_rows && built_in.is_none() {
            output.loss("The built-in rules are left out: they are no enabled source in these settings, or come after one that decides everything.")?;
        }
        let after = built_in.map(|at| rules.split_off(at));
        let for_all = tables.for_all.get("").filter(|_| after.is_some());
        let listed = || {
            rules
                .iter()
                .chain(for_all.into_iter().flatten())
                .chain(after.iter().flatten())
        };
        let levels = listed()
            .filter(|one| one.acl.allows())
            .filter_map(|one| one.acl.topic.trim_start_matches("eq ").split('/').next());
        let system_levels = levels
            .filter(|level| level.starts_with('$') && !level.contains("${"))
            .chain(["$SYS"])
            .map(str::to_owned)
            .collect();
        let waiting: BTreeSet<_> = listed().filter_map(|one| one.who.clone()).collect();
        if waiting.iter().any(|(kind, _)| *kind == NameKind::ClientId)
            && waiting.iter().any(|(kind, _)| *kind == NameKind::Username)
        {
            output.loss("The rules of a client ID come before those of its user name. A client that has both can be denied what an earlier rule for its user name allowed.")?;
        }
        Ok(Self {
            before: rules,
            after,
            tables,
            allows_no_match,
            system_levels,
            denies_everything: false,
            has_allowed: false,
            waiting,
        })
    }

    pub(super) fn write_row(&mut self, row: Row, output: &mut Output) -> anyhow::Result<()> {
        if self.after.is_none() {
            return Ok(());
        }
        row.losses.into_iter().try_for_each(|loss| output.loss(loss))?;
        let Some(who) = row.who else { return Ok(()) };
        if row.namespace.is_empty() {
            self.waiting.remove(&who);
        }
        self.write_name(&row.namespace, &who, &row.rules, output)
    }

    fn write_name(
        &mut self,
        namespace: &str,
        who: &(NameKind, String),
        entry: &[Rule],
        output: &mut Output,
    ) -> anyhow::Result<()> {
        let is_own = |one: &Rule| one.who.as_ref() == Some(who);
        // The denials of a user name must not be overtaken by the rules of a client ID, which cannot see that name.
        let overtakes = who.0 == NameKind::ClientId;
        let concerns = |one: &&Rule| {
            one.who.is_none()
                || is_own(one)
                || overtakes
                    && !one.acl.allows()
                    && one.who.as_ref().is_some_and(|(kind, _)| *kind == NameKind::Username)
        };
        let is_blind = overtakes && self.tables.denied.contains(&NameKind::Username);
        let later = self.later(namespace).filter(|_| namespace.is_empty()).filter(concerns);
        let (later, dropped): (Vec<_>, Vec<_>) = later.partition(|one| !is_blind || is_own(one) && !one.acl.allows());
        let mut list: Vec<_> = self
            .before
            .iter()
            .filter(concerns)
            .chain(entry)
            .chain(later)
            .cloned()
            .collect();
        list.truncate(list.iter().rposition(is_own).map_or(0, |last| last + 1));
        if dropped.into_iter().any(is_own) || list.iter().any(|one| one.who.is_some() && !is_own(one)) {
            output.loss(format!("The client ID `{}` can be allowed less than before, because its rules come after some that deny user names.", who.1))?;
        }
        let acl = self.flatten(&list, output)?;
        output.name_rules(NAME_RULES, (namespace, who.0, &who.1), &acl)
    }

    /// The rules after the entries of names.
    fn later(&self, namespace: &str) -> impl Iterator<Item = &Rule> {
        let for_all = self.tables.for_all.get(namespace).filter(|_| self.after.is_some());
        for_all.into_iter().flatten().chain(self.after.iter().flatten())
    }

    /// No filter here matches all topics with `$`. So after a rule that denies them, `no_match` cannot allow.
    fn flatten(&mut self, rules: &[Rule], output: &mut Output) -> anyhow::Result<Vec<AclRule>> {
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
                output.loss("A rule for all topics covers, of those that begin with `$`, only `$SYS` and the ones that other rules name.")?;
            }
        }
        Ok(acl)
    }

    /// Writes the names that have no row, and returns the rules of a chain. `namespaces` are those that have users.
    pub(super) fn finish(&mut self, namespaces: BTreeSet<String>, output: &mut Output) -> anyhow::Result<Chain> {
        for name in namespaces {
            self.tables.namespaces.entry(name).or_default();
        }
        for who in std::mem::take(&mut self.waiting) {
            self.write_name("", &who, &[], output)?;
        }
        let mut chain = Chain {
            name_rules: NAME_RULES.into(),
            ..Chain::default()
        };
        for (name, has_rules) in std::mem::take(&mut self.tables.namespaces) {
            let list = self.of_namespace(&name, has_rules && self.after.is_some(), output)?;
            chain.namespaces.extend(
                (!list.is_empty())
                    .then_some(name)
                    .zip(Some(self.flatten(&list, output)?)),
            );
        }
        let list: Vec<_> = self
            .before
            .iter()
            .chain(self.later(""))
            .filter(|one| one.who.is_none())
            .cloned()
            .collect();
        chain.rules = self.flatten(&list, output)?;
        chain.allows_no_match = self.allows_no_match && !self.denies_everything;
        if self.allows_no_match && self.denies_everything {
            chain
                .rules
                .extend(["#", "$SYS/#"].map(|topic| rule(true, "all", topic)));
        }
        Ok(chain)
    }

    /// The answer is complete after [`Self::finish`].
    pub(super) fn allows_some_topic(&self) -> bool {
        self.has_allowed || self.allows_no_match
    }

    /// In EMQX, a client of a namespace gets the global built-in rules only if its namespace has none for it. Here it never gets those of
    /// names, and always those of the chain. Where that could allow more, its rules end with a denial.
    fn of_namespace(&self, name: &str, has_rules: bool, output: &mut Output) -> anyhow::Result<Vec<Rule>> {
        let global = || self.before.iter().chain(self.later(""));
        let denies_names = !self.tables.denied.is_empty() || global().any(|one| one.who.is_some() && !one.acl.allows());
        let is_closed = denies_names
            || has_rules
                && self
                    .tables
                    .for_all
                    .get("")
                    .is_some_and(|rules| rules.iter().any(|one| one.acl.allows()));
        let own = self.tables.for_all.get(name).filter(|_| has_rules);
        let earlier = self.before.iter().filter(|_| own.is_some() || is_closed);
        let mut list: Vec<_> = earlier
            .chain(own.into_iter().flatten())
            .filter(|one| one.who.is_none() || !one.acl.allows())
            .cloned()
            .collect();
        if is_closed {
            list.push(Rule {
                who: None,
                acl: rule(false, "all", "#"),
                has_all_topics: true,
            });
            output.loss(format!("The clients of the namespace `{name}` get only its own rules; in EMQX, global rules and later sources could apply to them."))?;
        } else {
            output.loss("The global rules of user names and client IDs do not apply to clients of a namespace.")?;
        }
        Ok(list)
    }
}
