//! The data folder and the backup that release 0.1.0 has written.

use std::fs;

use anyhow::{Result, ensure};
use cluster_tests::browser::WebClient;
use portcullis::journal::Journal;
use portcullis::raft;
use portcullis::store::Store;
use serde::Deserialize;
use serde_json::Value;

use crate::sample::{SampleNode, data, unpack};

const FORMAT: &str = "format-1";

/// What the release has read from its own data.
#[derive(Deserialize)]
pub(crate) struct Expected {
    revision: u64,
    state_hash: String,
    account: (String, String),
    reads: Vec<RecordedCommand>,
}

#[derive(Deserialize)]
struct RecordedCommand {
    arguments: Vec<String>,
    input: String,
    output: Value,
    /// A backup has no audit files.
    needs_folder: bool,
}

impl Expected {
    pub(crate) fn load() -> Result<Self> {
        Ok(serde_json::from_slice(&fs::read(data(FORMAT).join("expected.json"))?)?)
    }

    /// Repeats the recorded reads and logins, signs in, and writes.
    pub(crate) async fn check(&self, node: &SampleNode, has_audit_files: bool) -> Result<()> {
        for read in self.reads.iter().filter(|read| has_audit_files || !read.needs_folder) {
            let arguments: Vec<_> = read.arguments.iter().map(String::as_str).collect();
            let output = Value::from(node.json(&arguments, &read.input).await?);
            ensure!(
                contains(&output, &read.output),
                "{arguments:?} printed\n{output:#}\ninstead of\n{:#}",
                read.output
            );
        }
        let dashboard = WebClient::new(format!("http://{}", node.cluster.node(1)?.http))?;
        dashboard.sign_in(&self.account.0, &self.account.1).await?;
        node.succeed(&["user", "create", "later", "--password-stdin"], "later")
            .await?;
        ensure!(node.is_allowed("later", "later").await?);
        Ok(())
    }
}

/// Later releases can add fields, and lists such as the history grow. The expected items must keep their order.
fn contains(found: &Value, expected: &Value) -> bool {
    match (found, expected) {
        (Value::Object(found), Value::Object(expected)) => expected
            .iter()
            .all(|(name, value)| found.get(name).is_some_and(|found| contains(found, value))),
        (Value::Array(found), Value::Array(expected)) => {
            let mut found = found.iter();
            expected.iter().all(|item| found.any(|found| contains(found, item)))
        }
        _ => found == expected,
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_data_folder_of_format_1_starts_with_all_its_records() -> Result<()> {
    let mut node = SampleNode::with_folder(FORMAT).await?;
    node.start().await?;
    Expected::load()?.check(&node, true).await?;
    node.succeed(&["audit", "verify"], "").await?;
    ensure!(
        !node.cluster.node(1)?.log().contains("rebuil"),
        "the state was not used"
    );
    node.cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_data_folder_of_format_1_is_restored_with_all_its_records() -> Result<()> {
    let mut node = SampleNode::with_folder(FORMAT).await?;
    node.restore(&node.folder(), &[]).await?;
    node.start().await?;
    Expected::load()?.check(&node, false).await?;
    node.cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_of_format_1_is_restored_with_all_its_records() -> Result<()> {
    let mut node = SampleNode::new(FORMAT).await?;
    let root_key = format!("file:{}", data(FORMAT).join("root-key").display());
    node.restore(&data(FORMAT).join("backup.snap"), &["--root-key", &root_key])
        .await?;
    node.start().await?;
    Expected::load()?.check(&node, false).await?;
    node.cluster.passed()
}

/// Nodes of two releases compare this hash, so apply must write the same bytes.
#[test]
fn the_snapshot_and_the_log_of_format_1_give_the_state_that_the_release_had() -> Result<()> {
    let (expected, folder) = (Expected::load()?, tempfile::tempdir()?);
    let path = |name| folder.path().join(name);
    unpack(FORMAT, folder.path())?;
    let journal = Journal::open(&path("journal"), 1, &Default::default())?;
    let snapshot = raft::Handle::newest_snapshot(&path("snapshots"));
    let (store, _) = Store::open(&path("rebuilt"), 1, snapshot.as_deref(), &Default::default())?;
    assert!((1..expected.revision).contains(&store.applied().index));
    raft::restore::apply_log(&journal, &store)?;
    let applied = store.applied();
    assert_eq!(
        (applied.index, format!("{:016x}", applied.state_hash)),
        (expected.revision, expected.state_hash)
    );
    Ok(())
}
