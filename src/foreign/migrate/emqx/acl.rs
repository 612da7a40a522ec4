//! Converts one of EMQX's rules, from `acl.conf` or from a table.

use anyhow::{Context as _, bail};
use portcullis_model::auth::AclRule;

use super::term::Term;
use crate::migrate::output::NameKind;
use crate::migrate::rules::{convert, rule};

/// Names of one condition, times its topics.
const MAX_COMBINATIONS: usize = 100_000;

/// `None` is every client.
pub(super) type Who = Option<(NameKind, String)>;

#[derive(Clone)]
pub(super) struct Rule {
    pub(super) who: Who,
    pub(super) acl: AclRule,
    /// It is for every topic, also those with `$`. `acl` has `#`.
    pub(super) has_all_topics: bool,
}

/// Converts a rule of a table. The operator cannot edit an archive, so an odd rule is listed and stops nothing.
pub(super) fn convert_stored_rule(term: &Term, place: &str, losses: &mut Vec<String>) -> Vec<Rule> {
    let why = match convert_rule(term, place, losses) {
        Ok(rules) => return rules,
        Err(why) => why,
    };
    if term.tuple().first().and_then(Term::atom) == Some("allow") {
        losses.push(format!("{place} `{term}` is left out: {why}."));
        return Vec::new();
    }
    losses.push(format!("{place} `{term}` denies every topic: {why}."));
    vec![Rule {
        who: None,
        acl: rule(false, "all", "#"),
        has_all_topics: true,
    }]
}

/// `place` begins each line that is added to `losses`.
pub(super) fn convert_rule(term: &Term, place: &str, losses: &mut Vec<String>) -> anyhow::Result<Vec<Rule>> {
    let all = Term::Atom("all".into());
    let (permission, who, action, topics) = match term.tuple() {
        [permission, who] => (permission, who, &all, &all),
        [permission, action, topic] => (permission, &all, action, topic),
        [permission, who, action, topics] => (permission, who, action, topics),
        _ => bail!("a rule is `{{Permission, Who, Action, Topics}}`"),
    };
    let allows = permission
        .atom()
        .filter(|word| ["allow", "deny"].contains(word))
        .context("the permission must be `allow` or `deny`")?
        == "allow";
    anyhow::ensure!(
        action.atom() != Some("pubsub"),
        "`pubsub` is from EMQX 4. In a copy, write `all` for it, `${{username}}` for `%u`, and `${{clientid}}` for `%c`"
    );
    let Some(template) = template(allows, action)
        .context("the action must be `publish`, `subscribe` or `all`, perhaps with `qos` and `retain`")?
    else {
        return Ok(Vec::new());
    };
    let (clients, is_exact) = clients(who, allows);
    if !is_exact {
        let fate = if allows {
            "allows nothing under that condition"
        } else {
            "denies without that condition"
        };
        losses.push(format!(
            "{place} `{term}` {fate}: rules here depend only on the exact user name or client ID."
        ));
    }
    let topics = topics
        .list()
        .filter(|list| list.first().is_none_or(|first| first.integer().is_none()))
        .unwrap_or(std::slice::from_ref(topics));
    anyhow::ensure!(
        clients.len().saturating_mul(topics.len()) <= MAX_COMBINATIONS,
        "the rule stands for more than {MAX_COMBINATIONS} rules"
    );
    let mut rules = Vec::new();
    for topic in topics {
        let text = match topic.tuple() {
            [Term::Atom(eq), text] if eq == "eq" => text.text().map(|text| format!("eq {text}")),
            _ if *topic == all => Some("#".to_owned()),
            _ => topic.text(),
        };
        let wanted = AclRule {
            topic: text.context("a topic must be text or `{eq, Text}`")?,
            ..template.clone()
        };
        if wanted.topic.split('/').any(|level| level == "%u" || level == "%c") {
            losses.push(format!(
                "{place} `{wanted}` has a placeholder of EMQX 4, which is plain text in EMQX 5 and in the result. \
                 To fill it in, write `${{username}}` for `%u` and `${{clientid}}` for `%c`."
            ));
        }
        let acl = match wanted.topic.strip_prefix("eq ") {
            Some(_) if wanted.check().is_ok() => Some(wanted),
            exact => {
                let converted = convert(
                    AclRule {
                        topic: exact.unwrap_or(&wanted.topic).to_owned(),
                        ..wanted.clone()
                    },
                    exact.is_none(),
                );
                losses.extend((!converted.is_exact).then(|| {
                    format!(
                        "{place} `{wanted}` {}: rules here cannot have that topic.",
                        converted.fate()
                    )
                }));
                converted.rule
            }
        };
        let Some(acl) = acl else { continue };
        losses.extend(acl.uses_attributes().then(|| "`${client_attrs.NAME}` has only the attributes that an authenticator returns, not those that the broker computes.".to_owned()));
        // In older versions, `#` also matches topics with `$`.
        let has_all_topics = *topic == all || !allows && acl.topic == "#";
        rules.extend(clients.iter().map(|who| Rule {
            who: who.clone(),
            acl: acl.clone(),
            has_all_topics,
        }));
    }
    Ok(rules)
}

