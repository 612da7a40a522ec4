//! The data folders and backups of the formats from 1 on, each written by a build of its own.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Result, ensure};
use cluster_tests::browser::WebClient;
use cluster_tests::wait_for;
use portcullis_cluster::raft;
use portcullis_store::Store;
use portcullis_store::journal::Journal;
use serde::Deserialize;
use serde_json::Value;

use crate::encodings::records_in;
use crate::sample::{SampleNode, data, unpack};
use crate::second_factor::SecondFactor;
use crate::site::{FORMAT_4, FORMAT_5, FORMER_SITE};

const FORMATS: [&str; 5] = ["format-1", "format-2", "format-3", "format-4", "format-5"];

/// What the release has read from its own data.
#[derive(Deserialize)]
pub(crate) struct Expected {
    revision: u64,
    state_hash: String,
    account: (String, String),
    #[serde(default)]
    second_factors: Vec<SecondFactor>,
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
    pub(crate) fn load(format: &str) -> Result<Self> {
        Ok(serde_json::from_slice(&fs::read(data(format).join("expected.json"))?)?)
    }

    /// Repeats the recorded reads and logins, and signs in.
    pub(crate) async fn check_reads(&self, node: &SampleNode, has_audit_files: bool) -> Result<()> {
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
        for account in &self.second_factors {
            account.check(node).await?;
        }
        Ok(())
    }

    /// Checks the reads, and writes.
    pub(crate) async fn check(&self, node: &SampleNode, has_audit_files: bool) -> Result<()> {
        self.check_reads(node, has_audit_files).await?;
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
async fn a_data_folder_of_each_format_starts_with_all_its_records() -> Result<()> {
    for format in FORMATS {
        let mut node = SampleNode::with_folder(format).await?;
        node.start().await?;
        Expected::load(format)?.check(&node, true).await?;
        node.succeed(&["audit", "verify"], "").await?;
        ensure!(
            !node.cluster.node(1)?.log().contains("rebuil"),
            "the state was not used"
        );
        node.cluster.passed()?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_data_folder_of_each_format_is_restored_with_all_its_records() -> Result<()> {
    for format in FORMATS {
        let mut node = SampleNode::with_folder(format).await?;
        node.restore(&node.folder(), &[]).await?;
        node.start().await?;
        Expected::load(format)?.check(&node, false).await?;
        node.cluster.passed()?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_of_each_format_is_restored_with_all_its_records() -> Result<()> {
    for format in FORMATS {
        let mut node = SampleNode::from_backup(format).await?;
        node.start().await?;
        Expected::load(format)?.check(&node, false).await?;
        node.cluster.passed()?;
    }
    Ok(())
}

/// Nodes of two releases compare this hash, so apply must write the same bytes.
#[test]
fn the_snapshot_and_the_log_of_each_format_give_the_state_that_the_release_had() -> Result<()> {
    for format in FORMATS.into_iter().chain([FORMAT_4.site, FORMAT_5.site, FORMER_SITE]) {
        let (expected, folder) = (Expected::load(format)?, tempfile::tempdir()?);
        let path = |name| folder.path().join(name);
        unpack(format, folder.path())?;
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
    }
    Ok(())
}

/// A sample that lacks a table would prove nothing about it.
#[test]
fn the_backups_have_records_in_every_table() -> Result<()> {
    /// A setup token cannot exist beside an account.
    const SETUP_TOKEN: u8 = 12;
    /// Only an upgrade from format 2 writes this record.
    const UPGRADED_TO_TICKETS: u8 = 26;
    /// This table is empty while the copy of a site is complete.
    const STAGED: u8 = 38;
    assert_eq!(empty_tables(&["format-3"], 30)?, [SETUP_TOKEN]);
    assert_eq!(
        empty_tables(&[FORMAT_4.centre, FORMAT_4.site], 38)?,
        [SETUP_TOKEN, UPGRADED_TO_TICKETS, STAGED]
    );
    assert_eq!(
        empty_tables(&[FORMAT_5.centre, FORMAT_5.site, FORMER_SITE], 41)?,
        [SETUP_TOKEN, UPGRADED_TO_TICKETS, STAGED]
    );
    Ok(())
}

fn empty_tables(samples: &[&str], last_table: u8) -> Result<Vec<u8>> {
    let mut empty: BTreeSet<u8> = (1..=last_table).collect();
    for sample in samples {
        for (key, _) in records_in(&fs::read(data(sample).join("backup.snap"))?)? {
            empty.remove(&hex::decode(key)?[0]);
        }
    }
    Ok(empty.into_iter().collect())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_of_format_1_outlast_finalising_and_being_written_in_the_newest_format() -> Result<()> {
    let (mut node, expected) = (SampleNode::with_folder("format-1").await?, Expected::load("format-1")?);
    let marker = node.folder().join("FORMAT");
    node.start().await?;
    node.succeed(&["cluster", "snapshot"], "").await?;
    assert_eq!(fs::read_to_string(&marker)?, "1\n");
    node.succeed(&["cluster", "finalise"], "").await?;
    wait_for("the new marker", async || {
        Ok((fs::read_to_string(&marker)? == "5\n").then_some(()))
    })
    .await?;

    // A new data key rewrites every record that has a secret.
    node.succeed(&["cluster", "rotate-root-key", "--yes"], "").await?;
    let is_rewritten = || {
        anyhow::Ok(
            node.cluster
                .node(1)?
                .log()
                .contains("all records use the newest data key"),
        )
    };
    wait_for("the new records", async || Ok(is_rewritten()?.then_some(()))).await?;
    node.cluster.node_mut(1)?.kill().await?;
    node.start().await?;
    expected.check(&node, false).await?;
    node.cluster.passed()
}
