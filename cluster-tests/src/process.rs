//! One node process: start, kill, stop, pause, wipe.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::{Child, Command};
use tokio::time::timeout;

/// A command that knows no contexts, keys or running `dev` of the user who runs the tests, and cannot write to their folder.
pub fn isolated_command(program: &str) -> Command {
    let mut command = Command::new(program);
    command.env("XDG_CONFIG_HOME", "/dev/null");
    for name in ["CONTEXT", "ENDPOINT", "API_KEY", "API_KEY_FILE"] {
        command.env_remove(format!("PORTCULLIS_{name}"));
    }
    command
}

/// Log lines that a failed test prints.
const SHOWN_LINES: usize = 60;

/// A node with its folder, addresses and process.
#[derive(Debug)]
pub struct Node {
    /// Node id.
    pub id: u64,
    /// gRPC address.
    pub api: SocketAddr,
    /// Peer address. Other nodes connect through their proxies.
    pub peer: SocketAddr,
    /// HTTP address.
    pub http: SocketAddr,
    /// Address for brokers and proxies.
    pub adapters: SocketAddr,
    /// The program for the next start.
    pub binary: PathBuf,
    folder: PathBuf,
    environment: Vec<(String, PathBuf)>,
    max_files: Option<u32>,
    child: Option<Child>,
}

impl Node {
    /// Creates a stopped node.
    pub fn new(id: u64, binary: &Path, folder: PathBuf, [api, peer, http, adapters]: [SocketAddr; 4]) -> Result<Self> {
        fs::create_dir_all(&folder)?;
        Ok(Self {
            id,
            api,
            peer,
            http,
            adapters,
            binary: binary.into(),
            folder,
            environment: Vec::new(),
            max_files: None,
            child: None,
        })
    }

    /// Data folder.
    pub fn data_dir(&self) -> PathBuf {
        self.folder.join("data")
    }

    /// Folder of the journal.
    pub fn journal_dir(&self) -> PathBuf {
        self.data_dir().join("journal")
    }

    /// Folder of the applied state.
    pub fn state_dir(&self) -> PathBuf {
        self.data_dir().join("state")
    }

    /// The disk space of state, journal and snapshots, in MiB.
    pub fn data_mib(&self) -> Result<u32> {
        let mut du = std::process::Command::new("du");
        let output = du
            .args(["-csm", "state", "journal", "snapshots"])
            .current_dir(self.data_dir())
            .output()?;
        let text = String::from_utf8(output.stdout)?;
        let total = text.lines().last().and_then(|line| line.split_whitespace().next());
        Ok(total.context("`du` has printed nothing")?.parse()?)
    }

    /// The disk space of a path in the data folder.
    pub fn kib_of(&self, path: &str) -> Result<u64> {
        let mut du = std::process::Command::new("du");
        let text = String::from_utf8(du.arg("-sk").arg(self.data_dir().join(path)).output()?.stdout)?;
        Ok(text
            .split_whitespace()
            .next()
            .context("`du` has printed nothing")?
            .parse()?)
    }

    /// Configuration file.
    pub fn config_file(&self) -> PathBuf {
        self.folder.join("node.toml")
    }

    /// Log of all runs so far.
    pub fn log(&self) -> String {
        fs::read(self.log_file())
            .map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
            .unwrap_or_default()
    }

    fn log_file(&self) -> PathBuf {
        self.folder.join("node.log")
    }

    /// Sets an environment variable for the next starts.
    pub fn set_environment(&mut self, name: &str, value: &Path) {
        self.environment.push((name.into(), value.into()));
    }

    /// Limits open files for the next starts.
    pub fn limit_files(&mut self, max: u32) {
        self.max_files = Some(max);
    }

    /// Whether the process was started and not stopped.
    pub fn is_running(&self) -> bool {
        self.child.is_some()
    }

    /// Starts the process without waiting until it listens.
    pub fn start(&mut self) -> Result<()> {
        let log = File::options().create(true).append(true).open(self.log_file())?;
        self.start_with_stderr(log)
    }

    /// Starts the process with another standard error than [`Node::log`].
    pub fn start_with_stderr(&mut self, stderr: impl Into<Stdio>) -> Result<()> {
        if self.child.is_some() {
            bail!("node {} is running", self.id);
        }
        let mut command = match self.max_files {
            None => Command::new(&self.binary),
            Some(max) => {
                let mut shell = Command::new("sh");
                shell.args(["-c", &format!("ulimit -n {max} && exec \"$0\" \"$@\"")]);
                shell.arg(&self.binary);
                shell
            }
        };
        let child = command
            .arg("serve")
            .arg("--config")
            .arg(self.config_file())
            .envs(self.environment.iter().map(|(name, value)| (name, value)))
            .env("RUST_BACKTRACE", "1")
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(stderr)
            .kill_on_drop(true)
            .spawn()
            .with_context(|| format!("cannot start `{}`", self.binary.display()))?;
        self.child = Some(child);
        Ok(())
    }

    /// Sends SIGKILL and waits until the process has ended.
    pub async fn kill(&mut self) -> Result<()> {
        if let Some(mut child) = self.child.take() {
            child.kill().await?;
        }
        Ok(())
    }

    /// Sends SIGTERM without waiting.
    pub fn terminate(&self) -> Result<()> {
        self.signal(Signal::TERM)
    }

    /// Sends SIGHUP.
    pub fn reload(&self) -> Result<()> {
        self.signal(Signal::HUP)
    }

    /// Sends SIGSTOP: connections stay open, but the node does not respond.
    pub fn pause(&self) -> Result<()> {
        self.signal(Signal::STOP)
    }

    /// Sends SIGCONT.
    pub fn resume(&self) -> Result<()> {
        self.signal(Signal::CONT)
    }

    fn signal(&self, signal: Signal) -> Result<()> {
        let pid = self.pid().with_context(|| format!("node {} does not run", self.id))?;
        kill_process(pid, signal).with_context(|| format!("cannot signal node {}", self.id))
    }

    /// Process id, if it runs.
    pub fn pid(&self) -> Option<Pid> {
        self.child
            .as_ref()
            .and_then(Child::id)
            .and_then(|id| Pid::from_raw(i32::try_from(id).ok()?))
    }

    /// Waits until the process ends on its own.
    pub async fn exited(&mut self, deadline: Duration) -> Result<ExitStatus> {
        let child = self
            .child
            .as_mut()
            .with_context(|| format!("node {} does not run", self.id))?;
        let status = timeout(deadline, child.wait())
            .await
            .with_context(|| format!("node {} still runs after {deadline:?}", self.id))??;
        self.child = None;
        Ok(status)
    }

    /// Deletes the data folder.
    pub fn wipe(&self) -> Result<()> {
        if self.child.is_some() {
            bail!("node {} is running", self.id);
        }
        fs::remove_dir_all(self.data_dir()).with_context(|| format!("cannot wipe node {}", self.id))
    }

    /// Prints the last log lines.
    pub fn print_log(&self) {
        let log = self.log();
        let lines: Vec<&str> = log.lines().collect();
        let shown = lines.len().saturating_sub(SHOWN_LINES);
        eprintln!("--- node {}, the last of {} lines", self.id, lines.len());
        for line in lines.iter().skip(shown) {
            eprintln!("{line}");
        }
    }
}
