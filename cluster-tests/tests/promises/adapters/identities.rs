//! Clients of Mosquitto whose identity is not the user name that they send.

use anyhow::{Context as _, Result};
use cluster_tests::mqtt::{Connect, MqttClient};
use cluster_tests::servers::Mosquitto;
use cluster_tests::token_fixtures::hs256_token;
use serde_json::json;

use super::fleets::plugin_lines;
use super::setup::{AdapterTest, SUPERUSER};
use crate::shell::Shell;

/// Connects, and returns the client with those of the topics that it may publish to.
async fn published(broker: &Mosquitto, connect: Connect<'_>, topics: &[&str]) -> Result<(MqttClient, Vec<String>)> {
    let mut observer = Connect::new(SUPERUSER.0, SUPERUSER.1)
        .attempt(broker.address())
        .await?
        .context("refused")?;
    observer.subscribe("#").await?;
    let mut client = connect.attempt(broker.address()).await?.context("refused")?;
    for topic in topics {
        client.publish(topic).await?;
    }
    Ok((client, observer.received_topics().await?))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn claims_give_a_client_its_name_and_groups_and_a_ban_finds_it() -> Result<()> {
    let test = AdapterTest::start().await?;
    let shell = Shell::new(&test.cluster, 1)?;
    shell
        .script("authenticator update jwt --set username_claim=device --set groups_claim=roles")
        .await?;
    shell
        .script("rules set --group meters 'allow publish readings'")
        .await?;
    let broker = Mosquitto::start(&plugin_lines(&test)?).await?;

    let token = hs256_token(&json!({"device": "m1", "roles": ["meters"]}));
    let topics = ["devices/ada/state", "devices/m1/state", "readings"];
    let (client, allowed) = published(&broker, Connect::new("ada", &token), &topics).await?;
    assert_eq!(allowed, topics[1..]);
    shell.script("ban add --username m1").await?;
    client.closed().await?;
    test.passed()
}
