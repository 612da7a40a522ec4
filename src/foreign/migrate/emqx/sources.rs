//! Joins the sources of `authorization.sources` into one list of rules.

use anyhow::{Context as _, ensure};
use portcullis_model::text;
use serde_json::{Value, json};

use super::acl::{EmqxRule, convert_rule};
use super::acl_location::{AclLocation, AclText};
use super::erlang_source::SourceTerm;
use super::settings::{entries, is_on};
use super::term::Term;
use super::{erlang_source, hocon};
use crate::migrate::output::MigrationOutput;

/// Each name is compared with all rules of the file.
const MAX_FILE_RULES: usize = 50_000;
const SOURCE_KEYS: [&str; 5] = ["type", "enable", "path", "rules", "max_rules"];

#[derive(Default)]
pub(super) struct RuleSources {
    pub(super) rules: Vec<EmqxRule>,
    /// The number of rules before the built-in database, if that is a source.
    pub(super) built_in: Option<usize>,
    pub(super) allows_no_match: bool,
    /// Why the list ends earlier than EMQX's, and what the operator can do about it.
    pub(super) gap: Option<String>,
}

impl RuleSources {
    pub(super) fn read(
        settings: &Value,
        location: &AclLocation<'_>,
        has_rule_table: bool,
        output: &mut MigrationOutput,
    ) -> anyhow::Result<Self> {
        let mut all = Self::default();
        let default = json!([{"type": "file"}]);
        let sources = match settings.pointer("/authorization/sources") {
            Some(sources) => sources,
            None if location.given.is_some() => &default,
            None => {
                let gap = "The settings have no `authorization.sources`, so no topic is allowed. EMQX then reads its acl.conf: add it with --acl.";
                all.end_with(gap.to_owned(), output)?;
                return Ok(all);
            }
        };
        match settings.pointer("/authorization/no_match") {
            Some(word) => all.allows_no_match = word == "allow",
            None => {
                output.loss("The settings have no `authorization.no_match`, so a topic without a rule is denied.")?
            }
        }
        let mut has_read_file = false;
        for source in hocon::items(sources) {
            let kind = source
                .get("type")
                .and_then(Value::as_str)
                .context("an item of `authorization.sources` has no `type`")?;
            if !is_on(source, "enable").with_context(|| format!("the source `{kind}`"))? {
                continue;
            }
            if let Some(obstacle) = obstacle(kind, source, has_rule_table) {
                let gap = format!(
                    "The source `{kind}` is left out, and so are all after it, because it could deny any \
                         topic. {obstacle}"
                );
                all.end_with(gap, output)?;
                break;
            }
            if kind == "file" {
                has_read_file = true;
                all.add_file(&location.read(source, output)?, output)?;
            } else {
                all.built_in = Some(all.rules.len());
            }
        }
        if location.given.is_some() && !has_read_file {
            output.loss(
                "The given acl.conf is not used, because no enabled source of the type `file` is carried over.",
            )?;
        }
        Ok(all)
    }

    fn end_with(&mut self, gap: String, output: &mut MigrationOutput) -> anyhow::Result<()> {
        self.allows_no_match = false;
        self.gap = Some(gap.clone());
        output.loss(gap)
    }

    fn add_file(&mut self, file: &AclText, output: &mut MigrationOutput) -> anyhow::Result<()> {
        let name = &file.name;
        let terms = erlang_source::parse(&text::with_line_feeds(&file.content))
            .with_context(|| format!("cannot read `{name}` as an acl.conf of EMQX"))?;
        let mut losses = Vec::new();
        for SourceTerm { line, term } in terms {
            let rules = convert_rule(&term, &format!("{name}:{line}:"), &mut losses)
                .with_context(|| format!("{name}:{line}"))?;
            if rules.is_empty() && allows_by_security_profile(&term) {
                self.gap = Some(format!(
                    "{name}:{line} allows topics only under a security profile. If you rely on that, write \
                         `{{allow, all}}.` in a copy."
                ));
            }
            self.rules.extend(rules);
            ensure!(
                self.rules.len() <= MAX_FILE_RULES,
                "`{name}` has more than {MAX_FILE_RULES} rules"
            );
        }
        losses.into_iter().try_for_each(|loss| output.loss(loss))
    }
}

fn allows_by_security_profile(rule: &Term) -> bool {
    let [permission, condition, ..] = rule.tuple() else {
        return false;
    };
    let [key, _, ..] = condition.tuple() else {
        return false;
    };
    permission.atom() == Some("allow") && key.atom() == Some("security_profile")
}

/// Says why the rules of a source cannot be carried over.
fn obstacle(kind: &str, source: &Value, has_rule_table: bool) -> Option<String> {
    if kind != "file" && kind != "built_in_database" {
        return Some("Write its rules into the YAML file of the chain.".to_owned());
    }
    if kind == "built_in_database" && !has_rule_table {
        return Some(
            "Its rules are only in a complete archive of `emqx ctl data export`: give that archive.".to_owned(),
        );
    }
    for (key, value) in entries(source, "") {
        if !SOURCE_KEYS.contains(&key.as_str()) && value != "" {
            return Some(format!(
                "Its setting `{key}` has no counterpart here. If its rules are for all clients, remove that \
                     setting in a copy."
            ));
        }
    }
    None
}
