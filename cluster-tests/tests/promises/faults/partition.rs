//! Network partitions.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use cluster_tests::calls::{
    authenticate, create_user, credentials, is_allowed, join_token, list_nodes, login, login_linearizable, new_user,
    reason_of, set_max_staleness, staleness, status,
};
use cluster_tests::proxy::Fault;
use cluster_tests::{Cluster, node_binary, wait_at_most, wait_for};
use portcullis::wire::pb::v1;
use tonic::Code;
use tonic::transport::Endpoint;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

use crate::command_line::cli::{ask, run};
use crate::command_line::shell::Shell;
use crate::sites::wait_for_output;

/// Much less than the timeout of a write. A busy machine needs more than the usual second.
const MAX_REFUSAL_TIME: Duration = Duration::from_secs(3);
const MAX_STALENESS_SECONDS: u32 = 3;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_in_the_minority_refuses_writes_while_the_majority_continues() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 3).await?;
    let old = cluster.leader().await?;
    let others = cluster.others(old);
    let minority = cluster.client(old).await?;
    cluster.isolate(old, Fault::Silence);

    for attempt in 0..3 {
        let started = Instant::now();
        let refused = create_user(&minority, &format!("lost-{attempt}"), "x")
            .await
            .expect_err("there is no quorum");
        assert_eq!(refused.code(), Code::Unavailable, "{refused:?}");
        assert!(
            started.elapsed() < MAX_REFUSAL_TIME,
            "the refusal took {:?}",
            started.elapsed()
        );
    }
    let new = cluster.leader_among(&others).await?;
    let created = cluster
        .client(new)
        .await?
        .users()
        .create(new_user("ada", "lovelace", ""))
        .await?;
    let revision = created.get_ref().revision;
    stock_clients_can_avoid_the_node(&cluster, old, revision).await?;
    assert!(
        created
            .metadata()
            .get("portcullis-revision")
            .unwrap()
            .to_str()?
            .parse::<u64>()?
            >= revision
    );
    let linearizable = login_linearizable(&minority, "ada", "lovelace")
        .await
        .expect_err("there is no quorum");
    assert_eq!(linearizable.code(), Code::Unavailable, "{linearizable:?}");

    the_node_says_that_it_is_cut_off(&cluster, old).await?;

    cluster.heal();
    cluster.leader().await?;
    cluster.agree().await?;
    assert!(is_allowed(&minority, "ada", "lovelace").await?);
    cluster.passed()
}

async fn the_node_says_that_it_is_cut_off(cluster: &Cluster, isolated: u64) -> Result<()> {
    let own = status(&cluster.client(isolated).await?).await?;
    assert_eq!((own.role(), own.leader), (v1::NodeRole::Candidate, 0));
    let shell = Shell::new(cluster, isolated)?;
    let code = wait_for_output(&shell, "status", &format!("node {isolated}: is cut off")).await?;
    assert_eq!(code, Some(1));
    wait_for_output(&shell, "status", "Ask the other nodes first").await?;
    wait_for_output(&shell, "denials", "No quorum").await?;

    // The cut-off node comes first among the endpoints.
    let endpoints = cluster.connection_to_all(isolated)?.endpoints.join(",");
    let variables = [
        ("PORTCULLIS_ENDPOINT", &*endpoints),
        ("PORTCULLIS_API_KEY", cluster.api_key()),
    ];
    let found = run(&["--timeout", "30s", "user", "get", "ada"], &variables, "").await?;
    assert!(found.status.success(), "{found:?}");

    let members = list_nodes(&cluster.client(cluster.others(isolated)[0]).await?).await?;
    let former = members.nodes.iter().find(|node| node.id == isolated).unwrap();
    assert_ne!(former.role(), v1::NodeRole::Leader);
    Ok(())
}

