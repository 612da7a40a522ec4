//! Runs *Getting started* with `dev` and Mosquitto, in a folder that looks like a built clone.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::manual::{Page, in_repository};
use cluster_tests::node_binary;
use cluster_tests::ports::PortBlock;
use cluster_tests::servers::{Launch, ServerProcess, find};
use rustix::process::{Pid, Signal, kill_process};
use tokio::net::TcpStream;
use tokio::process::{Child, Command};

const DEADLINE: Duration = Duration::from_secs(90);
const BROKER: &str = "mosquitto -c portcullis-dev/mosquitto.conf\n";
/// On a busy machine, a debug build can take longer than the plugin waits.
const PATIENCE: &str = "echo 'plugin_opt_timeout_ms 10000' >>portcullis-dev/mosquitto.conf";

/// Stops `dev` with its nodes, also if the test fails.
struct Dev(Child);

impl Dev {
    fn stop(&self) {
        if let Some(pid) = self.0.id().and_then(|id| Pid::from_raw(id.try_into().ok()?)) {
            let _has_ended = kill_process(pid, Signal::TERM);
        }
    }
}

impl Drop for Dev {
    fn drop(&mut self) {
        self.stop();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_message_passes_through_mosquitto() -> Result<()> {
    let (folder, ports, page) = (
        tempfile::tempdir()?,
        PortBlock::reserve()?,
        Page::read("docs/getting-started.md")?,
    );
    let (clone, first) = (folder.path(), ports.first());
    let blocks = page.blocks.iter().filter(|block| block.language == "sh");
    let mut script: String = blocks.map(|block| block.text.as_str()).collect();
    for line in Page::read("README.md")?.code("Your first login", "sh").lines() {
        ensure!(script.contains(line), "`{line}` of README.md is not tested");
    }
    for (documented, offset) in [("7602", 2), ("7603", 3), ("7613", 13), ("7623", 23), ("1884", 40)] {
        script = script.replace(documented, &(first + offset).to_string());
    }
    let (before, after) = script.split_once(BROKER).context("the page starts no broker")?;

    for subfolder in ["target/release", "deploy/mosquitto"] {
        fs::create_dir_all(clone.join(subfolder))?;
    }
    symlink(node_binary!(), clone.join("target/release/portcullis"))?;
    for entry in fs::read_dir(in_repository("deploy/mosquitto"))? {
        let entry = entry?;
        if entry.file_name() != "portcullis.so" {
            fs::copy(entry.path(), clone.join("deploy/mosquitto").join(entry.file_name()))?;
        }
    }
    let mut dev = command(node_binary!(), clone);
    let mut dev = Dev(dev.args(["dev", "--base-port", &first.to_string()]).spawn()?);
    let is_ready = async || Ok(clone.join("portcullis-dev/dev.json").exists().then_some(()));
    cluster_tests::wait_at_most("dev.json", DEADLINE, is_ready).await?;

    let output = run(&format!("{before}{PATIENCE}"), clone).await?;
    ensure!(output.contains(r#""decision":"ALLOW""#), "{output}");
    let launch = Launch {
        name: "Mosquitto",
        program: find("mosquitto", "mosquitto")?,
        arguments: BROKER.split_whitespace().skip(1).map(str::to_owned).collect(),
        folder: clone.into(),
        user: "root",
    };
    let listens = async || Ok(TcpStream::connect(("127.0.0.1", first + 40)).await.map(drop)?);
    let _mosquitto = ServerProcess::start(launch, listens).await?;
    assert_eq!(run(after, clone).await?, page.code("Send a message", "text"));

    dev.stop();
    tokio::time::timeout(DEADLINE, dev.0.wait()).await??;
    Ok(())
}

/// A program of a new user, who has no variables and no contexts.
fn command(program: &str, clone: &Path) -> Command {
    let mut command = Command::new(program);
    command.current_dir(clone).env_clear().env("HOME", clone);
    command.env("PATH", std::env::var_os("PATH").unwrap_or_default());
    command
}

/// Returns the output of a script in which every command succeeds.
async fn run(script: &str, clone: &Path) -> Result<String> {
    let mut shell = command("bash", clone);
    shell.args(["-O", "expand_aliases", "-e", "-o", "pipefail", "-c", script]);
    let output = tokio::time::timeout(DEADLINE, shell.kill_on_drop(true).output()).await??;
    ensure!(output.status.success(), "{script}\n{output:?}");
    Ok(String::from_utf8(output.stdout)?)
}
