//! Revoked clients are disconnected: by the plugin of Mosquitto, and through the APIs of other brokers.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use cluster_tests::calls::{delete_authenticator, set_algorithm, transfer_leadership};
use cluster_tests::mqtt::{Connect, MqttClient};
use cluster_tests::servers::Mosquitto;
use cluster_tests::token_fixtures::hs256_token;
use cluster_tests::{Options, isolated_command, node_binary, wait_for};
use portcullis_model::auth::{Clock as _, SystemClock, Timestamp};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Child;

use super::fleets::plugin_lines;
use super::setup::AdapterTest;
use crate::command_line::shell::Shell;

/// Cuts off a client in each way, while another one stays connected. Prints how long each took after its command.
pub(super) async fn check_disconnects(test: &AdapterTest, broker: SocketAddr, knows_subjects: bool) -> Result<()> {
    let shell = Shell::new(&test.cluster, 1)?;
    let connect = async |login: Connect<'_>| -> Result<MqttClient> {
        wait_for("a login", async || login.attempt(broker).await).await
    };
    let mut bystander = connect(Connect::new("root", "pw")).await?;
    bystander.subscribe("devices/#").await?;
    // RabbitMQ lists a connection only after some seconds.
    let older = connect(Connect {
        client_id: "older",
        ..Connect::new("root", "pw")
    })
    .await?;
    let token = hs256_token(&json!({"sub": "thief"}));
    let mut cases = vec![
        ("u1", "pw", "user disable u1"),
        ("idp|[1]^", "pw", "user disable idp|[1]^"),
        ("u2", "pw", "user delete u2"),
        ("u3", "pw", "user rotate u3 --generate --overlap 0s"),
        ("u4", "pw", "ban add --client-id u4"),
        ("joe", &token, "ban add --username joe"),
    ];
    cases.extend(knows_subjects.then_some(("max", &*token, "ban add --username thief")));
    for (name, password, command) in cases {
        if password == "pw" {
            shell
                .text(&format!("user create {name} --password-stdin <<< pw"))
                .await?;
        }
        let will = format!("devices/{name}/gone");
        let client = connect(Connect {
            will_topic: knows_subjects.then_some(&will),
            ..Connect::new(name, password)
        })
        .await?;
        shell.text(command).await?;
        let started = Instant::now();
        client.closed().await.with_context(|| command)?;
        println!("{command}: disconnected after {:.2?}", started.elapsed());
    }
    shell.text("ban add --client-id older").await?;
    let started = Instant::now();
    older.closed().await?;
    println!(
        "ban of an older connection: disconnected after {:.2?}",
        started.elapsed()
    );
    assert!(
        bystander.received_topics().await?.is_empty(),
        "a revoked client has sent its will"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mosquitto_disconnects_revoked_clients_while_a_node_is_frozen() -> Result<()> {
    let test = AdapterTest::start_with(Options::new(node_binary!(), 3)).await?;
    let (client, shell) = (test.cluster.client(1).await?, Shell::new(&test.cluster, 1)?);
    set_algorithm(&client, json!({"name": "sha256"})).await?;
    transfer_leadership(&client, 1).await?;
    let broker = Mosquitto::start(&plugin_lines(&test)?).await?;
    let token = hs256_token(&json!({}));
    let mut holder = Connect::new("holder", &token)
        .attempt(broker.address())
        .await?
        .context("refused")?;
    test.cluster.node(3)?.pause()?;
    tokio::try_join!(
        check_disconnects(&test, broker.address(), true),
        check_expiry(broker.address(), true)
    )?;
    holder.ping().await?;
    let mut last = Connect::new("root", "pw")
        .attempt(broker.address())
        .await?
        .context("refused")?;
    delete_authenticator(&client, "jwt").await?;
    holder.closed().await?;
    last.ping().await?;
    shell.text("ban add --address 127.0.0.0/8").await?;
    last.closed().await?;
    test.cluster.node(3)?.resume()?;
    test.passed()
}

/// Whether a client whose token has expired is disconnected. Prints how long that took.
pub(super) async fn check_expiry(broker: SocketAddr, is_disconnected: bool) -> Result<()> {
    let end = Timestamp((SystemClock.now().0 / 1000 + 5) * 1000);
    let token = hs256_token(&json!({"exp": end.0 / 1000}));
    let mut client = Connect::new("expiring", &token)
        .attempt(broker)
        .await?
        .context("refused")?;
    if is_disconnected {
        client.closed().await?;
        println!(
            "expiry: disconnected after {} ms",
            SystemClock.now().0.saturating_sub(end.0)
        );
        return Ok(());
    }
    wait_for("the expiry", async || {
        Ok((SystemClock.now() > end.plus(Duration::from_secs(3))).then_some(()))
    })
    .await?;
    client.ping().await
}

/// NATS asks only at the login, so a revoked client stays connected.
pub(super) async fn check_clients_stay(test: &AdapterTest, broker: SocketAddr) -> Result<()> {
    let shell = Shell::new(&test.cluster, 1)?;
    shell.text("user create stays --password-stdin <<< pw").await?;
    let mut client = wait_for("a login", async || Connect::new("stays", "pw").attempt(broker).await).await?;
    client.subscribe("devices/stays/#").await?;
    shell
        .script("user rotate stays --generate --overlap 0s\nuser disable stays\nban add --username stays --wait")
        .await?;
    assert!(super::mqtt::publish(broker, super::setup::SUPERUSER, "devices/stays/a").await?);
    assert!(client.next_topic().await?.starts_with("devices/stays/a"));
    Ok(())
}

/// Starts `revocations follow` at a stopped node and all others, and waits for its first line.
pub(super) async fn follow(test: &mut AdapterTest, broker: &str, api: SocketAddr, credentials: &str) -> Result<Child> {
    test.write("credentials", credentials)?;
    let endpoints = format!("http://{},http://{}", test.ports.take()?, test.cluster.node(1)?.api);
    let line = format!(
        "revocations follow --endpoint {endpoints} --disconnect {broker} --broker-url http://{api} \
         --broker-credentials-file credentials --check-every 1h"
    );
    let mut command = isolated_command(node_binary!());
    let mut follower = command
        .args(line.split(' '))
        .env("PORTCULLIS_API_KEY", &test.key)
        .current_dir(&test.folder)
        .stdout(Stdio::piped())
        .stderr(File::create(test.folder.path().join("follow.log"))?)
        .kill_on_drop(true)
        .spawn()?;
    let first = BufReader::new(follower.stdout.as_mut().context("no output")?)
        .lines()
        .next_line()
        .await?;
    assert_eq!(
        serde_json::from_str::<Value>(&first.context("no line")?)?["checkEverybody"],
        true
    );
    Ok(follower)
}

/// Waits until the command that [`follow`] has started prints this text, and returns all its messages.
pub(super) async fn follower_says(test: &AdapterTest, text: &str) -> Result<String> {
    wait_for(text, async || {
        let messages = fs::read_to_string(test.folder.path().join("follow.log"))?;
        anyhow::ensure!(messages.contains(text), "the command has printed: {messages}");
        Ok(Some(messages))
    })
    .await
}
