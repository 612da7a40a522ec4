//! A whole `acl.conf`, and the rules that it has for one client.

use anyhow::{Context as _, ensure};
use portcullis_model::auth::{AclRule, Credentials, RulePermission, SourceAnswer, SourceRule};
use portcullis_model::text::with_line_feeds;

use super::condition::{Condition, Truth};
use super::rule::{WrittenRule, read_rule};
use super::syntax::{SourceTerm, parse};

/// Each question about a topic checks the conditions of all rules.
const MAX_FILE_RULES: usize = 50_000;

#[derive(Default)]
pub struct AclFile {
    rules: Vec<FileRule>,
    /// Where the rules allow less than in EMQX, as sentences.
    pub losses: Vec<String>,
}

struct FileRule {
    line: u32,
    condition: Condition,
    written: WrittenRule,
}

impl AclFile {
    /// `name` stands before the number of a line in messages.
    pub fn read(text: &str, name: &str) -> anyhow::Result<Self> {
        let mut file = Self::default();
        let terms = parse(&with_line_feeds(text))?;
        ensure!(
            terms.len() <= MAX_FILE_RULES,
            "there are more than {MAX_FILE_RULES} rules"
        );
        for SourceTerm { line, term, .. } in terms {
            let place = format!("{name}:{line}:");
            let written = read_rule(&term, &place, &mut file.losses).with_context(|| format!("line {line}"))?;
            let condition = Condition::of(&written.condition);
            if condition.has_unknown_part() {
                let fate = if written.permission == RulePermission::Allow {
                    "allows nothing under that condition"
                } else {
                    "denies without that condition"
                };
                file.losses.push(format!(
                    "{place} `{term}` {fate}: a node checks only user names, client IDs and addresses, and plain regular expressions."
                ));
            }
            file.rules.push(FileRule {
                line: u32::try_from(line).unwrap_or(u32::MAX),
                condition,
                written,
            });
        }
        let mut seen = std::collections::BTreeSet::new();
        file.losses.retain(|loss| seen.insert(loss.clone()));
        Ok(file)
    }

    /// The rules that can hold for some client, without their conditions.
    pub fn possible_rules(&self) -> impl Iterator<Item = &AclRule> {
        let known = self
            .rules
            .iter()
            .filter(|rule| !matches!(rule.condition, Condition::Unknown));
        known.flat_map(|rule| &rule.written.acl)
    }

    /// Whether the file leaves out the last word of an allowing EMQX, because its condition is unknown.
    pub fn has_lost_default(&self) -> bool {
        let is_lost = |rule: &FileRule| rule.written.allows_everything && matches!(rule.condition, Condition::Unknown);
        self.rules.last().is_some_and(is_lost)
    }

    /// The row of each rule is its line.
    /// `aliases` has the client under other user names, for which denials count too.
    pub(crate) fn answer(&self, client: &Credentials, aliases: &[Credentials]) -> SourceAnswer {
        let mut found = Vec::new();
        for FileRule {
            line,
            condition,
            written,
        } in &self.rules
        {
            let truth = condition.holds(client);
            let applies = if written.permission == RulePermission::Allow {
                // A tenant chooses the names of its users, so they must not earn it a right.
                truth == Truth::Yes && (condition.is_for_all_clients() || client.namespace.name.is_empty())
            } else {
                truth != Truth::No || aliases.iter().any(|alias| condition.holds(alias) != Truth::No)
            };
            if !applies {
                continue;
            }
            found.extend(written.acl.iter().map(|rule| SourceRule {
                row: *line,
                rule: rule.clone(),
            }));
            if written.allows_everything {
                return SourceAnswer::RulesThenAllow(found.into());
            }
        }
        SourceAnswer::Rules(found.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The lines whose rules a client gets.
    fn lines(text: &str, username: &str, address: &str) -> Vec<u32> {
        let client = Credentials {
            username: username.to_owned(),
            client_id: "SN-123456".to_owned(),
            peer_host: address.to_owned(),
            ..Credentials::default()
        };
        let answer = AclFile::read(text, "acl.conf").unwrap().answer(&client, &[]);
        let mut lines: Vec<_> = answer.rules().iter().map(|found| found.row).collect();
        lines.dedup();
        lines
    }

    #[test]
    fn names_patterns_and_networks_select_the_rules() {
        let text = r#"{allow, {clientid, {re, "^SN-\\d{6}$"}}, publish, ["a"]}.
            {allow, {ipaddrs, ["10.20.0.0/16", "::1"]}, all, ["b"]}.
            {deny, {'and', [{user, "ann"}, {ipaddr, "10.20.0.7"}]}, all, ["c"]}.
            {allow, {'or', [{user, "bob"}, {zone, z}]}}.
            {deny, all}."#;
        assert_eq!(lines(text, "ann", "::ffff:10.20.0.7"), [1, 2, 3, 5]);
        assert_eq!(lines(text, "ann", "10.21.0.7"), [1, 5]);
        assert_eq!(lines(text, "bob", "::1"), [1, 2, 4]);
    }

    #[test]
    fn a_condition_that_the_node_cannot_check_denies_and_does_not_allow() {
        for (condition, username, address) in [
            ("{zone, z}", "ann", "::1"),
            ("{client_attr, \"a\", \"b\"}", "ann", "::1"),
            ("{user, {re, \"(?<!x)ann\"}}", "ann", "::1"),
            ("{user, {re, \"^a++a\"}}", "aaa", "::1"),
            ("{user, {re, \"^ann$\"}}", "ann\n", "::1"),
            ("{user, {re, \".*\"}}", "", "::1"),
            ("{ipaddr, \"0.0.0.0/0\"}", "ann", ""),
        ] {
            let text = format!("{{allow, {condition}}}.\n{{deny, {condition}}}.");
            assert_eq!(lines(&text, username, address), [2], "{condition}");
        }
    }
}
