//! An idle node still rewrites its saved passwords and records audit checkpoints every hour.

use std::time::Duration;

use anyhow::Result;
use cluster_tests::calls::{create_user, is_allowed, set_algorithm};
use cluster_tests::{Options, let_pass, node_binary, wait_at_most, wait_for};
use jiff::SignedDuration;
use serde_json::json;

use super::fixture::{AgeingCluster, DAY, PASSWORD};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_saved_password_leaves_the_disk_when_it_has_expired() -> Result<()> {
    let options = Options::new(node_binary!(), 1).set("hash", "cache_saved", true);
    let mut test = AgeingCluster::start(options).await?;
    let client = test.cluster.client(1).await?;
    set_algorithm(&client, json!({"name": "bcrypt", "salt_rounds": 4})).await?;
    create_user(&client, "ada", PASSWORD).await?;
    assert!(is_allowed(&client, "ada", PASSWORD).await?);
    let file = test.cluster.node(1)?.data_dir().join("passwords-1");
    wait_for("the saved password", async || {
        Ok((file.metadata()?.len() > 0).then_some(()))
    })
    .await?;
    test.advance(DAY * 2).await?;
    wait_for(
        "an empty file",
        async || Ok((file.metadata()?.len() == 0).then_some(())),
    )
    .await?;
    test.cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_record_the_audit_logs_of_each_other_every_hour() -> Result<()> {
    let mut test = AgeingCluster::start(Options::new(node_binary!(), 3)).await?;
    let shell = test.shell(1)?;
    // A step in time lets the other nodes look silent for a moment, which can cause a checkpoint or prevent the next one. So only
    // a series counts.
    let mut hours_in_a_row = 0;
    let mut pause = Duration::from_millis(2000);
    wait_at_most("a series of checkpoints", Duration::from_secs(90), async || {
        let since = test.now() + SignedDuration::from_mins(30);
        test.advance(SignedDuration::from_mins(61)).await?;
        // The pauses differ, so that the steps do not keep the rhythm of the reports.
        pause += Duration::from_millis(300);
        let_pass(pause).await;
        let events = shell
            .json(&format!("audit list --all --limit 1000 --since {since}"))
            .await?;
        let has_each_pair = events.to_string().matches("\"Checkpoint\"").count() >= 6;
        hours_in_a_row = if has_each_pair { hours_in_a_row + 1 } else { 0 };
        Ok((hours_in_a_row == 3).then_some(()))
    })
    .await?;
    shell.text("audit verify").await?;
    test.cluster.passed()
}
