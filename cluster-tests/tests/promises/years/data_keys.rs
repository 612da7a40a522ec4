//! An equal password hash is equal under every data key.

use anyhow::{Result, ensure};
use cluster_tests::calls::{get_user, is_allowed, set_algorithm};
use cluster_tests::{Options, node_binary, wait_for};
use serde_json::json;

use super::fixture::{AgeingCluster, PASSWORD, meters};

/// The re-encryption of these users takes six batches.
const USERS: u64 = 1500;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unchanged_file_changes_no_user_during_and_after_a_rotation() -> Result<()> {
    let test = AgeingCluster::start(Options::new(node_binary!(), 1)).await?;
    let shell = test.shell(1)?;
    let client = test.cluster.client(1).await?;
    let file = meters(USERS);
    assert_eq!(test.import(1, &file).await?.created, USERS);
    set_algorithm(&client, json!({"name": "bcrypt", "salt_rounds": 4})).await?;
    let mut upgraded = Vec::new();
    for rotation in 1..=2 {
        let name = format!("meter-{rotation}");
        let user = wait_for("a stronger hash", async || {
            ensure!(is_allowed(&client, &name, PASSWORD).await?);
            let user = get_user(&client, &name).await?;
            Ok((user.hash == "bcrypt").then_some(user))
        });
        upgraded.push(user.await?);
        shell.text("cluster rotate-root-key").await?;
        wait_for("an import after the re-encryption", async || {
            let log = test.cluster.node(1)?.log();
            let has_ended = log.matches("all records use the newest data key").count() == rotation;
            assert_eq!(test.import(1, &file).await?.unchanged, USERS);
            Ok(has_ended.then_some(()))
        })
        .await?;
    }
    for user in upgraded {
        assert_eq!(get_user(&client, &user.user_id).await?.revision, user.revision);
    }

    let other_hash = format!("user_id,password_hash,salt\nmeter-1,{},salt\n", "0".repeat(64));
    assert_eq!(test.import(1, &other_hash).await?.replaced, 1);
    assert!(!is_allowed(&client, "meter-1", PASSWORD).await?);
    test.cluster.passed()
}