/// A rule without its topic. The inner `None` is a rule for no QoS at all.
fn template(allows: bool, action: &Term) -> Option<Option<AclRule>> {
    let (name, options) = match action.tuple() {
        [name, options] => (name, options.list()?),
        _ => (action, &[][..]),
    };
    let name = name
        .atom()
        .filter(|name| ["publish", "subscribe", "all"].contains(name))?;
    let mut rule = rule(allows, name, "");
    let mut has_qos = false;
    for option in options {
        match option.tuple() {
            [key, levels] if key.atom() == Some("qos") => {
                has_qos = true;
                for level in levels.list().unwrap_or(std::slice::from_ref(levels)) {
                    rule.qos.push(
                        level
                            .integer()
                            .filter(|level| (0..=2).contains(level))?
                            .try_into()
                            .ok()?,
                    );
                }
            }
            [key, Term::Atom(flag)] if key.atom() == Some("retain") => {
                rule.retain = if flag == "all" || name == "subscribe" {
                    None
                } else {
                    Some(flag.parse().ok()?)
                }
            }
            _ => return None,
        }
    }
    rule.qos.sort_unstable();
    rule.qos.dedup();
    let applies = !has_qos || !rule.qos.is_empty();
    if rule.qos.len() == 3 {
        rule.qos.clear();
    }
    Some(applies.then_some(rule))
}

/// The clients of a condition, and whether they are exact. Otherwise they are fewer for a rule that allows, and more for one that denies.
fn clients(condition: &Term, allows: bool) -> (Vec<Who>, bool) {
    let unknown = || (if allows { Vec::new() } else { vec![None] }, false);
    let (key, value) = match condition.tuple() {
        _ if condition.atom() == Some("all") => return (vec![None], true),
        [Term::Atom(key), value] => (key.as_str(), value),
        _ => return unknown(),
    };
    let parts = || {
        value
            .list()
            .unwrap_or_default()
            .iter()
            .map(|part| clients(part, allows))
    };
    match (key, value.text().filter(|name| !name.is_empty())) {
        ("user" | "username", Some(name)) => (vec![Some((NameKind::Username, name))], true),
        ("client" | "clientid", Some(name)) => (vec![Some((NameKind::ClientId, name))], true),
        ("or", _) if value.list().is_some() => {
            parts().fold((Vec::new(), true), |(mut all, is_exact), (some, are_exact)| {
                all.extend(some);
                (all, is_exact && are_exact)
            })
        }
        ("and", _) => {
            let mut limits: Vec<_> = parts().filter(|part| *part != (vec![None], true)).collect();
            match limits.len() {
                0 if value.list().is_some() => (vec![None], true),
                1 => limits.remove(0),
                _ => limits
                    .into_iter()
                    .find(|(some, _)| !allows && !some.contains(&None))
                    .map_or_else(unknown, |(some, _)| (some, false)),
            }
        }
        _ => unknown(),
    }
}
