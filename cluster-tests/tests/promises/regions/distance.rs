//! Distance is no failure, and an absent node floods no log.

use std::time::Duration;

use anyhow::{Context as _, Result};
use cluster_tests::calls::{create_user, login_linearizable};
use cluster_tests::line::NetworkPath;
use cluster_tests::regions::{Place, place_nodes};
use cluster_tests::{Options, let_pass, node_binary, wait_for};
use portcullis::wire::pb::v1::Decision;

use crate::command_line::shell::Shell;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn voters_in_three_regions_work_with_the_default_timing() -> Result<()> {
    let mut cluster = Options::as_shipped(node_binary!(), 3).with_proxies().start().await?;
    place_nodes(&cluster, &[1, 2, 3].map(|id| (id, Place::in_region(id))).into())?;
    let follower = cluster.client(cluster.follower().await?).await?;
    wait_for("a write", async || {
        Ok(Some(create_user(&follower, "ada", "lovelace").await?))
    })
    .await?;
    let login = wait_for("a quorum for a read", async || {
        Ok(Some(login_linearizable(&follower, "ada", "lovelace").await?))
    })
    .await?;
    assert_eq!(login.decision(), Decision::Allow);
    let shell = Shell::new(&cluster, 1)?;
    wait_for("`doctor` to measure the distance", async || {
        let findings = shell.json("doctor").await?.to_string();
        let distance = findings
            .split_once(" ms apart")
            .and_then(|(before, _)| before.rsplit(' ').next());
        Ok((distance.unwrap_or("0").parse::<u32>()? >= 150).then_some(()))
    })
    .await?;

    let leader = cluster.leader().await?;
    let absent = cluster.follower().await?;
    let lines_before = cluster.node(leader)?.log().lines().count();
    cluster.node_mut(absent)?.kill().await?;
    cluster.wait_for_log(leader, "node unreachable").await?;
    let_pass(Duration::from_secs(1)).await;
    let log = cluster.node(leader)?.log();
    // A stall of the machine can cause an election, whose requests fail too.
    let new_lines = log.lines().skip(lines_before).filter(|line| !line.contains("vote"));
    assert!(
        new_lines.filter(|line| line.contains("WARN openraft::")).count() < 10,
        "{log}"
    );
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_timing_of_the_manual_survives_a_failover_at_its_distance() -> Result<()> {
    let page = include_str!("../../../../docs/regions.md");
    let rows: Vec<_> = page.lines().filter(|line| line.starts_with("| Up to ")).collect();
    assert_eq!(rows.len(), 3);
    for row in rows {
        let numbers: Vec<u32> = row.split(' ').filter_map(|word| word.parse().ok()).collect();
        let options = Options::as_shipped(node_binary!(), 3)
            .set("raft", "election_min_ms", numbers[1])
            .set("raft", "election_max_ms", numbers[2]);
        let round_trip = Duration::from_millis(numbers[0].into());
        fail_over(options, round_trip).await.context(row)?;
    }
    Ok(())
}

async fn fail_over(options: Options, round_trip: Duration) -> Result<()> {
    let mut cluster = options.with_proxies().start().await?;
    let path = NetworkPath {
        delay: round_trip / 2,
        lines: Vec::new(),
    };
    for from in cluster.ids() {
        for to in cluster.others(from) {
            cluster.proxy(from, to)?.set_paths(path.clone(), path.clone());
        }
    }
    // The nodes need some reports to measure their new distance.
    let_pass(Duration::from_secs(11)).await;

    let leader = cluster.leader().await?;
    let follower = cluster.client(cluster.follower().await?).await?;
    create_user(&follower, "ada", "lovelace").await?;
    let login = login_linearizable(&follower, "ada", "lovelace").await?;
    assert_eq!(login.decision(), Decision::Allow);

    cluster.node_mut(leader)?.kill().await?;
    let login = wait_for("a quorum without the leader", async || {
        Ok(Some(login_linearizable(&follower, "ada", "lovelace").await?))
    })
    .await?;
    assert_eq!(login.decision(), Decision::Allow);
    create_user(&follower, "grace", "hopper").await?;
    cluster.passed()
}
