//! The generated pages are current. With `RENEW_MANUAL=1`, these tests write them.

use std::collections::BTreeMap;
use std::fs;

use anyhow::{Context as _, Result, ensure};
use clap::{Arg, Command};
use cluster_tests::manual::in_repository;
use portcullis_server::telemetry::METRICS;

/// People write the part of a page before this line.
const MARK: &str = "<!-- The rest of this page is generated. CONTRIBUTING.md says how to renew it. -->\n";

fn check(page: &str, generated: &str) -> Result<()> {
    let path = in_repository(page);
    let text = fs::read_to_string(&path)?;
    let (head, _) = text.split_once(MARK).with_context(|| format!("{page} has no mark"))?;
    let current = format!("{head}{MARK}{generated}");
    if std::env::var_os("RENEW_MANUAL").is_some() {
        return Ok(fs::write(path, current)?);
    }
    ensure!(
        text == current,
        "{page} is outdated: run `RENEW_MANUAL=1 cargo test -p cluster-tests --test promises manual::references`"
    );
    Ok(())
}

/// Names as code, separated by commas.
pub(super) fn code_list(names: impl IntoIterator<Item = impl std::fmt::Display>) -> String {
    let names = names.into_iter().map(|name| format!("`{name}`"));
    names.collect::<Vec<_>>().join(", ")
}

#[test]
fn the_settings_are_current() -> Result<()> {
    check("docs/settings.md", &super::settings::tables())
}

#[test]
fn the_api_reference_is_current() -> Result<()> {
    check("docs/api-reference.md", &super::api_reference::page()?)
}

#[test]
fn the_service_config_of_the_manual_is_the_tested_one() -> Result<()> {
    let tested = fs::read_to_string(in_repository("examples/python/service_config.json"))?;
    assert!(fs::read_to_string(in_repository("docs/your-service.md"))?.contains(&tested));
    Ok(())
}

#[test]
fn the_metrics_are_current() -> Result<()> {
    let mut lists_by_type = BTreeMap::<&str, String>::new();
    for line in METRICS.lines() {
        let [series, kind, help] = line.splitn(3, ' ').collect::<Vec<_>>()[..] else {
            anyhow::bail!("`{line}` is no description");
        };
        *lists_by_type.entry(kind).or_default() += &format!("- `{series}`: {help}\n");
    }
    let mut page = String::new();
    for (kind, list) in lists_by_type {
        page += &format!("\n## Type `{kind}`\n\n{list}");
    }
    check("docs/metrics.md", &page)
}

#[test]
fn the_commands_are_current() -> Result<()> {
    let program = portcullis::cli::command();
    let (groups, single): (Vec<_>, Vec<_>) = subcommands(&program).partition(|command| command.has_subcommands());
    let mut page = "\n## General commands\n\n".to_owned();
    page.extend(single.into_iter().map(|command| command_rows("", command)));
    for group in groups {
        page += &format!("\n## {}\n\n{}", group.get_name(), command_rows("", group));
    }
    check("docs/commands.md", &page)
}

fn subcommands(command: &Command) -> impl Iterator<Item = &Command> {
    command.get_subcommands().filter(|command| !command.is_hide_set())
}

fn command_rows(parents: &str, command: &Command) -> String {
    let name = format!("{parents}{}", command.get_name());
    if command.has_subcommands() {
        let parents = format!("{name} ");
        return subcommands(command)
            .map(|child| command_rows(&parents, child))
            .collect();
    }
    let values: String = command
        .get_positionals()
        .filter(|argument| !argument.is_hide_set())
        .map(value)
        .collect();
    let purpose = command.get_about().map(ToString::to_string).unwrap_or_default();
    format!("- `{name}{values}`: {purpose}\n")
}

/// A positional argument, after a space.
fn value(argument: &Arg) -> String {
    let name = argument.get_value_names().and_then(<[_]>::first);
    let name = name.map_or_else(|| argument.get_id().as_str().to_uppercase(), ToString::to_string);
    let more = match argument.get_action() {
        clap::ArgAction::Append => "...",
        _ => "",
    };
    if argument.is_required_set() {
        format!(" {name}{more}")
    } else {
        format!(" [{name}{more}]")
    }
}
