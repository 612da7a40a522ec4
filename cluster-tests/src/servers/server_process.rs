//! A server process: start, kill, freeze.

use crate::needs::require_listed;
use crate::wait::wait_at_most;
use std::fs::{self, File};
use std::os::unix::fs::{PermissionsExt as _, chown};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use rustix::process::{Pid, Signal, kill_process};

/// Folders in which Debian installs servers.
const FOLDERS: [&str; 4] = ["/usr/sbin", "/usr/bin", "/usr/local/bin", "/usr/lib/postgresql/15/bin"];
/// Log lines in the error of a failed start.
const SHOWN_LINES: usize = 30;
/// Deadline for a start on a busy machine.
const START: Duration = Duration::from_secs(60);

/// Finds an installed program.
pub fn find(program: &str, package: &str) -> Result<PathBuf> {
    require_listed(package)?;
    let mut folders: Vec<PathBuf> = FOLDERS.iter().map(PathBuf::from).collect();
    // Packages with one folder per version.
    if let Ok(versions) = fs::read_dir("/usr/lib/postgresql") {
        folders.extend(versions.flatten().map(|version| version.path().join("bin")));
    }
    folders
        .into_iter()
        .map(|folder| folder.join(program))
        .find(|path| path.is_file())
        .with_context(|| format!("`{program}` is missing: install the Debian package `{package}`"))
}

/// Finds a program that Debian does not have. `cluster-tests/install` installs its package from conda-forge.
pub fn find_conda(program: &str, package: &str) -> Result<PathBuf> {
    require_listed(package)?;
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../target/tests-conda");
    let path = Path::new(folder).join(package).join("bin").join(program);
    ensure!(
        path.is_file(),
        "`{program}` is missing: install micromamba, so that `cluster-tests/install` can install `{package}` from conda-forge"
    );
    Ok(path)
}

/// Command line, folder and user of a server.
#[derive(Clone, Debug)]
pub struct Launch {
    /// Name in error messages.
    pub name: &'static str,
    /// Path of the binary.
    pub program: PathBuf,
    /// Arguments.
    pub arguments: Vec<String>,
    /// Data folder and log.
    pub folder: PathBuf,
    /// User that runs the server if the tests run as root.
    pub user: &'static str,
}

impl Launch {
    /// Changes the owner of the folder to the user of the server.
    pub fn change_owner(&self) -> Result<()> {
        if let Some((uid, gid)) = self.identity()? {
            give(&self.folder, uid, gid)?;
        }
        Ok(())
    }

    /// A command that runs as that user and ends with the test.
    pub fn command(&self, program: &Path) -> Result<Command> {
        let mut command = Command::new(find("setpriv", "util-linux")?);
        if let Some((uid, gid)) = self.identity()? {
            command.args([
                format!("--reuid={uid}"),
                format!("--regid={gid}"),
                "--clear-groups".into(),
            ]);
        }
        command
            .args(["--pdeathsig", "KILL"])
            .arg(program)
            .current_dir(&self.folder);
        command
            .env("HOME", &self.folder)
            .env("LC_ALL", "C.UTF-8")
            .stdin(Stdio::null());
        Ok(command)
    }

    /// Runs another program of the package, and waits for it.
    pub fn run(&self, program: &Path, arguments: &[&str]) -> Result<()> {
        let output = self.command(program)?.args(arguments).output()?;
        ensure!(
            output.status.success(),
            "`{}` failed: {}{}",
            program.display(),
            String::from_utf8_lossy(&output.stdout),
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(())
    }

    fn identity(&self) -> Result<Option<(u32, u32)>> {
        if !rustix::process::geteuid().is_root() || self.user == "root" {
            return Ok(None);
        }
        let users = fs::read_to_string("/etc/passwd")?;
        let of = |name: &str| {
            let line = users.lines().find(|line| line.split(':').next() == Some(name))?;
            let mut numbers = line.split(':').skip(2);
            Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
        };
        Ok(of(self.user).or_else(|| of("nobody")))
    }
}

fn give(path: &Path, uid: u32, gid: u32) -> Result<()> {
    chown(path, Some(uid), Some(gid))?;
    if path.is_dir() {
        fs::set_permissions(path, fs::Permissions::from_mode(0o700))?;
        for entry in fs::read_dir(path)? {
            give(&entry?.path(), uid, gid)?;
        }
    }
    Ok(())
}

/// A server process. Ends when dropped.
#[derive(Debug)]
pub struct ServerProcess {
    launch: Launch,
    child: Option<Child>,
}

impl ServerProcess {
    /// Starts the server and waits until `ping` succeeds.
    pub async fn start(launch: Launch, ping: impl AsyncFn() -> Result<()>) -> Result<Self> {
        let mut program = Self { launch, child: None };
        program.start_again(ping).await?;
        Ok(program)
    }

