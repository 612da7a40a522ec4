//! Mosquitto keeps a ticket for each connection, and disconnects clients that are cut off.

use std::net::SocketAddr;
use std::process::Stdio;

use anyhow::{Context as _, Result};
use cluster_tests::TIMEOUT;
use cluster_tests::mqtt::{Connect, MqttClient};
use cluster_tests::servers::{Mosquitto, find};
use cluster_tests::token_fixtures::hs256_token;
use serde_json::json;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Command;

use super::fleets::plugin_lines;
use super::setup::AdapterTest;
use crate::command_line::shell::Shell;
use crate::logins::certificates::Certificates;

async fn connect(broker: SocketAddr, username: &str, password: &str) -> Result<MqttClient> {
    Connect::new(username, password)
        .attempt(broker)
        .await?
        .context("refused")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_with_the_same_names_at_two_brokers_keep_their_own_rights() -> Result<()> {
    let test = AdapterTest::start().await?;
    let shell = Shell::new(&test.cluster, 1)?;
    shell
        .script(
            "
        rules set 'allow all ${namespace}/#' 'allow all open'
        rules set --namespace acme 'allow all acme/more'
        user create pump --password-stdin <<< pw",
        )
        .await?;
    let lines = plugin_lines(&test)? + "plugin_opt_cache_ms 0\n";
    let (one, two, three) = tokio::try_join!(
        Mosquitto::start(&lines),
        Mosquitto::start(&lines),
        Mosquitto::start(&lines)
    )?;
    let token_of = |namespace| hs256_token(&json!({"client_attrs": {"tns": namespace}}));
    let mut user = connect(one.address(), "pump", "pw").await?;
    let mut of_acme = connect(two.address(), "pump", &token_of("acme")).await?;
    let mut of_zeta = connect(three.address(), "pump", &token_of("zeta")).await?;
    for (client, expected) in [
        (&mut user, [false, false]),
        (&mut of_acme, [true, false]),
        (&mut of_zeta, [false, true]),
    ] {
        assert_eq!(
            [
                client.may_subscribe("acme/x").await?,
                client.may_subscribe("zeta/x").await?
            ],
            expected
        );
    }

    shell.text("user disable pump --wait").await?;
    user.closed().await?;
    assert!(of_acme.may_subscribe("open").await?);
    shell.text("namespace delete acme --yes").await?;
    of_acme.closed().await?;
    assert!(connect(two.address(), "pump", &token_of("acme")).await.is_err());
    assert!(of_zeta.may_subscribe("open").await?);

    shell.text("rules set --namespace acme 'allow all acme/more'").await?;
    let of_acme = connect(two.address(), "pump", &token_of("acme")).await?;
    shell.text("authenticator purge-cache jwt").await?;
    tokio::try_join!(of_acme.closed(), of_zeta.closed())?;
    let of_zeta = connect(three.address(), "pump", &token_of("zeta")).await?;
    shell.text("authenticator disable jwt").await?;
    of_zeta.closed().await?;
    test.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_banned_client_is_disconnected_if_mosquitto_has_taken_its_name_from_a_certificate() -> Result<()> {
    let mut test = AdapterTest::start().await?;
    let shell = Shell::new(&test.cluster, 1)?;
    let tls = test.ports.take()?;
    let files = Certificates::create(&shell).await?;
    let [trusted, own, key, stranger] =
        ["ca.crt", "server.crt", "device.key", "stranger.crt"].map(|name| files.path(name));
    let listener = format!(
        "listener {} 127.0.0.1\ncafile {trusted}\ncertfile {own}\nkeyfile {key}\nrequire_certificate true\nuse_identity_as_username true",
        tls.port()
    );
    let _broker = Mosquitto::start(&(plugin_lines(&test)? + listener.as_str())).await?;
    let arguments = format!(
        "-h 127.0.0.1 -p {} --cafile {trusted} --key {key} --cert {stranger} -d -t devices/stranger/#",
        tls.port()
    );
    let mut subscriber = Command::new(find("stdbuf", "coreutils")?)
        .arg("-oL")
        .arg(find("mosquitto_sub", "mosquitto-clients")?)
        .args(arguments.split(' '))
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let mut lines = BufReader::new(subscriber.stdout.take().context("no output")?).lines();
    // The client connects again after the broker has closed its connection, and gives up when its subscription is denied.
    let mut next_result = async || {
        while let Some(line) = tokio::time::timeout(TIMEOUT, lines.next_line()).await?? {
            if let Some((_, result)) = line.strip_prefix("Subscribed").and_then(|rest| rest.rsplit_once(' ')) {
                return anyhow::Ok(result.to_owned());
            }
        }
        Ok("the client has ended".to_owned())
    };
    assert_eq!(next_result().await?, "0");
    shell.text("ban add --username stranger").await?;
    assert_ne!(next_result().await?, "0");
    test.passed()
}
