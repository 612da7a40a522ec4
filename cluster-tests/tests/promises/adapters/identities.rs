//! Clients of Mosquitto whose identity is not the user name that they send.

use anyhow::{Context as _, Result};
use cluster_tests::calls::is_allowed;
use cluster_tests::mqtt::{Connect, MqttClient};
use cluster_tests::servers::{Mosquitto, find};
use cluster_tests::token_fixtures::hs256_token;
use serde_json::json;
use tokio::process::Command;

use super::fleets::plugin_lines;
use super::setup::{AdapterTest, SUPERUSER, output_of};
use crate::command_line::shell::Shell;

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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn anonymous_clients_get_only_their_own_rules_and_no_proxy_admits_them() -> Result<()> {
    let test = AdapterTest::start().await?;
    let shell = Shell::new(&test.cluster, 1)?;
    let broker = Mosquitto::start(&plugin_lines(&test)?).await?;
    assert!(Connect::anonymous("kiosk").is_denied(broker.address()).await?);
    shell
        .script(
            r#"authenticator create -f - <<< {"mechanism": "anonymous"}
            rules set --group anonymous 'allow publish board'
            rules set --client-id kiosk 'allow publish till'
            rules set 'allow publish inside'"#,
        )
        .await?;
    let topics = ["board", "till", "inside"];
    assert_eq!(
        published(&broker, Connect::anonymous("kiosk"), &topics).await?.1,
        ["board"]
    );
    assert_eq!(shell.permission("publish inside").await?, "DENY NO_MATCH");
    assert!(Connect::new("stranger", "").is_denied(broker.address()).await?);
    assert!(
        shell
            .json("doctor")
            .await?
            .to_string()
            .contains("anonymous clients are admitted")
    );

    let http = reqwest::Client::builder().no_proxy().tls_certs_only([]).build()?;
    let visit = http
        .get(test.url("/forward-auth"))
        .header("x-portcullis-key", &test.key)
        .send()
        .await?;
    assert_eq!(visit.status(), 401);
    assert!(visit.headers()["www-authenticate"].to_str()?.contains("charset"));

    shell
        .script("authenticator update anonymous --set use_chain_rules=true")
        .await?;
    let (client, allowed) = published(&broker, Connect::anonymous("kiosk"), &topics).await?;
    assert_eq!(allowed, topics);
    shell.script("authenticator disable anonymous --yes").await?;
    client.closed().await?;
    test.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_hash_of_an_empty_password_admits_no_client() -> Result<()> {
    let test = AdapterTest::start().await?;
    let shell = Shell::new(&test.cluster, 1)?;
    let file = test.folder.path().join("passwd");
    output_of(
        Command::new(find("mosquitto_passwd", "mosquitto")?)
            .args(["-c", "-b"])
            .arg(&file)
            .args(["tracker", ""]),
    )
    .await?;
    shell
        .script(&format!("user import {}\nuser get tracker", file.display()))
        .await?;
    assert!(!is_allowed(&test.cluster.client(1).await?, "tracker", "").await?);
    test.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_forgotten_client_gets_no_rules_of_its_sent_name_if_claims_give_names() -> Result<()> {
    let test = AdapterTest::start().await?;
    let http = reqwest::Client::builder().no_proxy().tls_certs_only([]).build()?;
    let question = json!({"username": "m1", "clientid": "c", "action": "publish", "topic": "devices/m1/state"});
    let is_allowed = async || {
        let request = http
            .post(test.url("/emqx/authorize"))
            .bearer_auth(&test.key)
            .header("content-type", "application/json");
        let answer = request
            .body(question.to_string())
            .send()
            .await?
            .error_for_status()?
            .text()
            .await?;
        anyhow::Ok(answer.contains("allow"))
    };
    assert!(is_allowed().await?);
    Shell::new(&test.cluster, 1)?
        .script("authenticator update jwt --set username_claim=device")
        .await?;
    cluster_tests::wait_for("the denial", async || Ok((!is_allowed().await?).then_some(()))).await?;
    test.passed()
}
