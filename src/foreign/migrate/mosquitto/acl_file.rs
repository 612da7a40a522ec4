//! Mosquitto's `acl_file`, and go-auth's variant of it.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{anyhow, bail};
use portcullis_model::auth::AclRule;
use portcullis_model::text::shown_path;

use super::convert::ChainDraft;
use crate::migrate::file_kind::FileKind;
use crate::migrate::input::read_bytes;
use crate::migrate::output::{NameKind, Output, shortened};
use crate::migrate::rules::{convert, rule};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Dialect {
    /// Lines before the first user are for clients without a name. A user's lines come before all patterns.
    Mosquitto,
    /// Those lines are for everybody. Every denial comes before every permission.
    GoAuth {
        /// go-auth then skips the lines of users that are not in that file.
        has_password_file: bool,
    },
}

/// Writes the rules of its users, and gives its patterns to the chain.
pub(super) fn convert_file(
    path: &Path,
    dialect: Dialect,
    draft: &mut ChainDraft,
    output: &mut Output,
) -> anyhow::Result<()> {
    output.record_read(path);
    convert_lines(path, dialect, draft, output).map_err(|error| FileKind::AclFile.explain(path, error))
}

fn convert_lines(path: &Path, dialect: Dialect, draft: &mut ChainDraft, output: &mut Output) -> anyhow::Result<()> {
    let chain = &mut draft.chain;
    let is_go_auth = dialect != Dialect::Mosquitto;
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
            ("topic" | "pattern", "subscribe") if is_go_auth => {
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
        let is_for_all = word == "pattern" || user.is_none() && is_go_auth;
        let has_placeholders = is_for_all && !filter.contains("${");
        let mut topic = filter.to_owned();
        if has_placeholders {
            topic = filter.replace("%u", "${username}").replace("%c", "${clientid}");
        }
        if has_placeholders && !is_go_auth && has_placeholder_inside_level(filter) {
            if draft.is_version_2_1 {
                topic = rule(allows, action, filter).with_long_placeholders().into_owned();
                output.loss(format!(
                    "{}: `%u` and `%c` inside a level stay text, as in Mosquitto 2.1.",
                    place()
                ))?;
            } else {
                output.loss(format!(
                    "{}: `%u` and `%c` inside a level become placeholders, as in Mosquitto 2.0. Version 2.1 takes \
                     them as text: if you run it, check this rule.",
                    place()
                ))?;
            }
        }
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
    let skips_unknown_users = dialect
        == Dialect::GoAuth {
            has_password_file: true,
        };
    for (name, mut rules) in users {
        if skips_unknown_users && !draft.clients.users.contains(name) {
            rules.retain(|rule| !rule.allows());
            output.loss(format!(
                "{}: the permissions of `{}` are left out: go-auth gives them only to users of its password file.",
                shown_path(path),
                shortened(name)
            ))?;
        }
        draft.clients.add_rules(name, &rules);
        if is_go_auth {
            rules.extend(chain.rules.iter().filter(|rule| !rule.allows()).cloned());
        }
        rules.sort_by_key(AclRule::allows);
        output.name_rules(&chain.name_rules, ("", NameKind::Username, name), &rules)?;
    }
    Ok(())
}

fn has_placeholder_inside_level(filter: &str) -> bool {
    filter
        .split('/')
        .any(|level| level.len() > 2 && (level.contains("%u") || level.contains("%c")))
}

fn first_word(text: &str) -> (&str, &str) {
    text.split_once(' ')
        .map_or((text, ""), |(word, rest)| (word, rest.trim()))
}
