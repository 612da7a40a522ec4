//! Disks that are slow, that fail outside the journal, or that lose the data folder of a running node.

use std::fs;
use std::time::Duration;

use anyhow::{Context as _, Result};
use cluster_tests::calls::{all_log_in, create_user, is_allowed, status, take_snapshot};
use cluster_tests::journal_fault::JournalFault;
use cluster_tests::slow_disk::SlowDisk;
use cluster_tests::{Cluster, Options, let_pass, node_binary, wait_for};

use crate::command_line::shell::Shell;
use crate::sites::wait_for_output;

async fn metric(cluster: &Cluster, id: u64, name: &str) -> Result<f64> {
    let http = cluster_tests::http::client()?;
    let url = format!("http://{}/metrics", cluster.node(id)?.http);
    let text = http.get(url).send().await?.text().await?;
    let value = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    Ok(value.with_context(|| format!("there is no metric `{name}`"))?.parse()?)
}

async fn form(cluster: &mut Cluster) -> Result<()> {
    cluster.start_all()?;
    cluster.initialize().await?;
    cluster.ready().await?;
    cluster.create_built_in().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn doctor_and_a_metric_name_a_slow_disk() -> Result<()> {
    let mut cluster = Options::new(node_binary!(), 1).prepare().await?;
    let disk = SlowDisk::of(cluster.node_mut(1)?)?;
    form(&mut cluster).await?;

    disk.delay_syncs(Duration::from_millis(260))?;
    let client = cluster.client(1).await?;
    for name in ["ada", "grace", "joan"] {
        create_user(&client, name, "secret").await?;
    }
    wait_for_output(&Shell::new(&cluster, 1)?, "doctor", "its disk is slow").await?;
    let quick = metric(&cluster, 1, "portcullis_disk_sync_duration_seconds_bucket{le=\"0.25\"}").await?;
    let all = metric(&cluster, 1, "portcullis_disk_sync_duration_seconds_count").await?;
    assert!(all - quick >= 3.0, "{quick} of {all} syncs were quick");
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_an_error_of_sled_a_node_serves_from_memory_and_keeps_its_log() -> Result<()> {
    let options = Options::new(node_binary!(), 1).set("raft", "keep_entries", 0);
    let mut cluster = options.prepare().await?;
    let fault = JournalFault::build()?;
    fault.prepare_for(cluster.node_mut(1)?, "/state/tables-");
    form(&mut cluster).await?;
    let client = cluster.client(1).await?;
    let mut names = Vec::new();
    let mut add_user = async || {
        let name = format!("user-{}", names.len());
        create_user(&client, &name, &name).await?;
        names.push(name);
        anyhow::Ok(())
    };

    fault.trigger()?;
    wait_for("an error of sled", async || {
        add_user().await?;
        Ok(cluster.node(1)?.log().contains("database not written").then_some(()))
    })
    .await?;
    fault.repair()?;
    add_user().await?;
    take_snapshot(&client).await?;
    add_user().await?;
    all_log_in(&client, &names).await?;
    let code = wait_for_output(&Shell::new(&cluster, 1)?, "status", "cannot write its folder").await?;
    assert_eq!(code, Some(1));
    assert_eq!(metric(&cluster, 1, "portcullis_store_failing").await?, 1.0);
    // A healthy node purges within a quarter of this time.
    let_pass(Duration::from_secs(1)).await;
    assert_eq!(status(&client).await?.purged_index, 0);

    cluster.node_mut(1)?.kill().await?;
    cluster.start_all()?;
    cluster.ready().await?;
    all_log_in(&cluster.client(1).await?, &names).await?;
    wait_for("a purge", async || {
        Ok((status(&client).await?.purged_index > 0).then_some(()))
    })
    .await?;
    assert_eq!(metric(&cluster, 1, "portcullis_store_failing").await?, 0.0);
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_whose_data_folder_is_deleted_confirms_no_write_and_gives_a_backup() -> Result<()> {
    let mut cluster = Cluster::start(node_binary!(), 1).await?;
    let client = cluster.client(1).await?;
    create_user(&client, "ada", "lovelace").await?;
    let data = cluster.node(1)?.data_dir();
    wait_for("the deletion", async || Ok(Some(fs::remove_dir_all(&data)?))).await?;

    // No write is needed for the node to notice.
    cluster.wait_for_log(1, "was deleted or moved").await?;
    let shell = Shell::new(&cluster, 1)?;
    assert_eq!(wait_for_output(&shell, "status", "confirms no write").await?, Some(1));
    assert_eq!(metric(&cluster, 1, "portcullis_journal_lost").await?, 1.0);
    let refused = create_user(&client, "grace", "hopper").await.unwrap_err();
    assert!(refused.message().contains("was deleted or moved"), "{refused}");
    assert!(is_allowed(&client, "ada", "lovelace").await?);

    let saved = tempfile::tempdir()?;
    let key = saved.path().join("root.key");
    let backup = saved.path().join("backup.snap");
    fs::write(&key, shell.text("cluster export-root-key").await?)?;
    shell.text(&format!("cluster backup {}", backup.display())).await?;
    cluster.node_mut(1)?.kill().await?;
    let config = cluster.node(1)?.config_file();
    let restore = format!(
        "restore {} --root-key file:{} --config {} --yes",
        backup.display(),
        key.display(),
        config.display()
    );
    let printed = shell.text(&restore).await?;
    assert!(printed.contains(&format!("Its data folder is {}.", data.display())));
    cluster.start_all()?;
    cluster.ready().await?;
    assert!(is_allowed(&cluster.client(1).await?, "ada", "lovelace").await?);
    cluster.passed()
}

/// Puts a copy in the place of a journal. Returns a function that puts the journal back.
fn replace_journal(cluster: &Cluster, id: u64) -> Result<impl FnOnce() -> std::io::Result<()> + use<>> {
    let path = cluster.node(id)?.journal_dir().join("journal.redb");
    let aside = path.with_extension("aside");
    fs::rename(&path, &aside)?;
    fs::copy(&aside, &path)?;
    Ok(move || fs::rename(aside, path))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replaced_journal_counts_for_no_quorum_until_it_is_back() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 3).await?;
    let old = cluster.leader().await?;
    let put_back_first = replace_journal(&cluster, old)?;
    let leader = cluster.leader_among(&cluster.others(old)).await?;
    let client = cluster.client(leader).await?;
    wait_for("a write", async || {
        Ok(Some(create_user(&client, "ada", "lovelace").await?))
    })
    .await?;
    let former = status(&cluster.client(old).await?).await?;
    assert!(!former.ready && former.error.contains("was replaced"), "{former:?}");

    // Only the leader has its journal now.
    let put_back_second = replace_journal(&cluster, 6 - old - leader)?;
    create_user(&client, "grace", "hopper").await.unwrap_err();
    assert!(is_allowed(&client, "ada", "lovelace").await?);

    put_back_first()?;
    put_back_second()?;
    wait_for("a write", async || {
        Ok(Some(create_user(&client, "joan", "clarke").await?))
    })
    .await?;
    cluster.ready().await?;
    cluster.agree().await?;
    cluster.passed()
}
