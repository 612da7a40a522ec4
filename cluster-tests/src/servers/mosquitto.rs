//! A Mosquitto broker, and the build of our plugin.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use tempfile::TempDir;
use tokio::net::TcpStream;

use super::{Launch, ServerProcess, find};
use crate::ports::PortBlock;

/// A running broker.
#[derive(Debug)]
pub struct Mosquitto {
    process: ServerProcess,
    address: SocketAddr,
    _folder: TempDir,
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

    /// Builds the plugin in a folder, and returns its path.
    pub fn build_plugin(folder: &Path) -> Result<PathBuf> {
        let source = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/mosquitto");
        let output = Command::new(find("make", "make")?)
            .args(["-B", "-f", &format!("{source}/Makefile"), &format!("VPATH={source}")])
            .arg("CFLAGS=-O2 -Wall -Wextra -Werror")
            .current_dir(folder)
            .output()?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        Ok(folder.join("portcullis.so"))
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
        let listens = async || Ok(TcpStream::connect(address).await.map(drop)?);
        Ok(Self {
            process: ServerProcess::start(launch, listens).await?,
            address,
            _folder: folder,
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
}
