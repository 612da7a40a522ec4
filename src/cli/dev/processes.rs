//! Starts, watches and stops the processes of the nodes.

use std::fs;
use std::fs::File;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::Context as _;
use futures_util::future::select_all;
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::{Child, Command};
use tokio::time::{Instant, timeout_at};

use super::files::DevNode;

/// A node stops within 8 seconds. After this time it is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// Lines that are shown of the log of a failed node.
const LOG_LINES: usize = 20;

/// The running nodes. Dropping this value kills them.
pub(super) struct Processes {
    running: Vec<NodeProcess>,
}

struct NodeProcess {
    node: DevNode,
    child: Child,
}

impl Processes {
    /// Starts the nodes and sets their `pid`.
    pub(super) fn start(nodes: &mut [DevNode], program: &Path) -> anyhow::Result<Self> {
        let mut running = Vec::new();
        for node in nodes {
            let child = start(node, program)?;
            node.pid = child.id().unwrap_or_default();
            running.push(NodeProcess {
                node: node.clone(),
                child,
            });
        }
        Ok(Self { running })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.running.is_empty()
    }

    /// Waits until a node stops by itself, and returns a message, after a failure with the end of its log. There must be a running node.
    pub(super) async fn next_exit(&mut self) -> String {
        let exits = self.running.iter_mut().map(|process| Box::pin(process.child.wait()));
        let (status, index, _) = select_all(exits).await;
        let node = self.running.remove(index).node;
        if status.as_ref().is_ok_and(std::process::ExitStatus::success) {
            return format!(
                "node {} was stopped. It runs again with the next start of `dev`.",
                node.id
            );
        }
        let status = status.map_or_else(|error| error.to_string(), |status| status.to_string());
        format!(
            "node {} has stopped ({status}). The end of `{}`:{}",
            node.id,
            node.log_file().display(),
            end_of_log(&node)
        )
    }

    /// Stops all nodes and waits for them.
    pub(super) async fn stop(self) {
        for NodeProcess { child, .. } in &self.running {
            let pid = child.id().and_then(|pid| Pid::from_raw(i32::try_from(pid).ok()?));
            if let Some(pid) = pid {
                // An error means that the process has just ended.
                let _ = kill_process(pid, Signal::TERM);
            }
        }
        let deadline = Instant::now() + STOP_TIMEOUT;
        for NodeProcess { mut child, .. } in self.running {
            if timeout_at(deadline, child.wait()).await.is_err() {
                let _ = child.kill().await;
            }
        }
    }
}

fn start(node: &DevNode, program: &Path) -> anyhow::Result<Child> {
    let log = File::options().create(true).append(true).open(node.log_file());
    let log = log.with_context(|| format!("cannot open `{}`", node.log_file().display()))?;
    Command::new(program)
        .arg("serve")
        .arg("--config")
        .arg(node.config_file())
        .envs(node.variables.clone())
        .env_remove("PORTCULLIS_API_KEY")
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log)
        // Ctrl-C reaches only this process, which then stops the nodes in order.
        .process_group(0)
        .kill_on_drop(true)
        .spawn()
        .with_context(|| format!("cannot start node {} with `{}`", node.id, program.display()))
}

fn end_of_log(node: &DevNode) -> String {
    let text = fs::read(node.log_file()).unwrap_or_default();
    let text = String::from_utf8_lossy(&text);
    let lines: Vec<_> = text.lines().rev().take(LOG_LINES).collect();
    lines.iter().rev().map(|line| format!("\n  {line}")).collect()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use tokio::time::timeout;

    use super::*;
    use crate::cli::dev::files::DevLayout;

    /// Starts a node whose program is a shell script.
    fn start_script(folder: &Path, script: &str) -> (Processes, DevNode) {
        let mut layout = DevLayout::new(folder, 1, 7600).unwrap();
        layout.write(false).unwrap();
        let program = folder.join("program");
        fs::write(&program, format!("#!/bin/sh\n{script}\n")).unwrap();
        fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).unwrap();
        let processes = Processes::start(&mut layout.nodes, &program).unwrap();
        (processes, layout.nodes.remove(0))
    }

    #[tokio::test]
    async fn a_failed_node_is_reported_with_the_end_of_its_log() {
        let folder = tempfile::tempdir().unwrap();
        let (mut processes, _) = start_script(folder.path(), "seq 100; echo the disk is full >&2; exit 3");
        let message = timeout(Duration::from_secs(20), processes.next_exit()).await.unwrap();
        assert!(message.contains("node 1 has stopped (exit status: 3)"), "{message}");
        assert!(
            message.contains("the disk is full") && !message.contains("\n  10\n"),
            "{message}"
        );
        assert!(processes.is_empty());
    }

    #[tokio::test]
    async fn a_stopped_node_is_reported_without_its_log() {
        let folder = tempfile::tempdir().unwrap();
        let (mut processes, _) = start_script(folder.path(), "echo stopping");
        let message = timeout(Duration::from_secs(20), processes.next_exit()).await.unwrap();
        assert!(
            message.starts_with("node 1 was stopped.") && !message.contains('\n'),
            "{message}"
        );
    }

    #[tokio::test]
    async fn a_node_can_stop_in_order() {
        let folder = tempfile::tempdir().unwrap();
        let script = "trap 'echo stopped in order; exit 0' TERM\necho up\nwhile :; do sleep 0.05; done";
        let (processes, node) = start_script(folder.path(), script);
        let log = || fs::read_to_string(node.log_file()).unwrap();
        let deadline = Instant::now() + Duration::from_secs(20);
        while !log().contains("up") {
            assert!(Instant::now() < deadline, "the program did not start");
            tokio::task::yield_now().await;
        }
        processes.stop().await;
        assert!(log().contains("stopped in order"));
    }
}
