//! The status of all nodes and authenticators in one call.

use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::calls::{BUILT_IN, authenticator_status, login, status};
use cluster_tests::proxy::Fault;
use cluster_tests::{Options, let_pass, node_binary, wait_for};
use portcullis::wire::Client;
use portcullis::wire::pb::{millis, v1};

use crate::command_line::shell::Shell;
use crate::sites::wait_for_output;

pub(crate) async fn cluster_status(client: &Client) -> Result<v1::ClusterStatus> {
    Ok(client
        .nodes()
        .get_cluster_status(v1::GetClusterStatusRequest {})
        .await?
        .into_inner())
}

fn total(status: &v1::ClusterStatus) -> v1::Metrics {
    status.authenticators[0].status.clone().unwrap().total.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_status_has_the_sums_of_all_nodes_and_names_a_frozen_one() -> Result<()> {
    let cluster = Options::new(node_binary!(), 3).start().await?;
    let frozen = cluster.follower().await?;
    let client = cluster.client(cluster.others(frozen)[0]).await?;
    let mut sent = 0;
    let peak = wait_for("a rate above the peak of each node", async || {
        for id in cluster.ids() {
            login(&cluster.client(id).await?, "nobody", "pw").await?;
            sent += 1;
        }
        let status = authenticator_status(&client, BUILT_IN).await?;
        let total = status.total.unwrap();
        assert!(total.rate_max >= total.rate, "{total:?}");
        let mut nodes = status.nodes.iter().flat_map(|node| &node.metrics);
        Ok(nodes.all(|node| node.rate_max < total.rate).then_some(total.rate))
    })
    .await?;
    let counted = wait_for("all logins", async || {
        let total = total(&cluster_status(&client).await?);
        Ok((total.total == sent).then_some(total))
    })
    .await?;

    cluster.node(frozen)?.pause()?;
    let status = wait_for("the name of the frozen node", async || {
        let status = cluster_status(&client).await?;
        Ok((status.silent_nodes == [frozen]).then_some(status))
    })
    .await?;
    assert!(
        total(&status).total == sent && total(&status).rate_max >= peak,
        "{status:?}"
    );
    for node in &status.authenticators[0].status.as_ref().unwrap().nodes {
        assert_eq!(node.answered, node.node != frozen.to_string());
        assert!(node.metrics.as_ref().unwrap().counted_since.is_some());
    }

    cluster.node(frozen)?.resume()?;
    let reset = v1::ResetMetricsRequest {
        id: BUILT_IN.into(),
        ..Default::default()
    };
    wait_for("new counts and a new peak", async || {
        client.authenticators().reset_metrics(reset.clone()).await?;
        let total = total(&cluster_status(&client).await?);
        ensure!(total.counted_since.map(millis) > counted.counted_since.map(millis));
        Ok((total.total == 0 && total.rate_max == 0.0).then_some(()))
    })
    .await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_blocked_direction_is_named_and_lets_no_voter_stop() -> Result<()> {
    let cluster = Options::new(node_binary!(), 3).with_steady_leader().start().await?;
    let leader = cluster.leader().await?;
    let [from, to] = cluster.others(leader)[..] else {
        unreachable!()
    };
    cluster.proxy(from, to)?.set(Fault::Silence);

    let blocked = format!("node {to}: node {from} cannot reach it at {}", cluster.node(to)?.peer);
    for id in cluster.ids() {
        let shell = Shell::new(&cluster, id)?;
        wait_for_output(&shell, "status", &blocked).await?;
        wait_for_output(&shell, "doctor", "none may be lost, because some calls").await?;
        let code = wait_for_output(&shell, "status --wait 3s", "no voter may stop").await?;
        assert_eq!(code, Some(1));
    }
    cluster.heal();
    Shell::new(&cluster, to)?.text("status --wait 60s").await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn doctor_asks_a_cut_off_node_until_when_it_answers_logins() -> Result<()> {
    let cluster = Options::new(node_binary!(), 3).start().await?;
    let isolated = cluster.follower().await?;
    cluster.isolate(isolated, Fault::Cut);
    let shell = Shell::new(&cluster, cluster.others(isolated)[0])?;
    wait_for_output(&shell, "status", &format!("node {isolated}: is unknown from here")).await?;
    wait_for_output(&shell, "doctor", "answers logins from old data until 2").await?;

    let verdict = status(&cluster.client(isolated).await?).await?.verdict();
    let time_left = verdict.until.unwrap().seconds - jiff::Timestamp::now().as_second();
    assert!((180..300).contains(&time_left), "{verdict}");
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restarted_node_asks_a_slow_member_that_has_not_reported() -> Result<()> {
    let mut cluster = Options::new(node_binary!(), 1).with_spare_nodes(1).start().await?;
    cluster.add_learner(2).await?;
    cluster.node_mut(1)?.kill().await?;
    // The learner's own reports do not arrive, and a call to it takes as long as a handshake on a busy machine.
    cluster.proxy(2, 1)?.set(Fault::Cut);
    cluster.proxy(1, 2)?.set(Fault::Delay(Duration::from_millis(90)));
    cluster.node_mut(1)?.start()?;
    cluster.node_ready(1).await?;
    // Meanwhile the node measures the round trip.
    let_pass(Duration::from_secs(3)).await;

    let client = cluster.client(1).await?;
    wait_for("the report of the learner", async || {
        Ok(cluster_status(&client).await?.silent_nodes.is_empty().then_some(()))
    })
    .await?;
    cluster.passed()
}
