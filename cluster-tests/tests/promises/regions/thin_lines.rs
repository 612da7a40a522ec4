//! A node behind a thin line goes on answering while the cluster writes more than the line carries.

use std::time::Duration;

use anyhow::{Result, ensure};
use bytes::Bytes;
use cluster_tests::calls::{
    create_user, import, is_allowed, list_nodes, set_max_staleness, sha256_file, shorten_log, status, take_snapshot,
};
use cluster_tests::line::MEGABIT;
use cluster_tests::proxy::Fault;
use cluster_tests::regions::{Place, place_nodes};
use cluster_tests::{Cluster, Options, TIMEOUT, let_pass, node_binary, wait_at_most, wait_for};
use portcullis::wire::pb::v1::import_users_header::Format;
use sha2::{Digest as _, Sha256};

use crate::command_line::shell::Shell;

/// Each user takes about 200 bytes in the log.
pub(super) fn file_of_users(count: u64) -> Bytes {
    let mut file = String::from("user_id,password_hash,salt\n");
    for number in 0..count {
        let hash = hex::encode(Sha256::digest(number.to_be_bytes()));
        file += &format!("user-{number},{hash},{}\n", &hash[..32]);
    }
    file.into()
}

/// A voter, and a learner in another region behind this line, which has not joined yet.
async fn centre_and_site(options: Options, bytes_per_second: u32) -> Result<(Cluster, Place)> {
    let cluster = options.with_spare_nodes(1).start().await?;
    let site = Place::behind_line(2, bytes_per_second);
    place_nodes(&cluster, &[(1, Place::in_region(1)), (2, site.clone())].into())?;
    Ok((cluster, site))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn neither_an_import_nor_a_new_data_key_makes_a_learner_stale() -> Result<()> {
    const USERS: u64 = 20_000;
    let (mut cluster, _) = centre_and_site(Options::new(node_binary!(), 1), MEGABIT).await?;
    cluster.add_learner(2).await?;
    let centre = cluster.patient_client(1).await?;
    create_user(&centre, "ada", "lovelace").await?;
    // Each of both jobs needs twice as long on this line.
    set_max_staleness(&centre, 15).await?;
    cluster.agree().await?;

    let shell = Shell::new(&cluster, 1)?;
    let jobs = async {
        let imported = import(&centre, sha256_file(Format::Csv), file_of_users(USERS)).await?;
        ensure!(imported.created == USERS, "{imported:?}");
        shell.text("cluster rotate-root-key --yes").await?;
        wait_at_most("the re-encryption", 5 * TIMEOUT, async || {
            let findings = shell.json("doctor").await?.to_string();
            Ok((!findings.contains("being encrypted")).then_some(()))
        })
        .await?;
        cluster.agree().await
    };
    let site = cluster.client(2).await?;
    let logins = async {
        while is_allowed(&site, "ada", "lovelace").await? {
            let_pass(Duration::from_millis(200)).await;
        }
        anyhow::Ok(())
    };
    tokio::select! {
        agreed = jobs => assert_eq!(agreed?.users, USERS + 1),
        ended = logins => ended.map(|()| panic!("the learner has denied the login"))?,
    }
    assert!(status(&site).await?.ready);
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_shows_its_progress_and_goes_on_after_a_break_and_a_restart() -> Result<()> {
    const USERS: u64 = 10_000;
    let options = Options::new(node_binary!(), 1).set("raft", "keep_entries", 0);
    let (mut cluster, line) = centre_and_site(options, 2 * MEGABIT).await?;
    let centre = cluster.patient_client(1).await?;
    import(&centre, sha256_file(Format::Csv), file_of_users(USERS)).await?;
    shorten_log(&centre, 0).await?;
    cluster.start_learner(2).await?;

    // The test watches the line, because the reports are too rare to find the right moment.
    let snapshot_bytes = take_snapshot(&centre).await?.bytes;
    wait_for("half of the snapshot", async || {
        Ok((line.received.bytes() > snapshot_bytes / 2).then_some(()))
    })
    .await?;
    cluster.proxy(1, 2)?.set(Fault::Cut);
    let kept = wait_for("the progress in the status", async || {
        let node = list_nodes(&centre).await?.nodes.remove(1);
        ensure!(node.error.contains("receiving a snapshot"), "{node:?}");
        Ok(node
            .snapshot_transfer
            .filter(|transfer| transfer.received_bytes > transfer.total_bytes / 4))
    })
    .await?;
    cluster.node_mut(2)?.kill().await?;

    // Without a limit the rest passes quickly, so that heartbeats and reports add little to it.
    let line = Place::in_region(1);
    place_nodes(&cluster, &[(1, Place::in_region(1)), (2, line.clone())].into())?;
    cluster.heal();
    cluster.node_mut(2)?.start()?;
    cluster.node_ready(2).await?;
    assert_eq!(status(&cluster.client(2).await?).await?.users, USERS);
    assert!(
        line.received.bytes() < kept.total_bytes,
        "{} bytes after {kept:?}",
        line.received.bytes()
    );
    cluster.passed()
}
