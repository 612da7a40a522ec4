//! Runs commands of the program against a test cluster.

use std::process::{Output, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;

use crate::{Cluster, isolated_command};

/// This is long enough for a restore on a busy machine.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(120);

/// Runs a command to its end, with this standard input.
pub async fn output_of(command: &mut Command, input: &str) -> Result<Output> {
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let mut stdin = child.stdin.take().context("no standard input")?;
    // A command with invalid arguments does not read its input.
    let _closed_early = stdin.write_all(input.as_bytes()).await;
    drop(stdin);
    Ok(tokio::time::timeout(COMMAND_TIMEOUT, child.wait_with_output())
        .await
        .context("the command timed out")??)
}

/// Runs the program with which the cluster has started.
pub async fn run(cluster: &Cluster, arguments: &[&str], environment: &[(&str, &str)], input: &str) -> Result<Output> {
    let mut command = isolated_command(&cluster.program().to_string_lossy());
    output_of(command.args(arguments).envs(environment.iter().copied()), input).await
}

/// Runs a command with endpoint and key of a node.
pub async fn ask(cluster: &Cluster, id: u64, arguments: &[&str], input: &str) -> Result<Output> {
    let endpoint = format!("http://{}", cluster.node(id)?.api);
    let arguments = [&["--endpoint", &endpoint], arguments].concat();
    run(cluster, &arguments, &[("PORTCULLIS_API_KEY", cluster.api_key())], input).await
}

/// Runs a command on the first node, with `pw` as its input. Returns the output if it succeeds.
pub async fn succeed(cluster: &Cluster, arguments: &[&str]) -> Result<String> {
    let output = ask(cluster, 1, arguments, "pw").await?;
    ensure!(output.status.success(), "{arguments:?}: {output:?}");
    Ok(String::from_utf8(output.stdout)?)
}

/// Runs a command on the machine of a node, with a root key in the variable `KEY`.
pub async fn local(cluster: &Cluster, id: u64, arguments: &[&str], root_key: &str) -> Result<String> {
    let config = cluster.node(id)?.config_file().display().to_string();
    let output = run(
        cluster,
        &[arguments, &["--config", &config]].concat(),
        &[("KEY", root_key)],
        "",
    )
    .await?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}

/// Restores a backup or a data folder into a stopped node.
pub async fn restore(cluster: &Cluster, id: u64, source: &str, root_key: &str) -> Result<String> {
    local(cluster, id, &["restore", source, "--root-key", "env:KEY"], root_key).await
}
