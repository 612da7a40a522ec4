//! Backups, restores, and the recovery from a lost majority or lost admin keys.

use std::fs;
use std::time::Duration;

use anyhow::Result;
use cluster_tests::calls::{self, all_log_in, create_user, is_allowed};
use cluster_tests::command_line::{local, restore, run, succeed};
use cluster_tests::load::Load;
use cluster_tests::{Cluster, Options, node_binary, wait_for};

/// Written by version 0.1.0, with the user `ada` and the password `lovelace`. Never replace it: later versions must read it.
const FIRST_FORMAT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cluster/backup-format-2.snap");
const ITS_ROOT_KEY: &str = "the root key of a test, not a secret";

fn refused(result: Result<String>, why: &str) {
    assert!(
        result.as_ref().is_err_and(|error| error.to_string().contains(why)),
        "{result:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_under_load_is_restored_beside_the_old_cluster_with_its_own_root_key() -> Result<()> {
    let (old, folder) = (Cluster::start(node_binary!(), 3).await?, tempfile::tempdir()?);
    let (load, file) = (
        Load::start(&old, 2, Duration::from_millis(10))?,
        folder.path().join("backup").display().to_string(),
    );
    calls::transfer_leadership(&old.client(1).await?, 2).await?;
    create_user(&old.client(2).await?, "before", "pw").await?;
    succeed(&old, &["cluster", "backup", &file]).await?;
    create_user(&old.client(2).await?, "after", "pw").await?;
    load.finish().await?;
    let key = succeed(&old, &["cluster", "export-root-key"]).await?;
    for _ in 0..2 {
        wait_for("a rotation", async || {
            succeed(&old, &["cluster", "rotate-root-key"]).await.map(Some)
        })
        .await?;
    }

    let mut new = Options::new(node_binary!(), 3).prepare().await?;
    refused(restore(&old, 1, &file, &key).await, "must be stopped");
    refused(
        restore(&new, 2, &file, &succeed(&old, &["cluster", "export-root-key"]).await?).await,
        "the root key",
    );
    let check = ["restore", "--check", &file, "--root-key", "env:KEY"];
    refused(local(&new, 2, &check, ITS_ROOT_KEY).await, "the root key");
    local(&new, 2, &check, &key).await?;
    restore(&new, 2, &file, &key).await?;
    refused(restore(&new, 2, &file, &key).await, "already has the data");
    new.start_all()?;
    for id in new.ids() {
        wait_for("the node to be ready", async || {
            local(&new, id, &["health"], "").await.map(Some)
        })
        .await?;
        let client = new.client_with_key(id, Some(old.api_key().into())).await?;
        assert!(is_allowed(&client, "before", "pw").await? && !is_allowed(&client, "after", "pw").await?);
        assert_ne!(
            calls::list_nodes(&client).await?.cluster_id,
            calls::list_nodes(&old.client(1).await?).await?.cluster_id
        );
    }
    old.passed().and(new.passed())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_survivor_keeps_every_acknowledged_write_and_refuses_the_old_members() -> Result<()> {
    let mut cluster = Cluster::start(node_binary!(), 3).await?;
    let client = cluster.client(2).await?;
    calls::transfer_leadership(&client, 2).await?;
    // From now on, each write needs node 1.
    cluster.node_mut(3)?.kill().await?;
    let load = Load::start(&cluster, 4, Duration::from_millis(5))?;
    wait_for("some writes", async || {
        Ok((calls::status(&client).await?.users > 50).then_some(()))
    })
    .await?;
    for id in [1, 2] {
        cluster.node_mut(id)?.kill().await?;
    }
    let acknowledged = load.finish().await?;

    let folder = cluster.node(1)?.data_dir().display().to_string();
    refused(local(&cluster, 1, &["restore", &folder], "").await, "Use --yes");
    local(&cluster, 1, &["restore", &folder, "--yes"], "").await?;
    cluster.start_all()?;
    cluster.ready().await?;
    let (new, old) = (cluster.client(1).await?, cluster.client(2).await?);
    all_log_in(&new, &acknowledged).await?;
    // The same name in both clusters: neither sees the writes of the other.
    for (client, password) in [(&old, "old"), (&new, "new")] {
        create_user(client, "ada", password).await?;
    }
    assert!(is_allowed(&new, "ada", "new").await? && calls::list_nodes(&new).await?.nodes.len() == 1);
    assert!(
        succeed(&cluster, &["audit", "changes"])
            .await?
            .contains("restored cluster")
    );
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_of_the_first_release_is_restored_and_gets_a_new_admin_key() -> Result<()> {
    let mut cluster = Options::new(node_binary!(), 1).prepare().await?;
    restore(&cluster, 1, FIRST_FORMAT, ITS_ROOT_KEY).await?;
    // As after a crash while the files were moved into place.
    let data = cluster.node(1)?.data_dir();
    fs::create_dir_all(data.join("restored/new"))?;
    fs::rename(data.join("root.key"), data.join("restored/new/root.key"))?;
    fs::create_dir(data.join("restoring-interrupted"))?;
    refused(local(&cluster, 1, &["health", "--live"], "").await, "no node answers");
    cluster.start_all()?;
    let key = wait_for("a new key", async || {
        local(&cluster, 1, &["operator", "recover"], "").await.map(Some)
    })
    .await?;
    let client = cluster.client_with_key(1, Some(key.clone())).await?;
    let decide = async || is_allowed(&client, "ada", "lovelace").await.map(Some);
    assert!(wait_for("a decision", decide).await?);
    assert!(!data.join("restoring-interrupted").exists());
    let endpoints = format!("http://127.0.0.1:1,http://{}", cluster.node(1)?.api);
    let events = run(
        &cluster,
        &["audit", "list", "--output", "json"],
        &[("PORTCULLIS_API_KEY", &key), ("PORTCULLIS_ENDPOINT", &endpoints)],
        "",
    )
    .await?;
    assert!(
        String::from_utf8_lossy(&events.stdout).contains("Operators/Recover"),
        "{events:?}"
    );
    cluster.passed()
}

#[test]
fn a_backup_with_any_damaged_byte_is_refused() -> Result<()> {
    let (intact, file) = (fs::read(FIRST_FORMAT)?, tempfile::NamedTempFile::new()?);
    for at in 0..=intact.len() {
        let mut bytes = intact.clone();
        bytes.get_mut(at).into_iter().for_each(|byte| *byte ^= 1);
        fs::write(&file, &bytes)?;
        assert_eq!(
            portcullis::node::restore::check_backup(file.path()).is_ok(),
            bytes == intact,
            "byte {at}"
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_is_refused_if_the_node_would_not_work_afterwards() -> Result<()> {
    let cluster = Options::new(node_binary!(), 1).prepare().await?;
    let config = cluster.node(1)?.config_file().display().to_string();
    for (setting, why) in [
        (
            ("PORTCULLIS__SECRETS__ROOT_KEY", "env:OTHER"),
            "`secrets.previous_root_key`",
        ),
        (
            ("PORTCULLIS__PEER__ADVERTISE", "elsewhere:7601"),
            "add `elsewhere:7601`",
        ),
    ] {
        let variables = [
            setting,
            ("KEY", ITS_ROOT_KEY),
            ("OTHER", "another key, which is not a secret either"),
        ];
        let output = run(
            &cluster,
            &["restore", FIRST_FORMAT, "--root-key", "env:KEY", "--config", &config],
            &variables,
            "",
        )
        .await?;
        assert!(String::from_utf8_lossy(&output.stderr).contains(why), "{output:?}");
    }
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_says_how_the_other_nodes_return() -> Result<()> {
    let cluster = Options::new(node_binary!(), 3).prepare().await?;
    let printed = restore(&cluster, 1, FIRST_FORMAT, ITS_ROOT_KEY).await?;
    assert!(
        printed.contains("other initial nodes with empty data folders"),
        "{printed}"
    );

    // The other nodes of this configuration have joined with tokens.
    let folder = tempfile::tempdir()?;
    let config = folder.path().join("node.toml").display().to_string();
    fs::write(&config, format!("[node]\ndata_dir = {:?}", folder.path().join("data")))?;
    let arguments = ["restore", FIRST_FORMAT, "--root-key", "env:KEY", "--config", &config];
    let output = run(&cluster, &arguments, &[("KEY", ITS_ROOT_KEY)], "").await?;
    let printed = String::from_utf8(output.stdout)?;
    assert!(printed.contains("portcullis cluster join-token"), "{printed}");
    assert!(!printed.contains("initial nodes"), "{printed}");
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_mistake_in_the_root_key_option_is_named_as_such() -> Result<()> {
    let cluster = Options::new(node_binary!(), 1).prepare().await?;
    for command in [&["restore", FIRST_FORMAT][..], &["restore", FIRST_FORMAT, "--check"]] {
        for (source, why) in [
            ("root.key", "`--root-key` must be"),
            ("file:no-such.key", "cannot read `--root-key`: No such file"),
            ("env:KEY", "`--root-key` names another key"),
        ] {
            let arguments = [command, &["--root-key", source]].concat();
            refused(
                local(&cluster, 1, &arguments, "another key, which is not a secret either").await,
                why,
            );
        }
    }
    cluster.passed()
}
