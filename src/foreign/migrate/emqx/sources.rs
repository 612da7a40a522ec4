//! Joins the sources of `authorization.sources` into one list of rules, up to the first that must become a rule source.

use std::ops::ControlFlow;

use anyhow::{Context as _, ensure};
use portcullis_backends::MAX_RULE_BLOCKS;
use portcullis_model::text;
use serde_json::{Value, json};

use super::acl::{EmqxRule, convert_rule, without_prefixes};
use super::acl_location::{AclLocation, AclText};
use super::authenticators::with_secrets;
use super::condition::Who;
use super::erlang_source;
use super::erlang_source::SourceTerm;
use super::export::Survey;
use super::later_sources::{EXTERNAL_TYPES, LaterSource, LaterSources};
use super::settings::{entries, is_on};
use super::term::Term;
use crate::migrate::output::MigrationOutput;

/// Each name is compared with all rules of the file.
const MAX_FILE_RULES: usize = 50_000;
/// A rule list is read from its start for each question, so a longer file does without rules for prefixes.
const MAX_LISTED_RULES: usize = 1000;
const SOURCE_KEYS: [&str; 5] = ["type", "enable", "path", "rules", "max_rules"];

#[derive(Default)]
pub(super) struct RuleSources {
    pub(super) rules: Vec<EmqxRule>,
    /// The number of rules before the built-in database, if that is a source.
    pub(super) built_in: Option<usize>,
    pub(super) later: LaterSources,
    pub(super) allows_no_match: bool,
    /// Why the list ends earlier than EMQX's, and what the operator can do about it.
    pub(super) gap: Option<String>,
}

impl RuleSources {
    pub(super) fn read(
        settings: &Value,
        location: &AclLocation<'_>,
        survey: &Survey,
        output: &mut MigrationOutput,
    ) -> anyhow::Result<Self> {
        let mut all = Self::default();
        let sources = match settings.pointer("/authorization/sources") {
            Some(_) => with_secrets(settings, &survey.settings, "/authorization/sources"),
            None if location.given.is_some() => vec![json!({"type": "file"})],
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
        for (at, source) in sources.iter().enumerate() {
            let kind = source
                .get("type")
                .and_then(Value::as_str)
                .context("an item of `authorization.sources` has no `type`")?;
            if !is_on(source, "enable").with_context(|| format!("the source `{kind}`"))? {
                continue;
            }
            if EXTERNAL_TYPES.contains(&kind) {
                if all.rules.iter().any(EmqxRule::decides_everything) {
                    output.loss(format!(
                        "The source `{kind}` is left out: an earlier rule decides everything."
                    ))?;
                } else {
                    all.later.add_external(kind, source, settings, output)?;
                }
                continue;
            }
            if let Some(obstacle) = obstacle(kind, source, survey, &all.later) {
                let gap = format!(
                    "The source `{kind}` is left out, and so are all after it, because it could deny any \
                         topic. {obstacle}"
                );
                all.end_with(gap, output)?;
                break;
            }
            if kind == "file" {
                has_read_file = true;
                let rules = all.read_file(&location.read(source, output)?, output)?;
                let mut next_types = sources.iter().skip(at).filter_map(|source| source.get("type"));
                let rows_follow = next_types.any(|kind| kind == "built_in_database") && !fits_rule_list(survey);
                if all.add_rules(rules, rows_follow, output)?.is_break() {
                    break;
                }
            } else if all.later.all.is_empty() {
                all.built_in = Some(all.rules.len());
            } else {
                all.later.all.push(LaterSource::BuiltIn);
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

    /// `rows_follow` says that a later source has more rules of names than a rule list takes. Breaks if no later source is reached.
    fn add_rules(
        &mut self,
        mut rules: Vec<EmqxRule>,
        rows_follow: bool,
        output: &mut MigrationOutput,
    ) -> anyhow::Result<ControlFlow<()>> {
        if let Some(last) = rules.iter().position(EmqxRule::decides_everything) {
            rules.truncate(last + 1);
        }
        if self.later.all.is_empty() {
            if rows_follow || rules.len() > MAX_LISTED_RULES {
                let mut losses = Vec::new();
                rules = without_prefixes(rules, "The rule", &mut losses);
                losses.into_iter().try_for_each(|loss| output.loss(loss))?;
            }
            let first_prefix = rules.iter().position(|rule| matches!(rule.who, Who::Prefix(_)));
            self.rules.extend(rules.drain(..first_prefix.unwrap_or(rules.len())));
        }
        let last = rules.pop_if(|rule| rule.decides_everything());
        if !rules.is_empty() {
            self.later.all.push(LaterSource::Rules(rules));
        }
        let Some(last) = last else {
            return Ok(ControlFlow::Continue(()));
        };
        self.allows_no_match = last.acl.allows();
        Ok(ControlFlow::Break(()))
    }

    fn read_file(&mut self, file: &AclText, output: &mut MigrationOutput) -> anyhow::Result<Vec<EmqxRule>> {
        let name = &file.name;
        let terms = erlang_source::parse(&text::with_line_feeds(&file.content))
            .with_context(|| format!("cannot read `{name}` as an acl.conf of EMQX"))?;
        let mut losses = Vec::new();
        let mut all = Vec::new();
        for SourceTerm { line, term } in terms {
            let rules = convert_rule(&term, &format!("{name}:{line}:"), &mut losses)
                .with_context(|| format!("{name}:{line}"))?;
            if rules.is_empty() && allows_by_security_profile(&term) {
                self.gap = Some(format!(
                    "{name}:{line} allows topics only under a security profile. If you rely on that, write \
                         `{{allow, all}}.` in a copy."
                ));
            }
            all.extend(rules);
            ensure!(
                all.len() <= MAX_FILE_RULES,
                "`{name}` has more than {MAX_FILE_RULES} rules"
            );
        }
        losses.into_iter().try_for_each(|loss| output.loss(loss))?;
        Ok(all)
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
fn obstacle(kind: &str, source: &Value, survey: &Survey, later: &LaterSources) -> Option<String> {
    if kind != "file" && kind != "built_in_database" {
        return Some("Write its rules into the YAML file of the chain.".to_owned());
    }
    if kind == "built_in_database" && !survey.has_rule_table {
        return Some(
            "Its rules are only in a complete archive of `emqx ctl data export`: give that archive.".to_owned(),
        );
    }
    if kind == "built_in_database" && !later.all.is_empty() && !fits_rule_list(survey) {
        return Some(format!(
            "After another source it can have {MAX_RULE_BLOCKS} names and no namespace. If its rules may come first, move it to the front in a copy."
        ));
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

fn fits_rule_list(survey: &Survey) -> bool {
    survey.rules.rows <= MAX_RULE_BLOCKS && survey.rules.namespaces.is_empty()
}