    /// Restarts a killed server.
    pub async fn start_again(&mut self, ping: impl AsyncFn() -> Result<()>) -> Result<()> {
        ensure!(self.child.is_none(), "{} runs", self.launch.name);
        let log = File::options().create(true).append(true).open(self.log_file())?;
        let mut command = self.launch.command(&self.launch.program)?;
        command
            .args(&self.launch.arguments)
            .stdout(log.try_clone()?)
            .stderr(log);
        let child = command.spawn();
        self.child = Some(child.with_context(|| format!("cannot start {}", self.launch.name))?);
        let this = &mut *self;
        let started = wait_at_most(&format!("{} to respond", this.launch.name), START, async || {
            if let Some(child) = &mut this.child
                && let Some(status) = child.try_wait()?
            {
                // The process has ended: stop waiting.
                return Ok(Some(Some(status)));
            }
            ping().await?;
            Ok(Some(None))
        })
        .await;
        match started {
            Ok(None) => Ok(()),
            Ok(Some(status)) => {
                self.child = None;
                bail!("{} ended at once ({status}):\n{}", self.launch.name, self.log())
            }
            Err(error) => Err(error.context(self.log())),
        }
    }

    /// Sends SIGKILL to the server and its children, and waits until it has ended.
    pub fn kill(&mut self) -> Result<()> {
        if let Some(mut child) = self.child.take() {
            // Children first: some react to the end of their parent.
            for pid in family(child.id()).into_iter().rev() {
                signal(pid, Signal::KILL);
            }
            child.wait()?;
        }
        Ok(())
    }

    /// Sends SIGTERM, and returns how the server has ended.
    pub async fn stop(&mut self) -> Result<ExitStatus> {
        let child = self.child.as_mut();
        let child = child.with_context(|| format!("{} does not run", self.launch.name))?;
        signal(child.id(), Signal::TERM);
        let status = wait_at_most("the end of the server", START, async || Ok(child.try_wait()?)).await?;
        self.child = None;
        Ok(status)
    }

    /// Sends SIGSTOP to the server and its children: connections stay open without responses.
    pub fn freeze(&self) -> Result<()> {
        self.signal_all(Signal::STOP)?;
        // Threads run on until one of them has handled the signal.
        let server = self.child.as_ref().map(|child| child.id()).unwrap_or_default();
        let started = std::time::Instant::now();
        while !family(server).into_iter().all(is_stopped) {
            anyhow::ensure!(
                started.elapsed() < crate::wait::TIMEOUT,
                "{} does not stop",
                self.launch.name
            );
            self.signal_all(Signal::STOP)?;
        }
        Ok(())
    }

    /// The process ID.
    pub fn pid(&self) -> Result<i32> {
        let child = self.child.as_ref();
        let child = child.with_context(|| format!("{} does not run", self.launch.name))?;
        Ok(child.id().try_into()?)
    }

    /// Sends SIGCONT.
    pub fn thaw(&self) -> Result<()> {
        self.signal_all(Signal::CONT)
    }

    fn signal_all(&self, what: Signal) -> Result<()> {
        let child = self
            .child
            .as_ref()
            .with_context(|| format!("{} does not run", self.launch.name))?;
        family(child.id()).into_iter().for_each(|pid| signal(pid, what));
        Ok(())
    }

    fn log_file(&self) -> PathBuf {
        self.launch.folder.join("server.log")
    }

    /// All that the server has printed.
    pub fn output(&self) -> String {
        let bytes = fs::read(self.log_file()).unwrap_or_default();
        String::from_utf8_lossy(&bytes).into_owned()
    }

    /// Last log lines.
    fn log(&self) -> String {
        let log = self.output();
        let lines: Vec<&str> = log.lines().collect();
        let end = lines.get(lines.len().saturating_sub(SHOWN_LINES)..).unwrap_or_default();
        end.join("\n")
    }
}

impl Drop for ServerProcess {
    fn drop(&mut self) {
        // Errors cannot be reported here.
        let _gone = self.kill();
    }
}

/// Whether every thread of a process has stopped or ended.
fn is_stopped(pid: u32) -> bool {
    let threads = fs::read_dir(format!("/proc/{pid}/task"))
        .into_iter()
        .flatten()
        .flatten();
    let mut stats = threads.filter_map(|thread| fs::read_to_string(thread.path().join("stat")).ok());
    stats.all(|stat| {
        stat.rsplit(") ")
            .next()
            .is_some_and(|state| !state.starts_with(['R', 'S']))
    })
}

/// A process and its descendants, parents first. Process groups do not help: some servers start a session for each child.
fn family(ancestor: u32) -> Vec<u32> {
    let mut parents = Vec::new();
    for entry in fs::read_dir("/proc").into_iter().flatten().flatten() {
        let Some(pid) = entry.file_name().to_str().and_then(|name| name.parse::<u32>().ok()) else {
            continue;
        };
        let stat = fs::read_to_string(entry.path().join("stat")).unwrap_or_default();
        // The process name in parentheses can contain spaces.
        let after_name = stat.rsplit(')').next().unwrap_or_default();
        if let Some(parent) = after_name
            .split_whitespace()
            .nth(1)
            .and_then(|parent| parent.parse::<u32>().ok())
        {
            parents.push((pid, parent));
        }
    }
    let mut family = vec![ancestor];
    let mut next = 0;
    while let Some(&parent) = family.get(next) {
        family.extend(parents.iter().filter(|(_, its)| *its == parent).map(|(pid, _)| *pid));
        next += 1;
    }
    family
}

fn signal(pid: u32, what: Signal) {
    if let Some(pid) = i32::try_from(pid).ok().and_then(Pid::from_raw) {
        // The process may have ended.
        let _gone = kill_process(pid, what);
    }
}
