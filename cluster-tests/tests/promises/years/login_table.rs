//! Forgetting a login gives its client no rights.

use anyhow::{Result, ensure};
use cluster_tests::calls::{create_authenticator, set_rules};
use cluster_tests::guesses::metric;
use cluster_tests::proxy::Fault;
use cluster_tests::token_fixtures::{hs256_authenticator, hs256_token};
use cluster_tests::{Options, node_binary};
use serde_json::json;

use super::fixture::{AgeingCluster, DAY, limited_token};

/// Connects the clients `busy` and `idle` with tokens that deny a topic of the chain.
pub(super) async fn connect_limited_clients(test: &AgeingCluster) -> Result<()> {
    let client = test.cluster.client(1).await?;
    create_authenticator(&client, hs256_authenticator()).await?;
    set_rules(&client, "", &["allow all data/#"]).await?;
    for name in ["busy", "idle"] {
        ensure!(test.connect(1, name, name, &limited_token(name)).await?);
    }
    Ok(())
}

/// Fills about a fifth of a MiB with logins of new client IDs.
pub(super) async fn connect_newcomers(test: &AgeingCluster, id: u64, round: u64) -> Result<()> {
    let rule = json!({"permission": "allow", "action": "publish", "topic": "long".repeat(200)});
    let token = hs256_token(&json!({"sub": "app", "exp": 4_102_444_800_u64, "acl": vec![rule; 10]}));
    for number in 0..25 {
        ensure!(
            test.connect(id, "app", &format!("app-{round}-{number}"), &token)
                .await?
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_table_keeps_the_busy_client_and_refuses_the_idle_one() -> Result<()> {
    let options = Options::new(node_binary!(), 1).set("node", "remembered_logins_mib", 1);
    let mut test = AgeingCluster::start(options).await?;
    connect_limited_clients(&test).await?;
    for round in 0..12 {
        connect_newcomers(&test, 1, round).await?;
        assert!(test.may_publish(1, "busy", "own").await?, "round {round}");
    }
    assert!(metric(&test.cluster, 1, "portcullis_remembered_logins_dropped_total").await? > 100.0);
    test.wait_for_finding(1, "the table of login records is full").await?;
    test.wait_for_finding(1, "its clients without a login record are denied")
        .await?;

    test.restart(&[1]).await?;
    test.cluster.add_learner(2).await?;
    for id in [1, 2] {
        assert!(!test.may_publish(id, "idle", "own").await?, "the login is still there");
        assert!(!test.may_publish(id, "idle", "data/valve").await?);
        assert!(test.may_publish(id, "busy", "own").await?);
    }
    assert!(test.connect(1, "idle", "idle", &limited_token("idle")).await?);
    assert!(test.may_publish(1, "idle", "own").await?);
    test.cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_that_was_idle_for_months_gains_no_topic() -> Result<()> {
    let mut test = AgeingCluster::start(Options::new(node_binary!(), 1)).await?;
    connect_limited_clients(&test).await?;
    test.advance(DAY * 100).await?;
    test.restart(&[1]).await?;
    assert!(!test.may_publish(1, "idle", "data/valve").await?);
    assert!(test.may_publish(1, "admitted-by-its-broker", "data/valve").await?);

    // The clock was wrong.
    test.advance(DAY * -100).await?;
    assert!(test.may_publish(1, "idle", "own").await?);
    test.cluster.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_node_does_not_guess_while_it_copies_the_logins() -> Result<()> {
    let mut test = AgeingCluster::start(Options::new(node_binary!(), 1).with_spare_nodes(1)).await?;
    connect_limited_clients(&test).await?;
    // These logins fill the link for three minutes, and the last one comes behind them.
    for round in 0..30 {
        connect_newcomers(&test, 1, round).await?;
    }
    assert!(test.connect(1, "last", "last", &limited_token("last")).await?);
    test.cluster.isolate(2, Fault::Slow(32_000));
    test.cluster.add_learner(2).await?;
    let answer = test.ask_once(2, "last", "data/valve").await;
    assert!(answer.unwrap_err().to_string().contains("503"));
    assert!(test.may_publish(2, "busy", "own").await?);

    test.cluster.heal();
    assert!(!test.may_publish(2, "last", "data/valve").await?);
    assert!(test.may_publish(2, "admitted-by-its-broker", "data/valve").await?);
    test.cluster.passed()
}
