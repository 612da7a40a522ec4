//! Mosquitto's `acl_file`, and go-auth's variant of it.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{anyhow, bail};

use crate::auth::AclRule;
use crate::migrate::input::read_bytes;
use crate::migrate::output::{Chain, NameKind, Output, shortened};
use crate::migrate::rules::{convert, rule};
use crate::text::shown_path;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Dialect {
    /// Lines before the first user are for clients without a name. A user's lines come before all patterns.
    Mosquitto,
    /// Those lines are for everybody. Every denial comes before every permission.
    GoAuth,
}

/// Writes the rules of its users, and gives its patterns to the chain.
pub(super) fn convert_file(
    path: &Path,
    dialect: Dialect,
    chain: &mut Chain,
    output: &mut Output,
) -> anyhow::Result<()> {
    let bytes = read_bytes(path)?;
    let content = str::from_utf8(&bytes).map_err(|_| {
        anyhow!(
            "`{}` is not UTF-8, so its names mean others to the broker: save it as UTF-8",
            shown_path(path)
        )
    })?;
    let content = content.trim_start_matches('\u{feff}');
    let (mut users, mut user) = (BTreeMap::<&str, Vec<AclRule>>::new(), None);
    for (number, line) in (1..)
        .zip(content.lines().map(str::trim_ascii))
        .filter(|(_, line)| !line.is_empty() && !line.starts_with('#'))
    {
        let place = || format!("{}:{number}: `{}`", shown_path(path), shortened(line));
        if line.contains(|letter: char| letter != ' ' && letter.is_whitespace()) {
            bail!(
                "{}:{number}: the broker takes a tab or an unusual space as a part of the name or topic: use plain spaces, or remove the line",
                shown_path(path)
            );
        }
        let (word, rest) = first_word(line);
        if word == "user" && !rest.is_empty() {
            user = Some(rest);
            continue;
        }
        let (access, filter) = Some(first_word(rest))
            .filter(|(_, filter)| !filter.is_empty())
            .unwrap_or(("readwrite", rest));
        let (allows, action) = match (word, access) {
            _ if filter.is_empty() => bail!(
                "{}:{number}: a line is `user NAME`, `topic [ACCESS] TOPIC` or `pattern [ACCESS] TOPIC`",
                shown_path(path)
            ),
            ("topic" | "pattern", "read") => (true, "subscribe"),
            ("topic" | "pattern", "write") => (true, "publish"),
            ("topic" | "pattern", "readwrite") => (true, "all"),
            ("topic" | "pattern", "deny") => (false, "all"),
            ("topic" | "pattern", "subscribe") if dialect == Dialect::GoAuth => {
                output.loss(format!(
                    "{} is left out: here, a client that may subscribe also gets the messages.",
                    place()
                ))?;
                continue;
            }
            _ => bail!(
                "{} must begin with `user`, `topic` or `pattern`; the access is `read`, `write`, `readwrite` or `deny`",
                place()
            ),
        };
        let is_for_all = word == "pattern" || user.is_none() && dialect == Dialect::GoAuth;
        let has_placeholders = is_for_all && !filter.contains("${");
        let topic = if has_placeholders {
            filter.replace("%u", "${username}").replace("%c", "${clientid}")
        } else {
            filter.to_owned()
        };
        let converted = convert(rule(allows, action, &topic), has_placeholders);
        if !converted.is_exact {
            output.loss(format!(
                "{} {}: rules here cannot have that topic.",
                place(),
                converted.fate()
            ))?;
        }
        match user {
            _ if is_for_all => chain.rules.extend(converted.rule),
            Some(name) => users.entry(name).or_default().extend(converted.rule),
            None => output.loss(format!(
                "{} is left out: it is for clients without a user name.",
                place()
            ))?,
        }
    }
    chain.rules.sort_by_key(AclRule::allows);
    for (name, mut rules) in users {
        if dialect == Dialect::GoAuth {
            rules.extend(chain.rules.iter().filter(|rule| !rule.allows()).cloned());
        }
        rules.sort_by_key(AclRule::allows);
        output.name_rules(&chain.name_rules, ("", NameKind::Username, name), &rules)?;
    }
    Ok(())
}

fn first_word(text: &str) -> (&str, &str) {
    text.split_once(' ')
        .map_or((text, ""), |(word, rest)| (word, rest.trim()))
}
