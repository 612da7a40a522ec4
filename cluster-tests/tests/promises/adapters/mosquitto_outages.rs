//! Only a fresh decision deletes a message, and returning devices keep their way in through changes and outages.

use std::time::Duration;

use anyhow::{Context as _, Result};
use cluster_tests::calls::{create_user, set_algorithm};
use cluster_tests::device::DeviceSettings;
use cluster_tests::mqtt::{Connect, MqttClient};
use cluster_tests::proxy::{Fault, Proxy};
use cluster_tests::servers::{Mosquitto, Nginx};
use cluster_tests::token_fixtures::hs256_token;
use cluster_tests::{let_pass, wait_for};
use jiff::Timestamp;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;

use super::fleets::plugin_lines_for;
use super::mosquitto_undecided::{BrokerTest, PASSWORD, wait_for_disconnect};

const BRIDGING: &str = "plugin_opt_cache_ms 500\nplugin_opt_stale_ms 600000\n";
/// Without a node, no list of [`BRIDGING`] is fresh after this time.
const UNTIL_STALE: Duration = Duration::from_millis(1200);
const ADMIT: &str = "settings set --admit-during-outage true";

impl BrokerTest {
    /// Returns when the plugin has fetched 250 leases for each round. Each disconnect needs two polls.
    async fn wait_for_polls(&self, rounds: usize) -> Result<()> {
        for _ in 0..=rounds {
            let device = self.connect_once(Connect::new("other", PASSWORD)).await?;
            self.shell.text("user disable other").await?;
            device.closed().await?;
            self.shell.text("user enable other").await?;
        }
        Ok(())
    }

