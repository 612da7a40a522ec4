//! A clock that jumps and returns leaves no damage.

use anyhow::{Result, ensure};
use cluster_tests::calls::{get_user, is_allowed};
use cluster_tests::{Options, node_binary, wait_for};
use jiff::SignedDuration;
use portcullis::wire::Client;

use super::fixture::{AgeingCluster, DAY, admits_from};

const SETUP: &str = "
    user create rotated --password-stdin <<< old
    user rotate rotated --overlap 30d --password-stdin <<< new
    user create banned --password-stdin <<< right
    ban add --username banned --for 90d
    user create guessed --password-stdin <<< right";

async fn start(nodes: u64) -> Result<AgeingCluster> {
    let options = Options::new(node_binary!(), nodes).set("admin", "last_login_interval_s", 1);
    let test = AgeingCluster::start(options).await?;
    test.shell(1)?.script(SETUP).await?;
    test.cluster.agree().await?;
    Ok(test)
}

/// Logs in with the new password until the last login is within a day of this time.
async fn wait_for_last_login(client: &Client, time: jiff::Timestamp) -> Result<()> {
    wait_for("the last login", async || {
        ensure!(is_allowed(client, "rotated", "new").await?);
        let last = get_user(client, "rotated").await?.last_login;
        Ok(last
            .filter(|last| (last.seconds - time.as_second()).abs() <= DAY.as_secs())
            .map(drop))
    })
    .await
}

async fn admits_from_one_address(client: &Client, password: &str) -> Result<bool> {
    admits_from(client, "192.0.2.7", "guessed", password).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_whose_clock_is_outvoted_decides_and_writes_with_the_right_time() -> Result<()> {
    let mut test = start(3).await?;
    test.advance(SignedDuration::ZERO).await?;
    for id in [test.cluster.follower().await?, test.cluster.leader().await?] {
        let client = test.cluster.client(id).await?;
        test.clock(id).move_to(DAY * 300)?;
        wait_for_last_login(&client, test.now()).await?;
        test.wait_for_finding(id, "uses their time").await?;
        assert!(is_allowed(&client, "rotated", "old").await?);
        assert!(!is_allowed(&client, "banned", "right").await?);
        let script = "
            user update guessed --password-stdin <<< right
            user rotate guessed --overlap 1s --password-stdin <<< next";
        test.shell(id)?.script(script).await?;

        // Each node must hear that this clock is right again. Otherwise the next wrong clock would seem to have a majority.
        test.advance(SignedDuration::ZERO).await?;
        wait_for("the end of the overlap", async || {
            Ok((!is_allowed(&client, "guessed", "right").await?).then_some(()))
        })
        .await?;
    }
    test.cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_starts_with_a_wrong_clock_beside_a_frozen_one_is_outvoted() -> Result<()> {
    let mut test = start(3).await?;
    test.advance(SignedDuration::ZERO).await?;
    test.cluster.node(2)?.pause()?;
    test.cluster.node_mut(1)?.kill().await?;
    test.clock(1).move_to(DAY * 300)?;
    test.cluster.node_mut(1)?.start()?;
    test.cluster.node_ready(1).await?;
    test.cluster
        .wait_for_log(1, "using the time of the other voters")
        .await?;
    let client = test.cluster.client(1).await?;
    assert!(is_allowed(&client, "rotated", "old").await?);
    assert!(!is_allowed(&client, "banned", "right").await?);
    test.cluster.node(2)?.resume()?;
    test.cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_node_is_as_before_when_its_clock_returns() -> Result<()> {
    let test = start(1).await?;
    let client = test.cluster.client(1).await?;
    let shell = test.shell(1)?;
    test.clock(1).move_to(DAY * 300)?;
    wait_for_last_login(&client, test.clock(1).now()).await?;
    assert!(
        is_allowed(&client, "banned", "right").await?,
        "the clock has not jumped"
    );
    for guess in 0..5 {
        assert!(!admits_from_one_address(&client, &format!("wrong-{guess}")).await?);
    }
    test.clock(1).move_to(-DAY)?;
    shell.text("user create yesterday --generate").await?;

    test.clock(1).move_to(SignedDuration::ZERO)?;
    assert!(is_allowed(&client, "rotated", "old").await?);
    assert!(!is_allowed(&client, "banned", "right").await?);
    wait_for_last_login(&client, test.now()).await?;
    wait_for("the end of the lock", async || {
        Ok(admits_from_one_address(&client, "right").await?.then_some(()))
    })
    .await?;
    assert!(
        shell
            .json("audit list --since 1h")
            .await?
            .to_string()
            .contains("banned")
    );
    test.cluster.passed()
}
