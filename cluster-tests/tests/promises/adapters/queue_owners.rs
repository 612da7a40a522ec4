//! RabbitMQ's questions about the queues that it has named, at several nodes. `more_programs` has the test with RabbitMQ itself.

use anyhow::Result;
use cluster_tests::token_fixtures::hs256_token;
use cluster_tests::{Options, TIMEOUT, node_binary, wait_for};
use serde_json::json;

use super::setup::AdapterTest;
use crate::command_line::shell::Shell;

/// Repeats the question while the node cannot decide.
async fn is_allowed(test: &AdapterTest, node: u64, path: &str, form: String) -> Result<bool> {
    let url = format!("http://{}/rabbitmq/{path}", test.cluster.node(node)?.adapters);
    wait_for("a decision", async || {
        let request = reqwest::Client::new().post(&url).bearer_auth(&test.key);
        let response = request.body(form.clone()).send().await?.error_for_status()?;
        Ok(Some(response.text().await? == "allow"))
    })
    .await
}

async fn may(test: &AdapterTest, node: u64, user: &str, permission: &str) -> Result<bool> {
    let form = format!("username={user}&vhost=%2F&resource=queue&name=amq.gen-x1&permission={permission}");
    is_allowed(test, node, "resource", form).await
}

async fn check_only_ann_has_the_queue(test: &AdapterTest) -> Result<()> {
    for node in [1, 2] {
        wait_for("the owner", async || {
            Ok(may(test, node, "ann", "read").await?.then_some(()))
        })
        .await?;
        for permission in ["configure", "write", "read"] {
            assert!(!may(test, node, "ada", permission).await?, "{node} {permission}");
            assert!(may(test, node, "ann", permission).await?, "{node} {permission}");
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_named_queue_belongs_to_its_user_at_every_node_and_after_a_restart() -> Result<()> {
    let mut test = AdapterTest::start_with(Options::new(node_binary!(), 2)).await?;
    let shell = Shell::new(&test.cluster, 1)?;
    shell.text("user create ann --password-stdin <<< pw").await?;
    test.cluster.agree().await?;
    assert!(is_allowed(&test, 1, "user", "username=ann&password=pw".to_owned()).await?);
    assert!(
        !may(&test, 1, "ada", "read").await?,
        "only a declaration makes an owner"
    );
    assert!(may(&test, 1, "ann", "configure").await?);
    check_only_ann_has_the_queue(&test).await?;

    for node in [1, 2] {
        test.cluster.node(node)?.terminate()?;
    }
    for node in [1, 2] {
        test.cluster.node_mut(node)?.exited(TIMEOUT).await?;
    }
    test.cluster.start_all()?;
    test.cluster.ready().await?;
    check_only_ann_has_the_queue(&test).await?;

    shell
        .text("rules set --username ada 'allow subscribe $queue/amq/+'")
        .await?;
    shell.text("ban add --username ann").await?;
    test.cluster.agree().await?;
    assert!(may(&test, 1, "ada", "read").await?);
    assert!(!may(&test, 1, "ada", "configure").await?);
    assert!(!may(&test, 1, "ann", "read").await?);

    shell.text("ban remove --username ann").await?;
    test.cluster.agree().await?;
    assert!(may(&test, 1, "ann", "read").await?);
    let token = hs256_token(&json!({"sub": "max"}));
    assert!(is_allowed(&test, 1, "user", format!("username=ann&password={token}")).await?);
    assert!(
        !may(&test, 1, "ann", "read").await?,
        "the name can now mean another client"
    );
    test.passed()
}
