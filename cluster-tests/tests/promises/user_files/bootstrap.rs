//! Bootstrap files of built-in databases.

use std::fmt::Write as _;

use anyhow::Result;
use cluster_tests::calls::{self, create_authenticator, create_user, delete_user, is_allowed, update_authenticator};
use cluster_tests::{Cluster, Options, node_binary, wait_for};
use serde_json::json;

const USERS: u64 = 300;
const IMPORTED: &str = "bootstrap file imported";

fn put_file(cluster: &Cluster) -> Result<()> {
    let mut text = String::from("user_id,password,is_superuser\n");
    for number in 0..USERS {
        writeln!(text, "user-{number},secret,false")?;
    }
    text.push_str("invalid,,\n");
    for id in cluster.ids() {
        let folder = cluster.node(id)?.data_dir().join("bootstrap");
        std::fs::create_dir_all(&folder)?;
        std::fs::write(folder.join("users.csv"), &text)?;
    }
    Ok(())
}

async fn restart(cluster: &mut Cluster) -> Result<()> {
    for id in cluster.ids() {
        cluster.node_mut(id)?.kill().await?;
    }
    cluster.start_all()?;
    cluster.ready().await
}

fn count_in_logs(cluster: &Cluster, text: &str) -> Result<usize> {
    let logs = cluster
        .ids()
        .into_iter()
        .map(|id| Ok(cluster.node(id)?.log().matches(text).count()));
    logs.sum()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bootstrap_file_is_imported_once_by_the_whole_cluster() -> Result<()> {
    let (mut cluster, _) = Options::new(node_binary!(), 3).start_without_authenticators().await?;
    let client = cluster.client(1).await?;
    let authenticator = json!({
        "mechanism": "password_based",
        "backend": "built_in_database",
        "enabled": true,
        "settings": {
            "password_hash_algorithm": { "name": "sha256" },
            "bootstrap_file": "users.csv",
        },
    });
    create_authenticator(&client, authenticator).await?;
    create_user(&client, "user-7", "hers").await?;
    wait_for("the error about the missing file", async || {
        Ok((count_in_logs(&cluster, "No such file or directory")? > 0).then_some(()))
    })
    .await?;

    put_file(&cluster)?;
    restart(&mut cluster).await?;
    wait_for("the import of the bootstrap file", async || {
        Ok((count_in_logs(&cluster, IMPORTED)? > 0).then_some(()))
    })
    .await?;
    assert_eq!(cluster.agree().await?.users, USERS);
    assert_eq!(count_in_logs(&cluster, "bad row in bootstrap file")?, 1);
    for id in cluster.ids() {
        let client = cluster.client(id).await?;
        assert!(is_allowed(&client, "user-0", "secret").await?);
        assert!(is_allowed(&client, "user-7", "hers").await?);
        assert!(!is_allowed(&client, "user-7", "secret").await?);
    }

    delete_user(&cluster.client(2).await?, "user-0").await?;
    restart(&mut cluster).await?;
    // The nodes have checked again when the second file is imported.
    let second = "user_id,password\nafterwards,secret\n";
    for id in cluster.ids() {
        std::fs::write(cluster.node(id)?.data_dir().join("bootstrap/second.csv"), second)?;
    }
    let client = cluster.client(1).await?;
    update_authenticator(
        &client,
        json!({
            "chain": "global",
            "id": calls::BUILT_IN,
            "settings": {
                "password_hash_algorithm": { "name": "sha256" },
                "bootstrap_file": "second.csv",
            },
        }),
        &["settings"],
    )
    .await?;
    wait_for("the second file", async || {
        Ok(is_allowed(&client, "afterwards", "secret").await?.then_some(()))
    })
    .await?;
    assert_eq!(cluster.agree().await?.users, USERS);
    assert!(!is_allowed(&client, "user-0", "secret").await?);
    cluster.passed()
}
