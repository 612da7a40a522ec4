//! Linearizable logins.

use std::time::Duration;

use anyhow::{Context as _, Result};
use cluster_tests::calls::{BUILT_IN, login_linearizable, new_user};
use cluster_tests::proxy::Fault;
use cluster_tests::{Cluster, node_binary, wait_for};
use portcullis::wire::Client;
use portcullis::wire::pb::v1;

const ROUNDS: u64 = 60;

/// On a busy machine a quorum can answer too late. The first decision counts.
async fn first_decision(client: &Client, name: &str) -> Result<v1::AuthenticateResponse> {
    wait_for("a decision", async || {
        Ok(Some(login_linearizable(client, name, name).await?))
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_linearizable_login_sees_every_acknowledged_delete() -> Result<()> {
    let cluster = Cluster::start(node_binary!(), 3).await?;
    let leader = cluster.leader().await?;
    let [late, other] = cluster.others(leader)[..] else {
        panic!("three nodes have two followers")
    };
    // One follower receives every write late.
    cluster
        .proxy(leader, late)?
        .set(Fault::Delay(Duration::from_millis(30)));
    let mut clients = Vec::new();
    for id in [leader, late, other] {
        clients.push(cluster.client(id).await?);
    }
    for round in 0..ROUNDS {
        let name = format!("user-{round}");
        let writer = &clients[usize::try_from(round % 3)?];
        let creation = new_user(&name, &name, &format!("create-{name}"));
        wait_for("a new user", async || {
            Ok(Some(writer.users().create(creation.clone()).await?))
        })
        .await
        .with_context(|| format!("round {round}"))?;
        for client in &clients {
            let response = first_decision(client, &name).await?;
            assert_eq!(
                response.decision(),
                v1::Decision::Allow,
                "node {} denied a new user",
                response.node
            );
        }
        let deletion = v1::DeleteUserRequest {
            authenticator: BUILT_IN.into(),
            user_id: name.clone(),
            request_id: format!("delete-{name}"),
            ..Default::default()
        };
        let writer = &clients[usize::try_from((round + 1) % 3)?];
        wait_for("a deletion", async || {
            Ok(Some(writer.users().delete(deletion.clone()).await?))
        })
        .await?;
        for client in &clients {
            let response = first_decision(client, &name).await?;
            assert_eq!(
                response.decision(),
                v1::Decision::Deny,
                "node {} allowed a deleted user",
                response.node
            );
        }
    }
    cluster.passed()
}
