//! Two listeners have two chains, or the broker does not start.

use std::net::SocketAddr;

use anyhow::{Context as _, Result};
use cluster_tests::calls::{create_built_in, create_user_of};
use cluster_tests::device::DeviceSettings;
use cluster_tests::manual::Page;
use cluster_tests::mqtt::Connect;
use cluster_tests::servers::Mosquitto;
use cluster_tests::wait_for;
use serde_json::json;

use super::fleets::plugin_lines;
use super::mosquitto_shares::{SHARE, wait_for_log};
use super::mosquitto_undecided::{BrokerTest, PASSWORD};
use super::setup::{ADA, AdapterTest};

const REPORT: &str = "two instances of the plugin serve the same listener";

/// The manual's lines for this version of the broker, with the addresses of their two listeners.
fn documented_lines(test: &mut AdapterTest) -> Result<(String, [SocketAddr; 2])> {
    let key_word = if Mosquitto::is_2_0()? {
        "per_listener_settings"
    } else {
        "plugin_use"
    };
    let mut blocks = Page::read("docs/mosquitto.md")?.blocks.into_iter();
    let block = blocks.find(|block| block.text.contains(key_word)).context("no lines")?;
    let plugin = Mosquitto::build_plugin(test.folder.path())?;
    let [inner, public] = [test.ports.take()?, test.ports.take()?];
    let lines = block
        .text
        .replace(":7603", &format!(":{}", test.node.port()))
        .replace("listener 1884", &format!("listener {} 127.0.0.1", inner.port()))
        .replace("listener 1885", &format!("listener {} 127.0.0.1", public.port()))
        .replace("/usr/local/lib/mosquitto/portcullis.so", &plugin.to_string_lossy())
        .replace("pck_…", &format!("{}\nplugin_opt_timeout_ms 5000", test.key));
    Ok((lines, [inner, public]))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_two_listeners_of_the_manual_have_their_own_chains() -> Result<()> {
    let mut test = AdapterTest::start().await?;
    let client = test.cluster.client(1).await?;
    let users = create_built_in(&client, json!({"chain": "public"})).await?;
    create_user_of(&client, "public", &users.id, "guest", PASSWORD).await?;
    let (lines, [inner, public]) = documented_lines(&mut test)?;
    let broker = Mosquitto::start(&lines).await?;
    for (login, own, other) in [
        (Connect::new(ADA.0, ADA.1), inner, public),
        (Connect::new("guest", PASSWORD), public, inner),
    ] {
        wait_for("a login", async || login.attempt(own).await).await?;
        assert!(login.is_denied(other).await?);
    }
    assert!(!broker.log().contains(REPORT));
    broker.stop().await?;
    test.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broker_with_two_chains_for_one_listener_does_not_start() -> Result<()> {
    let mut test = AdapterTest::start().await?;
    let first = plugin_lines(&test)?;
    let second = format!("{first}plugin_opt_listener public\n");
    let listener = format!("listener {} 127.0.0.1\n", test.ports.take()?.port());
    let folder = test.folder.path();
    std::fs::copy(folder.join("portcullis.so"), folder.join("copy.so"))?;
    let as_copy = |lines: &str| lines.replace("portcullis.so", "copy.so");
    let mut mistakes = vec![
        format!("{first}{listener}{second}"),
        format!("{first}{listener}{}", as_copy(&second)),
        format!("per_listener_settings true\n{first}{second}"),
    ];
    if !Mosquitto::is_2_0()? {
        let one = first.replacen("plugin ", "plugin_load one ", 1);
        let two = second.replacen("plugin ", "plugin_load two ", 1);
        mistakes.push(format!("{one}{two}{listener}plugin_use one\nplugin_use two"));
        mistakes.push(format!("{first}{two}{listener}plugin_use two"));
        mistakes.push(format!("per_listener_settings true\n{second}global_{first}"));
    }
    for lines in mistakes {
        let error = match Mosquitto::start(&lines).await {
            Err(error) => error,
            // The end of the process has closed the first connection.
            Ok(broker) => broker
                .stop()
                .await
                .err()
                .with_context(|| format!("it starts with {lines}"))?,
        };
        assert!(format!("{error:#}").contains(REPORT), "{error:#}");
    }

    // The same chain twice does no harm.
    let broker = Mosquitto::start(&format!("{first}{listener}{}", as_copy(&first))).await?;
    wait_for_log(&broker, REPORT).await?;
    wait_for("a login", async || {
        Connect::new(ADA.0, ADA.1).attempt(broker.address()).await
    })
    .await?;
    broker.stop().await?;
    test.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Mosquitto 2.1: run cluster-tests/plugin with PORTCULLIS_TEST_MOSQUITTO"]
async fn a_session_that_has_moved_to_another_listener_loses_its_share_there() -> Result<()> {
    let mut test = BrokerTest::with("").await?;
    let (lines, [inner, public]) = documented_lines(&mut test.test)?;
    test.broker = Mosquitto::start(&format!("log_type notice\n{lines}")).await?;
    let member = |name| DeviceSettings::new(inner, name, PASSWORD).subscribing_to(SHARE);
    let app = member("app").connect().await?;
    member("other").connect().await?.leave().await?;
    let _moved = DeviceSettings::new(public, "other", PASSWORD).connect().await?;
    test.shell.text("user update other --rule 'deny all #'").await?;
    wait_for_log(&test.broker, "client other has lost the right to a shared").await?;
    app.publish_all("data/jobs", 0..20).await?;
    app.receive_all(0..20).await?;
    test.passed().await
}
