//! A Mosquitto broker, and the build of our plugin.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};
use sha2::{Digest as _, Sha256};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::{Launch, ServerProcess, find};
use crate::manual::in_repository;
use crate::ports::PortBlock;
use crate::program::named_by;

const PLUGIN_FILE: &str = "portcullis.so";

/// A running broker.
#[derive(Debug)]
pub struct Mosquitto {
    process: ServerProcess,
    address: SocketAddr,
    folder: TempDir,
    _ports: PortBlock,
}

impl Mosquitto {
    /// The installed broker, or the one that `PORTCULLIS_TEST_MOSQUITTO` names.
    pub fn program() -> Result<PathBuf> {
        let named = std::env::var_os("PORTCULLIS_TEST_MOSQUITTO");
        named.map_or_else(|| find("mosquitto", "mosquitto"), |path| Ok(path.into()))
    }

    /// Whether the broker is older than 2.1, which can delay logins and send reason codes.
    pub fn is_2_0() -> Result<bool> {
        let help = Command::new(Self::program()?).arg("-h").output()?.stdout;
        Ok(String::from_utf8_lossy(&help).contains("version 2.0."))
    }

    /// Puts the plugin into a folder, and returns its path. `PORTCULLIS_TEST_PLUGIN` can name another build than that of this source.
    pub fn build_plugin(folder: &Path) -> Result<PathBuf> {
        let built = match named_by("PORTCULLIS_TEST_PLUGIN") {
            Some(path) => path.into(),
            None => shared_build()?,
        };
        let plugin = folder.join(PLUGIN_FILE);
        // A broker can have loaded the earlier file, so its bytes must not be overwritten.
        let copy = tempfile::NamedTempFile::new_in(folder)?;
        fs::copy(built, &copy)?;
        copy.persist(&plugin)?;
        Ok(plugin)
    }

    /// Starts a broker with these lines after its listener. It logs only problems.
    pub async fn start(lines: &str) -> Result<Self> {
        let mut ports = PortBlock::reserve()?;
        let (address, folder) = (ports.take()?, tempfile::tempdir()?);
        let start = format!(
            "user root\nlog_type error\nlog_type warning\nlistener {} 127.0.0.1",
            address.port()
        );
        fs::write(folder.path().join("mosquitto.conf"), format!("{start}\n{lines}\n"))?;
        let launch = Launch {
            name: "Mosquitto",
            program: Self::program()?,
            arguments: vec!["-c".into(), "mosquitto.conf".into()],
            folder: folder.path().into(),
            user: "root",
        };
        let listens = async || check_serving(address).await;
        Ok(Self {
            process: ServerProcess::start(launch, listens).await?,
            address,
            folder,
            _ports: ports,
        })
    }

    /// Starts a broker with the plugin. `options` are such as `url http://…`.
    pub async fn with_plugin(options: &[&str]) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let plugin = Self::build_plugin(folder.path())?;
        let options: String = options.iter().map(|option| format!("plugin_opt_{option}\n")).collect();
        Self::start(&format!("plugin {}\n{options}", plugin.display())).await
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    pub fn pid(&self) -> Result<i32> {
        self.process.pid()
    }

    pub fn log(&self) -> String {
        self.process.output()
    }

    /// Makes the broker read its configuration again.
    pub fn reload(&self) -> Result<()> {
        let pid = Pid::from_raw(self.pid()?).context("the broker has no process")?;
        Ok(kill_process(pid, Signal::HUP)?)
    }

    /// Stops the broker, lets `change` edit its configuration, and starts it again. With `persistence true` it keeps its sessions.
    pub async fn restart(&mut self, change: impl FnOnce(String) -> String) -> Result<()> {
        let status = self.process.stop().await?;
        ensure!(status.success(), "Mosquitto has ended with {status}:\n{}", self.log());
        let file = self.folder.path().join("mosquitto.conf");
        fs::write(&file, change(fs::read_to_string(&file)?))?;
        let address = self.address;
        let listens = async || check_serving(address).await;
        self.process.start_again(listens).await
    }

    /// Stops the broker, which unloads the plugin. Fails if the broker has crashed, now or earlier.
    pub async fn stop(mut self) -> Result<()> {
        let status = self.process.stop().await?;
        ensure!(status.success(), "Mosquitto has ended with {status}:\n{}", self.log());
        Ok(())
    }
}

/// Mosquitto opens its listeners one after the other. It closes a connection only when it has opened them all.
async fn check_serving(address: SocketAddr) -> Result<()> {
    let mut stream = TcpStream::connect(address).await?;
    stream.shutdown().await?;
    tokio::time::timeout(crate::TIMEOUT, stream.read_to_end(&mut Vec::new())).await??;
    Ok(())
}

/// Builds the plugin once for each state of its source, because a build takes longer than most tests.
fn shared_build() -> Result<PathBuf> {
    let source = in_repository("deploy/mosquitto");
    let folder = in_repository("target/tests-plugin").join(digest_of_files(&source)?);
    fs::create_dir_all(&folder)?;
    let lock = File::create(folder.join("lock"))?;
    lock.lock()?;
    let done = folder.join("done");
    if !done.exists() {
        let output = Command::new(find("make", "make")?)
            .args(["-B", "-f"])
            .arg(source.join("Makefile"))
            .arg("CFLAGS=-O2 -Wall -Wextra -Werror")
            .current_dir(&folder)
            .output()?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        File::create(done)?;
    }
    Ok(folder.join(PLUGIN_FILE))
}

fn digest_of_files(folder: &Path) -> Result<String> {
    let mut paths = Vec::new();
    for entry in fs::read_dir(folder)? {
        paths.push(entry?.path());
    }
    paths.sort();
    let mut digest = Sha256::new();
    for path in paths {
        digest.update(fs::read(path)?);
    }
    Ok(hex::encode(digest.finalize()))
}