    async fn begin_outage(&mut self) -> Result<()> {
        self.test.stop_nodes().await?;
        let_pass(UNTIL_STALE).await;
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_offline_session_queues_again_when_its_ban_has_run_out() -> Result<()> {
    let test = BrokerTest::with("plugin_opt_stale_ms 600000").await?;
    let root = test.root().connect().await?;
    let app = test.device("app").subscribing_to("data/#").connect().await?;
    app.leave().await?;
    test.shell.text("ban add --username app --for 3s").await?;
    let_pass(Duration::from_millis(3100)).await;
    root.publish_all("data/cmd", 0..5).await?;
    app.come_back();
    app.receive_all(0..5).await?;
    test.passed().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_subscriber_returns_again_and_again_in_an_outage_behind_a_proxy() -> Result<()> {
    let mut test = BrokerTest::with("").await?;
    test.shell.text(ADMIT).await?;
    let address = test.test.ports.take()?;
    let _proxy = Nginx::balance(address, &[test.test.node]).await?;
    test.broker = Mosquitto::start(&(plugin_lines_for(&test.test, &[address])? + BRIDGING)).await?;
    let root = test.root().connect().await?;
    let app = test.device("app").subscribing_to("data/#").connect().await?;
    let login = Connect::new("meter", PASSWORD);
    let _replaced = test.connect_once(login).await?;
    test.wait_for_polls(1).await?;
    test.begin_outage().await?;

    for first in [0, 2, 4] {
        root.publish_all("data/cmd", first..first + 1).await?;
        app.receive_all(0..first + 1).await?;
        app.leave().await?;
        root.publish_all("data/cmd", first + 1..first + 2).await?;
        app.come_back();
        app.receive_all(0..first + 2).await?;

        let mut meter = test.connect_once(login).await?;
        assert!(meter.may_subscribe("data/own/+").await?);
        assert!(!meter.may_subscribe("#").await?);
    }
    test.passed().await
}

async fn receive_own_message(device: &mut MqttClient, name: &str) -> Result<()> {
    let mut messages = cluster_tests::mqtt::Messages::default();
    messages.add(&format!("data/{name}"), b"");
    device.send_all(&messages).await?;
    assert_eq!(device.next_topic().await?, format!("data/{name}"));
    Ok(())
}

/// Half of the devices are connected when the outage begins. Two of three have a session, and the others subscribe each time.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_thousand_devices_return_three_times_after_a_change_and_a_restart() -> Result<()> {
    let mut test = BrokerTest::with(BRIDGING).await?;
    test.shell.text(ADMIT).await?;
    let client = test.test.cluster.client(1).await?;
    let names: Vec<_> = (0..1000).map(|number| format!("pump-{number}")).collect();
    let login_of = |number: usize| Connect {
        keeps_session: !number.is_multiple_of(3),
        ..Connect::new(&names[number], PASSWORD)
    };
    let mut connected = Vec::new();
    for (number, name) in names.iter().enumerate() {
        create_user(&client, name, PASSWORD).await?;
        let mut device = test.connect_once(login_of(number)).await?;
        device.subscribe(&format!("data/{name}")).await?;
        if number % 2 == 0 {
            connected.push(device);
        }
    }
    test.shell
        .script("rules set --group unrelated 'allow all other'\ncluster rotate-root-key")
        .await?;
    test.connect_once(Connect::new("meter", PASSWORD)).await?;
    test.shell.text("user disable meter").await?;
    test.test.stop_nodes().await?;
    test.test.cluster.start_all()?;
    test.test.cluster.ready().await?;
    test.wait_for_polls(8).await?;
    test.begin_outage().await?;

    for round in 1..=3 {
        for (number, name) in names.iter().enumerate() {
            let login = login_of(number);
            let device = login.attempt(test.broker.address()).await?;
            let mut device = device.with_context(|| format!("{name} stays out in round {round}"))?;
            if !login.keeps_session {
                device.subscribe(&format!("data/{name}")).await?;
            }
            receive_own_message(&mut device, name).await?;
        }
    }
    assert!(!test.admits(Connect::new("meter", PASSWORD)).await?);
    test.passed().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_login_that_has_needed_a_retry_or_a_new_hash_is_repeated_in_an_outage() -> Result<()> {
    let mut test = BrokerTest::with(&format!("{BRIDGING}plugin_opt_timeout_ms 50")).await?;
    test.shell.text(ADMIT).await?;
    let client = test.test.cluster.client(1).await?;
    set_algorithm(&client, json!({"name": "bcrypt", "salt_rounds": 11})).await?;
    create_user(&client, "slow", PASSWORD).await?;
    let mut devices = Vec::new();
    for name in ["slow", "meter"] {
        let settings = DeviceSettings {
            is_mqtt_5: true,
            ..test.device(name)
        };
        devices.push(settings.connect().await?);
    }
    test.wait_for_output("user get meter", "bcrypt").await?;
    test.wait_for_polls(1).await?;
    test.begin_outage().await?;
    for device in devices {
        device.leave().await?;
        device.come_back();
        device.ready().await?;
    }
    test.passed().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changes_cost_no_message_while_a_source_is_down() -> Result<()> {
    let test = BrokerTest::with(BRIDGING).await?;
    let source = test.add_listed_source("1s").await?;
    let root = test.root().connect().await?;
    let app = test.device("app").subscribing_to("data/#").connect().await?;
    let concerned = test.device("meter").subscribing_to("data/#").connect().await?;
    source.set_down(true);
    let_pass(Duration::from_secs(4)).await;
    let changes = "rules set --group unrelated 'allow all other'\nuser update meter --rule 'deny all secret'";
    let flow = async {
        for number in 0..300 {
            root.publish("data/cmd", number);
            let_pass(Duration::from_millis(10)).await;
        }
    };
    tokio::join!(test.shell.script(changes), flow).0?;
    wait_for_disconnect(&concerned).await?;
    app.receive_all(0..300).await?;
    assert_eq!(app.record().logins.len(), 1);
    source.set_down(false);
    concerned.receive_all(0..300).await?;
    test.passed().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn max_stale_bridges_a_source_that_hangs() -> Result<()> {
    let test = BrokerTest::with("").await?;
    let source = test.add_listed_source("1s").await?;
    test.shell.script("authenticator update acl --set max_stale=1h").await?;
    let question = "authorize --username meter publish data/kwh";
    wait_for("an answer", async || test.shell.text(question).await.map(Some)).await?;
    source.server.set_delay(Duration::from_secs(600));
    let_pass(UNTIL_STALE).await;
    for _ in 0..3 {
        test.shell.text(&format!("--timeout 4s {question}")).await?;
    }
    test.wait_for_output("authenticator status acl", "old answers").await?;
    test.passed().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_message_after_a_restore_arrives() -> Result<()> {
    let mut test = BrokerTest::with(BRIDGING).await?;
    let app = test.device("app").subscribing_to("data/#").connect().await?;
    for number in 0..4 {
        test.test.stop_and_restore().await?;
        let_pass(UNTIL_STALE).await;
        let settings = DeviceSettings {
            retry_interval: Duration::from_millis(5),
            ..test.root()
        };
        let sender = settings.start();
        test.test.cluster.start_all()?;
        sender.publish_all("data/cmd", number..number + 1).await?;
        app.receive_all(0..number + 1).await?;
        test.wait_for_polls(0).await?;
        app.ready().await?;
    }
    test.passed().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_that_need_not_disconnect_keeps_its_topics_in_an_outage() -> Result<()> {
    let mut test = BrokerTest::with(BRIDGING).await?;
    test.shell
        .text("authenticator update jwt --set disconnect_after_expire=false")
        .await?;
    let token = hs256_token(&json!({"exp": Timestamp::now().as_second() + 5}));
    let mut device = test.connect_once(Connect::new("joe", &token)).await?;
    device.subscribe("data/joe").await?;
    test.begin_outage().await?;
    let_pass(Duration::from_secs(5)).await;
    receive_own_message(&mut device, "joe").await?;
    test.passed().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broker_that_has_stood_still_has_no_outage() -> Result<()> {
    let mut test = BrokerTest::with("").await?;
    test.shell.text(ADMIT).await?;
    let link = Proxy::open(test.test.node).await?;
    test.broker = Mosquitto::start(&(plugin_lines_for(&test.test, &[link.address()])? + BRIDGING)).await?;
    let login = Connect::new("meter", PASSWORD);
    test.connect_once(login).await?;
    test.wait_for_polls(1).await?;

    // Each poll now lasts until the next one is due, so the broker stops during a poll.
    link.set(Fault::Delay(Duration::from_millis(200)));
    let_pass(UNTIL_STALE).await;
    let broker = Pid::from_raw(test.broker.pid()?).context("no process")?;
    kill_process(broker, Signal::STOP)?;
    test.shell.text("user disable meter --wait").await?;
    let_pass(UNTIL_STALE).await;
    kill_process(broker, Signal::CONT)?;
    assert!(!test.admits(login).await?);
    test.passed().await
}
