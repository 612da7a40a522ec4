//! Only a fresh decision deletes a message, and returning devices keep their way in through changes and outages.

use std::time::Duration;

use anyhow::{Context as _, Result};
use cluster_tests::auth_server::{AuthServer, Reply, Request};
use cluster_tests::calls::{create_authenticator, create_user, set_algorithm, set_rules};
use cluster_tests::device::DeviceSettings;
use cluster_tests::mqtt::{Connect, MqttClient};
use cluster_tests::proxy::{Fault, Proxy};
use cluster_tests::servers::{Mosquitto, Nginx};
use cluster_tests::token_fixtures::hs256_token;
use cluster_tests::{let_pass, wait_for};
use jiff::Timestamp;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;

use super::changed_plugin::SourceChange;
use super::fleets::{plugin_lines, plugin_lines_for};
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_decision_of_a_node_ends_an_outage() -> Result<()> {
    let mut test = BrokerTest::with("").await?;
    test.shell.text(ADMIT).await?;
    let link = Proxy::open(test.test.node).await?;
    let lines = plugin_lines_for(&test.test, &[link.address()])? + BRIDGING;
    test.broker = Mosquitto::start(&(lines + "plugin_opt_timeout_ms 10000")).await?;
    let login = Connect::new("meter", PASSWORD);
    test.connect_once(login).await?;
    test.wait_for_polls(1).await?;

    // This is too slow for a poll, but not for a login.
    link.set(Fault::Delay(Duration::from_secs(1)));
    let_pass(2 * UNTIL_STALE).await;
    test.shell.text("user disable meter --wait").await?;
    let mut newcomer = Connect::new("app", PASSWORD).send(test.broker.address()).await?;
    let_pass(UNTIL_STALE).await;
    assert!(!test.admits(login).await?);
    assert_eq!(newcomer.reason_code().await?, Some(0));
    test.passed().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_login_that_a_change_overtakes_keeps_its_queue() -> Result<()> {
    let test = BrokerTest::with("").await?;
    let backend = AuthServer::start(|_| Reply::json(json!({"result": "allow"}))).await?;
    let body = json!({"username": "${username}", "password": "${password}"});
    let settings = json!({"method": "post", "url": backend.url(), "body": body});
    let authenticator = json!({"id": "web", "mechanism": "password_based", "backend": "http", "settings": settings});
    create_authenticator(&test.test.cluster.client(1).await?, authenticator).await?;
    let pump = test.device("pump").subscribing_to("data/#").connect().await?;
    pump.leave().await?;
    test.root().start().publish_all("data/cmd", 0..5).await?;

    test.shell.script("authenticator purge-cache web").await?;
    backend.set_delay(Duration::from_secs(1));
    let requests = backend.requests().len();
    pump.come_back();
    wait_for("the login", async || {
        Ok((backend.requests().len() > requests).then_some(()))
    })
    .await?;
    test.shell.script("authenticator purge-cache web").await?;
    pump.receive_all(0..5).await?;
    test.passed().await
}

#[derive(Clone, Copy, Debug)]
enum Wait {
    ForLogin,
    ForTopic,
}

/// The options would let the broker wait for longer than this test does.
async fn check_disconnect_despite(wait: Wait, fault: Fault, test: &BrokerTest, lines: &str) -> Result<()> {
    let link = Proxy::open(test.test.node).await?;
    let lines = lines.replace(&test.test.node.to_string(), &link.address().to_string());
    let options = "plugin_opt_stale_ms 1000\nplugin_opt_timeout_ms 60000\nplugin_opt_pause_ms 60000\n";
    let broker = Mosquitto::start(&(lines + options)).await?;
    let device = |name| DeviceSettings::new(broker.address(), name, PASSWORD);
    let app = device("app").subscribing_to("data/#").connect().await?;
    let meter = device("meter").connect().await?;
    let_pass(UNTIL_STALE).await;

    link.set(fault);
    let _newcomer = match wait {
        Wait::ForLogin => Some(device("other").start()),
        Wait::ForTopic => {
            meter.publish("data/kwh", 0);
            None
        }
    };
    let disconnect = wait_for_disconnect(&app).await;
    disconnect.with_context(|| format!("{wait:?} with {fault:?}"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_wait_keeps_a_subscriber_connected_beyond_its_list() -> Result<()> {
    let test = BrokerTest::with("").await?;
    let _source = test
        .add_source(json!({"topic": "${topic}"}), json!({"ttl": "1m"}))
        .await?;
    let lines = plugin_lines_for(&test.test, &[test.test.node])?;
    tokio::try_join!(
        check_disconnect_despite(Wait::ForLogin, Fault::Silence, &test, &lines),
        check_disconnect_despite(Wait::ForTopic, Fault::Silence, &test, &lines),
        check_disconnect_despite(Wait::ForTopic, Fault::Cut, &test, &lines),
    )?;
    test.passed().await
}

/// Lets devices visit whose lists together exceed the plugin's memory for absent ones. Returns whether the first one gets in
/// during an outage. The last one must.
async fn keeps_first_of_many(first_rule: &str) -> Result<bool> {
    const DEVICES: usize = 60;
    let smaller_limit = SourceChange {
        file: "leases.c",
        old: "MAX_OFFLINE_BYTES (192 << 20)",
        new: "MAX_OFFLINE_BYTES (192 << 10)",
    };
    let built = smaller_limit.build()?;
    let mut test = BrokerTest::start(1, |test| {
        let lines = plugin_lines(test)? + BRIDGING;
        std::fs::copy(
            built.path().join("portcullis.so"),
            test.folder.path().join("portcullis.so"),
        )?;
        Ok(lines)
    })
    .await?;
    test.shell.text(ADMIT).await?;
    let long_rules: Vec<_> = (0..10).map(|number| format!("allow all {number:0500}")).collect();
    let mut rules = vec![first_rule];
    rules.extend(long_rules.iter().map(String::as_str));
    set_rules(&test.test.cluster.client(1).await?, "", &rules).await?;
    // All visits can fit between two polls, and only a poll brings the setting to the broker.
    test.wait_for_polls(0).await?;
    let ids: Vec<_> = (0..DEVICES).map(|number| format!("pump-{number}")).collect();
    let login_of = |number: usize| Connect {
        client_id: &ids[number],
        ..Connect::new("meter", PASSWORD)
    };
    for number in 0..DEVICES {
        test.connect_once(login_of(number)).await?.disconnect().await?;
    }
    test.begin_outage().await?;
    test.connect_once(login_of(DEVICES - 1)).await?;
    let is_kept = test.admits(login_of(0)).await?;
    test.passed().await?;
    Ok(is_kept)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn absent_devices_with_equal_rules_share_their_memory() -> Result<()> {
    assert!(keeps_first_of_many("allow all data/#").await?);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn absent_devices_with_own_rules_are_forgotten_in_their_order() -> Result<()> {
    assert!(!keeps_first_of_many("allow all data/${clientid}").await?);
    Ok(())
}

/// A mock stands for a load balancer whose polls pass while its questions fail. A real one does that only by chance.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_question_is_not_repeated_for_each_subscriber() -> Result<()> {
    const SUBSCRIBERS: usize = 20;
    let is_question = |request: &Request| request.line().contains("/authorize");
    let balancer = AuthServer::start(move |request| {
        if is_question(request) {
            return Reply::status("503 Service Unavailable");
        }
        Reply::json(json!({}))
    })
    .await?;
    let mut test = BrokerTest::with("").await?;
    let lines = plugin_lines_for(&test.test, &[test.test.node, balancer.address])?;
    test.broker = Mosquitto::start(&(lines + BRIDGING + "plugin_opt_timeout_ms 5000")).await?;
    let root = test.root().connect().await?;
    let mut subscribers = Vec::new();
    for number in 0..SUBSCRIBERS {
        let login = Connect {
            client_id: &format!("app-{number}"),
            ..Connect::new("app", PASSWORD)
        };
        let mut subscriber = test.connect_once(login).await?;
        subscriber.subscribe("data/#").await?;
        subscribers.push(subscriber);
    }
    test.begin_outage().await?;

    root.publish("data/cmd", 0);
    for subscriber in &mut subscribers {
        assert!(subscriber.next_topic().await?.starts_with("data/cmd"));
    }
    assert_eq!(balancer.requests().into_iter().filter(is_question).count(), 1);
    test.passed().await
}
