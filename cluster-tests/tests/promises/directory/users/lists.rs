//! Changes of single groups, attributes and rules of a user, and hints about misspelt names.

use anyhow::{Result, ensure};
use futures_util::future::try_join_all;
use serde_json::json;

use crate::api::json_api::start;
use crate::command_line::shell::Shell;

/// Each line has a command, and after `=>` a part of its warnings. A command without that must not warn.
const SCRIPT: &str = "\
rules set --group quarantine 'deny all #' => has no members
user create ada --generate --group sensors --attribute a=1 => `sensors` has no rules
rules set --group sensors 'allow publish data/#'
rules set --group sensors --namespace acme 'allow publish acme/#' => has no members
user update ada --add-group quarantene => Did you mean `quarantine`?
user update ada --remove-group quarantene --add-group quarantine => Put `quarantine` first
user update ada --add-group quarantine --first
user update ada --remove-group other => has no group `other`
user update ada --group sensors => removed the group `quarantine`
user update ada --attribute b=2 => removed the attribute `a`
user update ada --add-attribute c=3 --add-attribute d=4 --add-rule 'allow all a/#'
user update ada --remove-attribute c --add-rule 'deny all b/#'
user update ada --add-rule 'deny publish +/x' => `allow all a/#` is checked before
user update ada --remove-rule 'deny publish +/x'
user update ada --rule 'allow all a/#' => removed the rule `deny all b/#`
user update ada --add-group quarantine --first => own rules come first
user create ada --namespace acme --generate --group sensors
user update ada --namespace acme --add-group quarantine => `acme` has its own groups
user import - <<< [{\"user_id\": \"bob\", \"password\": \"x\", \"groups\": \"sensors,typo\"}] => `typo` has no rules";

async fn warnings_of(shell: &Shell, line: &str) -> Result<String> {
    let output = shell.run(line).await?;
    ensure!(output.status.success(), "{line}: {output:?}");
    Ok(String::from_utf8(output.stderr)?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn single_groups_attributes_and_rules_change_and_surprises_cause_a_warning() -> Result<()> {
    let (cluster, shell, ..) = start().await?;
    for line in SCRIPT.lines() {
        let (command, expected) = line.split_once(" => ").unwrap_or((line, ""));
        let warnings = warnings_of(&shell, command).await?;
        assert!(warnings.contains(expected), "{line}: {warnings}");
        assert_eq!(warnings.is_empty(), expected.is_empty(), "{line}: {warnings}");
    }
    let ada = shell.json("user get ada").await?;
    assert_eq!(ada["groups"], json!(["quarantine", "sensors"]));
    assert_eq!(ada["attributes"], json!({"b": "2", "d": "4"}));
    shell
        .refused("user update ada --add-group a --group b", "cannot be used with")
        .await?;
    shell
        .refused("user update ada --add-group a --if-revision 1", "revision")
        .await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_misspelt_name_gets_a_suggestion_from_its_own_namespace() -> Result<()> {
    let (cluster, shell, ..) = start().await?;
    shell.text("user create sensor-a --generate").await?;
    shell.text("user create sensor-b --namespace acme --generate").await?;
    shell
        .refused("user get sensor-c --namespace acme", "Did you mean `sensor-b`?")
        .await?;
    shell.refused("user get sensor-c", "Did you mean `sensor-a`?").await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_additions_to_a_user_are_all_kept() -> Result<()> {
    let (cluster, shell, ..) = start().await?;
    shell.text("user create ada --generate").await?;
    let lines: Vec<_> = (0..12)
        .map(|number| format!("user update ada --add-group g{number}"))
        .collect();
    try_join_all(lines.iter().map(|line| shell.text(line))).await?;
    let ada = shell.json("user get ada").await?;
    assert_eq!(ada["groups"].as_array().map(Vec::len), Some(lines.len()));
    cluster.passed()
}
