//! A node with users and rules, and the programs that connect to it.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Output;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::calls::{create_authenticator, create_built_in, create_operator, create_user, set_rules};
use cluster_tests::ports::PortBlock;
use cluster_tests::servers::{Launch, ServerProcess};
use cluster_tests::token_fixtures::hs256_authenticator;
use cluster_tests::{Cluster, Options, TIMEOUT, node_binary};
use portcullis::wire::pb::v1::Role;
use serde_json::json;
use tempfile::TempDir;
use tokio::net::TcpStream;
use tokio::process::Command;

use super::manual::documented;
use crate::command_line::cli::succeed;

pub(super) const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// User name and password.
pub(super) type Login<'a> = (&'a str, &'a str);
/// May use `devices/ada/#`. The password needs escaping in JSON and in forms.
pub(super) const ADA: Login<'_> = ("ada", "löve:la+ce &=%41");
pub(super) const SUPERUSER: Login<'_> = ("root", "pw");
/// Allowed, wrong password, unknown user, backend down.
pub(super) const LOGINS: [Login<'_>; 4] = [ADA, ("ada", "wrong"), ("unknown", "pw"), ("remote", "pw")];

pub(super) struct AdapterTest {
    pub(super) cluster: Cluster,
    pub(super) key: String,
    /// The adapters' port of the first node.
    pub(super) node: SocketAddr,
    pub(super) ports: PortBlock,
    pub(super) folder: TempDir,
}

impl AdapterTest {
    pub(super) async fn start() -> Result<Self> {
        Self::start_with(Options::new(node_binary!(), 1)).await
    }

    pub(super) async fn start_with(options: Options) -> Result<Self> {
        let (cluster, _) = options.start_without_authenticators().await?;
        let (client, mut ports) = (cluster.client(1).await?, PortBlock::reserve()?);
        create_authenticator(&client, hs256_authenticator()).await?;
        create_built_in(&client, json!({})).await?;
        let unreachable = json!({
            "mechanism": "password_based", "backend": "http", "precondition": "username == 'remote'",
            "settings": {"method": "post", "url": format!("http://{}", ports.take()?)},
        });
        create_authenticator(&client, unreachable).await?;
        create_user(&client, ADA.0, ADA.1).await?;
        succeed(&cluster, &["user", "create", "root", "--superuser", "--password-stdin"]).await?;
        set_rules(
            &client,
            "",
            &["allow all devices/${username}/#", "allow all $queue/${username}"],
        )
        .await?;
        let key = create_operator(&client, "broker", Role::Client).await?.api_key;
        cluster.agree().await?;
        Ok(Self {
            key,
            node: cluster.node(1)?.adapters,
            cluster,
            ports,
            folder: tempfile::tempdir()?,
        })
    }

    /// Like [`documented`], with the key and the port of this test.
    pub(super) fn lines(&self, program: &str, number: usize) -> String {
        documented(program, number)
            .replace("7603", &self.node.port().to_string())
            .replace("pck_…", &self.key)
    }

    pub(super) fn url(&self, path: &str) -> String {
        format!("http://{}{path}", self.node)
    }

    pub(super) fn write(&self, name: &str, text: &str) -> Result<()> {
        Ok(fs::write(self.folder.path().join(name), text)?)
    }

    /// A program that runs in the folder of this test.
    pub(super) fn launch(&self, program: PathBuf, arguments: &[&str]) -> Launch {
        Launch {
            name: "the broker or proxy",
            program,
            arguments: arguments.iter().map(ToString::to_string).collect(),
            folder: self.folder.path().into(),
            user: "root",
        }
    }

    /// Starts a program, and waits until it listens.
    pub(super) async fn serve(
        &self,
        program: PathBuf,
        arguments: &[&str],
        address: SocketAddr,
    ) -> Result<ServerProcess> {
        let listens = async || Ok(TcpStream::connect(address).await.map(drop)?);
        ServerProcess::start(self.launch(program, arguments), listens).await
    }

    pub(super) async fn stop_nodes(&mut self) -> Result<()> {
        for id in self.cluster.running() {
            self.cluster.node_mut(id)?.kill().await?;
        }
        Ok(())
    }

    /// Makes a new cluster of the data of the first node, and leaves all nodes stopped.
    pub(super) async fn stop_and_restore(&mut self) -> Result<()> {
        self.cluster.agree().await?;
        self.stop_nodes().await?;
        for id in self.cluster.ids().into_iter().skip(1) {
            self.cluster.node(id)?.wipe()?;
        }
        crate::faults::recovery::restore(&self.cluster, &self.cluster).await
    }

    pub(super) fn passed(self) -> Result<()> {
        let log = self.cluster.node(1)?.log();
        ensure!(
            !log.contains(&self.key) && !log.contains(ADA.1),
            "the log contains a secret"
        );
        self.cluster.passed()
    }
}

/// The word after each occurrence of `key` in a configuration.
pub(super) fn values<'a>(lines: &'a str, key: &str) -> Vec<&'a str> {
    let words = lines
        .split(key)
        .skip(1)
        .filter_map(|rest| rest.split_whitespace().next());
    words.map(|word| word.trim_matches('"')).collect()
}

/// A program from a Python package.
pub(super) fn python_program(name: &str) -> Result<PathBuf> {
    cluster_tests::needs::require_listed("python3-venv")?;
    let path = Path::new(ROOT).join("target/tests-python/bin").join(name);
    ensure!(
        path.exists(),
        "`{name}` is missing: `cluster-tests/install --all` installs it"
    );
    Ok(path)
}

pub(super) async fn run(command: &mut Command) -> Result<Output> {
    let output = tokio::time::timeout(TIMEOUT, command.kill_on_drop(true).output()).await;
    Ok(output.with_context(|| format!("{command:?} timed out"))??)
}

/// The output of a command that must succeed.
pub(super) async fn output_of(command: &mut Command) -> Result<String> {
    let output = run(command).await?;
    ensure!(
        output.status.success(),
        "{command:?}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}
