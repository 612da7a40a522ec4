//! The test data of a release, and a node that uses it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Output;

use anyhow::{Result, ensure};
use cluster_tests::clock::ShiftedClock;
use cluster_tests::command_line::output_of;
use cluster_tests::{Cluster, Options, node_binary, wait_for};
use serde_json::Value;

/// The folders with the surface, the metrics and the routes of each release.
pub(crate) const RELEASES: [&str; 5] = ["0.1.0", "0.2.0", "0.3.0", "0.4.0", "0.5.0"];

/// The date of a node with a sample, so that no test changes with time. Saved logins and the copy of a site last 30 days, and
/// the node of format 3 would guess who a client is for one week after its sample was written. Format 5 is of 2027-01-04.
const DATE: &str = "2027-01-07T12:00:00Z";

pub(crate) fn data(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("cluster-tests/data/releases")
        .join(name)
}

/// Unpacks the data folder of a format, such as `format-1`, to `to`.
pub(crate) fn unpack(format: &str, to: &Path) -> Result<()> {
    fs::create_dir_all(to)?;
    let mut tar = std::process::Command::new("tar");
    tar.args(["--no-same-owner", "-xzf"]);
    let status = tar.arg(data(format).join("data.tar.gz")).arg("-C").arg(to).status()?;
    ensure!(status.success(), "tar failed");
    Ok(())
}

/// Fails if `today` lacks a line of a committed list. Saves `today`, from which the list of a new release is made.
pub(crate) fn has_all_lines(list: &str, today: &[String]) -> Result<()> {
    let saved = Path::new(env!("CARGO_TARGET_TMPDIR")).join(list);
    fs::create_dir_all(saved.parent().unwrap())?;
    fs::write(&saved, today.join("\n") + "\n")?;
    let released = fs::read_to_string(data(list))?;
    ensure!(!released.is_empty(), "`{list}` is empty");
    let today: BTreeSet<_> = today.iter().map(String::as_str).collect();
    let lost: Vec<_> = released.lines().filter(|line| !today.contains(line)).collect();
    ensure!(
        lost.is_empty(),
        "these lines of `{list}` were removed or changed (today's are in `{}`):\n{}",
        saved.display(),
        lost.join("\n")
    );
    Ok(())
}

/// One node with the admin key of a sample.
pub(crate) struct SampleNode {
    pub cluster: Cluster,
    pub admin_key: String,
    pub clock: ShiftedClock,
}

impl SampleNode {
    /// A stopped node without a data folder.
    pub(crate) async fn new(format: &str) -> Result<Self> {
        let mut cluster = Options::new(node_binary!(), 1).prepare().await?;
        Ok(Self {
            clock: ShiftedClock::set(cluster.node_mut(1)?, DATE.parse()?)?,
            cluster,
            admin_key: fs::read_to_string(data(format).join("admin-key"))?.trim().to_owned(),
        })
    }

    /// A stopped node with the data folder of the sample.
    pub(crate) async fn with_folder(format: &str) -> Result<Self> {
        let node = Self::new(format).await?;
        unpack(format, &node.folder())?;
        Ok(node)
    }

    /// A stopped node that has restored the backup of the sample.
    pub(crate) async fn from_backup(format: &str) -> Result<Self> {
        let node = Self::new(format).await?;
        let root_key = format!("file:{}", data(format).join("root-key").display());
        node.restore(&data(format).join("backup.snap"), &["--root-key", &root_key])
            .await?;
        // No backup has the files that settings name.
        let authority = data(format).join("ca.pem");
        if authority.exists() {
            let secrets = node.folder().join("secrets");
            fs::create_dir_all(&secrets)?;
            fs::copy(authority, secrets.join("ca.pem"))?;
        }
        Ok(node)
    }

    pub(crate) fn folder(&self) -> PathBuf {
        self.cluster.node(1).unwrap().data_dir()
    }

    /// Returns when the node answers logins and accepts writes.
    pub(crate) async fn start(&mut self) -> Result<()> {
        self.cluster.start_all()?;
        wait_for("the node to be ready", async || {
            self.succeed(&["status", "--wait", "5s"], "").await.map(Some)
        })
        .await?;
        Ok(())
    }

    /// Runs the command line with the address of the node and the admin key.
    pub(crate) async fn run(&self, arguments: &[&str], input: &str) -> Result<Output> {
        let mut command = cluster_tests::isolated_command(node_binary!());
        command
            .args(arguments)
            .env("PORTCULLIS_ENDPOINT", format!("http://{}", self.cluster.node(1)?.api))
            .env("PORTCULLIS_API_KEY", &self.admin_key);
        output_of(&mut command, input).await
    }

    pub(crate) async fn succeed(&self, arguments: &[&str], input: &str) -> Result<String> {
        let output = self.run(arguments, input).await?;
        let errors = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{arguments:?}: {errors}");
        Ok(String::from_utf8(output.stdout)?)
    }

    /// The JSON documents that a command prints, whatever its exit code.
    pub(crate) async fn json(&self, arguments: &[&str], input: &str) -> Result<Vec<Value>> {
        let output = self.run(&[&["--output", "json"], arguments].concat(), input).await?;
        ensure!(!output.stdout.is_empty(), "{arguments:?}: {output:?}");
        let documents = serde_json::Deserializer::from_slice(&output.stdout).into_iter();
        Ok(documents.collect::<Result<_, _>>()?)
    }

    pub(crate) async fn is_allowed(&self, name: &str, password: &str) -> Result<bool> {
        let login = ["login", "--username", name, "--password-stdin"];
        Ok(self.json(&login, password).await?[0]["decision"] == "ALLOW")
    }

    /// Runs `portcullis restore` with the configuration of the node. Returns its output.
    pub(crate) async fn restore(&self, source: &Path, more: &[&str]) -> Result<String> {
        let (source, config) = (source.to_str().unwrap(), self.cluster.node(1)?.config_file());
        let arguments = ["restore", source, "--yes", "--config", config.to_str().unwrap()];
        self.succeed(&[&arguments, more].concat(), "").await
    }

    /// Starts the node, which must end with an error that contains all these texts.
    pub(crate) async fn is_refused(&mut self, texts: &[&str]) -> Result<()> {
        let node = self.cluster.node_mut(1)?;
        let earlier = node.log().len();
        node.start()?;
        ensure!(node.exited(cluster_tests::TIMEOUT).await?.code() == Some(1));
        let log = node.log().split_off(earlier);
        ensure!(
            texts.iter().all(|text| log.contains(text)),
            "{texts:?} are not in: {log}"
        );
        Ok(())
    }

    /// The same, and no file of the data folder may change.
    pub(crate) async fn is_refused_unchanged(&mut self, texts: &[&str]) -> Result<()> {
        let before = files_in(&self.folder())?;
        self.is_refused(texts).await?;
        ensure!(files_in(&self.folder())? == before, "the data folder has changed");
        Ok(())
    }
}

/// All files and folders below a folder, with the content of the files.
pub(crate) fn files_in(folder: &Path) -> Result<BTreeMap<PathBuf, Vec<u8>>> {
    let mut files = BTreeMap::new();
    for item in fs::read_dir(folder)? {
        let path = item?.path();
        if path.is_dir() {
            files.extend(files_in(&path)?);
        }
        // The reserved disk space is large and empty.
        let has_content = path.is_file() && !path.ends_with("reserve");
        let content = if has_content { fs::read(&path)? } else { Vec::new() };
        files.insert(path, content);
    }
    Ok(files)
}