async fn stock_clients_can_avoid_the_node(cluster: &Cluster, isolated: u64, missed_revision: u64) -> Result<()> {
    let mut request = credentials("ada", "lovelace");
    request.min_revision = missed_revision;
    let refused = authenticate(&cluster.client(isolated).await?, request)
        .await
        .unwrap_err();
    assert_eq!((refused.code(), &*reason_of(&refused)), (Code::Unavailable, "STALE"));
    let mut request = tonic::Request::new(credentials("ada", "lovelace"));
    request
        .metadata_mut()
        .insert("portcullis-min-revision", missed_revision.into());
    let refused = cluster
        .client(isolated)
        .await?
        .login()
        .authenticate(request)
        .await
        .unwrap_err();
    assert_eq!(reason_of(&refused), "NO_QUORUM");
    for id in cluster.ids() {
        assert!(is_serving(cluster, id, "portcullis.v1.Login").await?);
        wait_for("only the majority to have a quorum", async || {
            Ok((is_serving(cluster, id, "portcullis.quorum").await? == (id != isolated)).then_some(()))
        })
        .await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_minority_answers_logins_until_the_staleness_limit() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 3).await?;
    let max_staleness = Duration::from_secs(MAX_STALENESS_SECONDS.into());
    let leader = cluster.client(cluster.leader().await?).await?;
    create_user(&leader, "ada", "lovelace").await?;
    set_max_staleness(&leader, MAX_STALENESS_SECONDS).await?;
    cluster.agree().await?;

    let isolated = cluster.follower().await?;
    let client = cluster.client(isolated).await?;
    wait_for("a fresh response", async || {
        Ok((staleness(&login(&client, "ada", "lovelace").await?) < max_staleness / 2).then_some(()))
    })
    .await?;
    cluster.isolate(isolated, Fault::Silence);

    let mut oldest = Duration::ZERO;
    let mut responses = 0;
    let refused = wait_at_most("the staleness limit", max_staleness * 3, async || {
        match login(&client, "ada", "lovelace").await {
            Ok(response) => {
                assert_eq!(response.decision(), v1::Decision::Allow);
                assert!(
                    staleness(&response) <= max_staleness,
                    "a response is {:?} old",
                    staleness(&response)
                );
                oldest = oldest.max(staleness(&response));
                responses += 1;
                Ok(None)
            }
            Err(status) => Ok(Some(status)),
        }
    })
    .await?;
    assert!(
        responses > 10 && oldest > max_staleness / 2,
        "{responses} responses, the last {oldest:?} old"
    );
    assert_eq!(refused.code(), Code::Unavailable, "{refused:?}");
    assert_eq!(reason_of(&refused), "STALE");
    wait_for_readiness(&cluster, isolated, false).await?;
    a_stale_node_gives_operators_only_its_status_and_a_backup(&cluster, isolated).await?;

    cluster.heal();
    wait_for("fresh responses after the partition", async || {
        Ok(is_allowed(&client, "ada", "lovelace").await?.then_some(()))
    })
    .await?;
    wait_for_readiness(&cluster, isolated, true).await?;
    cluster.passed()
}

/// Asks gRPC's health service about a name.
pub(crate) async fn is_serving(cluster: &Cluster, id: u64, name: &str) -> Result<bool> {
    let channel = Endpoint::from_shared(format!("http://{}", cluster.node(id)?.api))?
        .connect()
        .await?;
    let request = HealthCheckRequest { service: name.into() };
    Ok(HealthClient::new(channel).check(request).await?.get_ref().status() == ServingStatus::Serving)
}

/// Waits until `/readyz`, the metric, gRPC health, `health` and `cluster status` all give this answer.
async fn wait_for_readiness(cluster: &Cluster, id: u64, is_ready: bool) -> Result<()> {
    let (node, client) = (cluster.node(id)?, cluster.client(id).await?);
    let config = node.config_file().display().to_string();
    let http = cluster_tests::http::client()?;
    wait_for("all signs of readiness to agree", async || {
        let get = |path| http.get(format!("http://{}/{path}", node.http)).send();
        let signs = [
            get("readyz").await?.status().is_success(),
            get("metrics").await?.text().await?.contains("\nportcullis_ready 1\n"),
            is_serving(cluster, id, "").await?,
            run(&["health", "--config", &config], &[], "").await?.status.success(),
            status(&client).await?.ready,
        ];
        ensure!(signs == [is_ready; 5], "{signs:?}");
        Ok(Some(()))
    })
    .await
}

/// The node would not know it if the key had been deleted.
async fn a_stale_node_gives_operators_only_its_status_and_a_backup(cluster: &Cluster, id: u64) -> Result<()> {
    let client = cluster.client(id).await?;
    let refused = join_token(&client).await.expect_err("there is no quorum");
    assert!(refused.to_string().contains("no quorum"), "{refused}");
    assert!(!refused.to_string().contains("no quorum: no quorum"), "{refused}");
    let refused = client
        .audit()
        .list(v1::AuditFilter::default())
        .await
        .expect_err("the node is stale");
    assert_eq!(reason_of(&refused), "STALE");
    let backup = ask(cluster, id, &["cluster", "backup", "-"], "").await?;
    let notes = String::from_utf8_lossy(&backup.stderr);
    assert!(
        backup.status.success() && notes.contains("can lack the latest changes"),
        "{notes}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_receives_nothing_is_replaced() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 3).await?;
    let cut_off = cluster.leader().await?;
    for other in cluster.others(cut_off) {
        cluster.cut_one_way(other, cut_off)?;
    }
    let client = cluster.client(cut_off).await?;
    let linearizable = login_linearizable(&client, "ada", "lovelace")
        .await
        .expect_err("no quorum can confirm it");
    assert_eq!(linearizable.code(), Code::Unavailable, "{linearizable:?}");
    let write = create_user(&client, "ada", "lovelace")
        .await
        .expect_err("no quorum can acknowledge it");
    assert_eq!(write.code(), Code::Unavailable, "{write:?}");
    // The followers still get its heartbeats at first.
    let others = cluster.others(cut_off);
    wait_for("a write through another leader", async || {
        let next = cluster.client(cluster.leader_among(&others).await?).await?;
        Ok(Some(next.users().create(new_user("joan", "clarke", "joan")).await?))
    })
    .await?;
    cluster.heal();
    wait_for("a write after the partition", async || {
        // With a request id, because an attempt that fails may have been applied.
        client.users().create(new_user("grace", "hopper", "grace")).await?;
        Ok(Some(()))
    })
    .await?;
    cluster.leader().await?;
    cluster.agree().await?;
    assert!(is_allowed(&client, "joan", "clarke").await?);
    cluster.passed()
}
