//! `portcullis dev`.

use std::path::Path;
use std::process::{Output, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result};
use cluster_tests::calls::create_user;
use cluster_tests::ports::PortBlock;
use cluster_tests::{node_binary, wait_at_most};
use portcullis::wire::{Client, Connection};
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::Child;

const DEADLINE: Duration = Duration::from_secs(60);

fn start_dev(folder: &Path, base_port: u16, options: &[&str]) -> Result<Child> {
    Ok(cluster_tests::isolated_command(node_binary!())
        .args(["dev", "--base-port", &base_port.to_string(), "--data-dir"])
        .arg(folder)
        .args(options)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?)
}

/// Waits for the process to succeed. Returns its output.
async fn wait_for_success(dev: Child) -> Result<String> {
    let Output { status, stdout, stderr } = tokio::time::timeout(DEADLINE, dev.wait_with_output())
        .await
        .context("`dev` timed out")??;
    let printed = String::from_utf8(stdout)?;
    let notes = String::from_utf8(stderr)?;
    eprintln!("{printed}{notes}");
    assert_eq!(notes.contains("This build is unoptimised."), cfg!(debug_assertions));
    assert!(status.success(), "{status}");
    Ok(printed)
}

/// Content of `dev.json`.
#[derive(Debug, serde::Deserialize)]
struct DevFile {
    nodes: Vec<DevNode>,
    admin_api_key: String,
    setup_token: String,
}

#[derive(Debug, serde::Deserialize)]
struct DevNode {
    grpc: String,
    http: String,
}

fn dev_file(folder: &Path) -> Result<DevFile> {
    let dev: DevFile = serde_json::from_slice(&std::fs::read(folder.join("dev.json"))?)?;
    assert_eq!(dev.nodes.len(), 3);
    Ok(dev)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dev_json_appears_when_every_node_is_ready_and_a_second_run_continues() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let ports = PortBlock::reserve()?;
    let first = start_dev(folder.path(), ports.first(), &[])?;
    let first_run = wait_at_most("dev.json", DEADLINE, async || Ok(Some(dev_file(folder.path())?))).await?;
    for node in &first_run.nodes {
        let connection = Connection {
            endpoints: vec![format!("http://{}", node.grpc)],
            api_key: Some(first_run.admin_api_key.clone()),
            ..Connection::default()
        };
        create_user(&Client::connect(&connection).await?, &node.grpc, "secret").await?;
    }
    let pid = first.id().and_then(|id| Pid::from_raw(i32::try_from(id).ok()?));
    kill_process(pid.context("`dev` is not running")?, Signal::TERM)?;
    let printed = wait_for_success(first).await?;
    let page = format!("http://{}/setup", first_run.nodes[0].http);
    assert!(first_run.setup_token.starts_with("pcs_") && printed.contains(&first_run.setup_token));
    assert!(printed.contains(&page), "{page}");

    let printed = wait_for_success(start_dev(folder.path(), ports.first(), &["--once"])?).await?;
    let continued = dev_file(folder.path())?;
    assert_eq!(
        continued.admin_api_key, first_run.admin_api_key,
        "the second run created a new cluster"
    );
    // The second run prints a new setup token, because the first one was not used.
    assert!(continued.setup_token.starts_with("pcs_") && continued.setup_token != first_run.setup_token);
    assert!(printed.contains(&continued.setup_token) && printed.contains(&page));
    Ok(())
}
