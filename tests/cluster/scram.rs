//! SCRAM exchanges across nodes and leader changes, with the client of rsasl.

use anyhow::{Context as _, Result, bail};
use cluster_tests::calls::{
    SCRAM, authenticate, authenticator_status, create_user_of, delete_user, update_authenticator,
};
use cluster_tests::scram::{Exchange, start};
use cluster_tests::{Cluster, Options, node_binary, wait_for};
use portcullis::wire::Client;
use portcullis::wire::pb::v1;
use serde_json::json;

fn three() -> Options {
    Options::new(node_binary!(), 3)
}

/// Salt and iterations of a challenge (`,s=…,i=…`).
fn salt_of(exchange: &Exchange) -> Result<String> {
    let message = String::from_utf8(exchange.challenge.auth_data.to_vec())?;
    let (_, salt) = message.split_once(",s=").context("no salt")?;
    Ok(salt.to_owned())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scram_exchanges_work_across_nodes_restarts_and_algorithms() -> Result<()> {
    let (mut cluster, clients) = start(three()).await?;
    a_scram_exchange_can_change_nodes(&clients).await?;
    unknown_scram_users_get_a_stable_challenge(&mut cluster, &clients).await?;
    scram_users_work_after_an_algorithm_change(&cluster).await?;
    cluster.passed()
}

async fn a_scram_exchange_can_change_nodes(clients: &[Client]) -> Result<()> {
    for (one, other) in [(0, 0), (0, 1), (1, 2), (2, 0)] {
        let exchange = Exchange::begin(&clients[one], "SCRAM-SHA-256", "ann", "secret").await?;
        let response = exchange.finish(&clients[other]).await?;
        assert_eq!(response.decision(), v1::Decision::Allow);
        assert_eq!(response.authenticator, SCRAM);
        assert_eq!(
            response.client_attrs.get("scram_username").map(String::as_str),
            Some("ann")
        );

        for (name, password) in [("ann", "wrong"), ("unknown", "secret")] {
            let exchange = Exchange::begin(&clients[one], "SCRAM-SHA-256", name, password).await?;
            let response = exchange.finish(&clients[other]).await?;
            assert_eq!(
                (response.decision(), response.reason()),
                (v1::Decision::Deny, v1::Reason::ScramBadProof)
            );
            assert_eq!(&response.auth_data[..], b"e=invalid-proof");
        }
    }
    Ok(())
}

async fn scram_users_work_after_an_algorithm_change(cluster: &Cluster) -> Result<()> {
    let [one, two, three] = [
        cluster.client(1).await?,
        cluster.client(2).await?,
        cluster.client(3).await?,
    ];
    let settings = json!({ "algorithm": "sha512", "iteration_count": 5000 });
    update_authenticator(&two, json!({ "id": SCRAM, "settings": settings }), &["settings"]).await?;
    create_user_of(&two, "", SCRAM, "bob", "paper").await?;
    cluster.agree().await?;
    for (mechanism, name, password) in [("SCRAM-SHA-256", "ann", "secret"), ("SCRAM-SHA-512", "bob", "paper")] {
        let exchange = Exchange::begin(&three, mechanism, name, password).await?;
        assert_eq!(exchange.finish(&one).await?.decision(), v1::Decision::Allow, "{name}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_scram_exchange_survives_a_leader_change() -> Result<()> {
    let (mut cluster, _) = start(three()).await?;
    let leader = cluster.leader().await?;
    let [one, other] = cluster.others(leader)[..] else {
        bail!("there are not three nodes");
    };
    let on_leader = Exchange::begin(&cluster.client(leader).await?, "SCRAM-SHA-256", "ann", "secret").await?;
    let mut on_follower = Exchange::begin(&cluster.client(one).await?, "SCRAM-SHA-256", "ann", "secret").await?;
    cluster.node_mut(leader)?.kill().await?;
    let client = cluster.client(other).await?;
    assert_eq!(on_leader.finish(&client).await?.decision(), v1::Decision::Allow);
    // A new exchange with the new leader sees all acknowledged writes.
    cluster.leader_among(&[one, other]).await?;
    let mut last = on_follower.last_request()?;
    last.set_consistency(v1::Consistency::Linearizable);
    let response = authenticate(&client, last).await?;
    assert_eq!(response.decision(), v1::Decision::Allow);
    cluster.passed()
}

async fn unknown_scram_users_get_a_stable_challenge(cluster: &mut Cluster, clients: &[Client]) -> Result<()> {
    let mut salts = Vec::new();
    for client in clients {
        salts.push(salt_of(
            &Exchange::begin(client, "SCRAM-SHA-256", "unknown", "x").await?,
        )?);
    }
    let id = cluster.follower().await?;
    cluster.node_mut(id)?.kill().await?;
    cluster.node_mut(id)?.start()?;
    cluster.node_ready(id).await?;
    let restarted = cluster.client(id).await?;
    salts.push(salt_of(
        &Exchange::begin(&restarted, "SCRAM-SHA-256", "unknown", "x").await?,
    )?);
    assert!(salts.iter().all(|salt| *salt == salts[0]), "{salts:?}");
    let known = salt_of(&Exchange::begin(&restarted, "SCRAM-SHA-256", "ann", "x").await?)?;
    assert_eq!(known.len(), salts[0].len());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_scram_exchange_fails_for_deleted_users() -> Result<()> {
    let (cluster, clients) = start(three()).await?;
    let mut exchange = Exchange::begin(&clients[0], "SCRAM-SHA-256", "ann", "secret").await?;
    let last = exchange.last_request()?;
    let response = authenticate(&clients[1], last).await?;
    assert_eq!(response.decision(), v1::Decision::Allow);

    let delete = v1::DeleteUserRequest {
        authenticator: SCRAM.into(),
        user_id: "ann".into(),
        ..v1::DeleteUserRequest::default()
    };
    let mut exchange = Exchange::begin(&clients[0], "SCRAM-SHA-256", "ann", "secret").await?;
    clients[1].users().delete(delete).await?;
    let mut last = exchange.last_request()?;
    last.set_consistency(v1::Consistency::Linearizable);
    let response = authenticate(&clients[2], last).await?;
    assert_eq!(response.reason(), v1::Reason::ScramBadProof);
    assert!(
        delete_user(&clients[0], "ann").await.is_err(),
        "the password database has this user"
    );
    // One allowed, one deleted user. A first step is not counted.
    wait_for("every attempt to be counted once", async || {
        let total = authenticator_status(&clients[0], SCRAM)
            .await?
            .total
            .unwrap_or_default();
        Ok(((total.total, total.success, total.failed) == (2, 1, 1)).then_some(()))
    })
    .await?;
    cluster.passed()
}
