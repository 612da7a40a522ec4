//! Remembered logins on cut and thin links. The reference model has more such faults.

use anyhow::Result;
use cluster_tests::calls::transfer_leadership;
use cluster_tests::proxy::Fault;
use cluster_tests::{Cluster, wait_for};
use serde_json::json;

use super::{Broker, start, token, with, with_rule};

/// Node 2 keeps its links, so all nodes stay fresh.
async fn lead_from_node_2(cluster: &Cluster) -> Result<()> {
    wait_for("node 2 to lead", async || {
        if cluster.leader().await? == 2 {
            return Ok(Some(()));
        }
        let _may_fail = transfer_leadership(&cluster.client(2).await?, 2).await;
        Ok(None)
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_gets_a_login_from_a_third_one_if_its_link_is_silent() -> Result<()> {
    let (cluster, shell) = start(3).await?;
    lead_from_node_2(&cluster).await?;
    cluster.proxy(3, 1)?.set(Fault::Silence);
    cluster.proxy(1, 3)?.set(Fault::Silence);

    let client = json!({"username": "ada", "client_id": "c"});
    let login = with(
        client.clone(),
        json!({"password": token("ada", with_rule("deny", "open"))}),
    );
    assert_eq!(
        Broker::at(&cluster, 1, &shell)?.rabbitmq("user", &login).await?,
        "allow"
    );
    let third = Broker::at(&cluster, 3, &shell)?;
    wait_for("the token's denial at node 3", async || {
        Ok((!third.may_route(&client, "open").await?).then_some(()))
    })
    .await?;
    cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn remembered_logins_arrive_over_a_thin_link() -> Result<()> {
    const BYTES_PER_SECOND: u32 = 64_000;
    let (cluster, shell) = start(3).await?;
    lead_from_node_2(&cluster).await?;
    let first = Broker::at(&cluster, 1, &shell)?;
    let third = Broker::at(&cluster, 3, &shell)?;
    let client = |number| json!({"username": "ada", "client_id": format!("c{number}")});
    // Together, these logins fill the link for five seconds.
    let long_token = token(
        "ada",
        with(
            with_rule("allow", "own"),
            json!({"client_attrs": {"note": "x".repeat(3200)}}),
        ),
    );

    cluster.isolate(3, Fault::Cut);
    for number in 0..100 {
        assert_eq!(
            first
                .rabbitmq("user", &with(client(number), json!({"password": long_token})))
                .await?,
            "allow"
        );
    }
    cluster.isolate(3, Fault::Slow(BYTES_PER_SECOND));
    for number in 0..100 {
        wait_for("the login at node 3", async || {
            Ok(third.may_route(&client(number), "own").await?.then_some(()))
        })
        .await?;
    }
    cluster.passed()
}
