//! A question that no node can decide now costs Mosquitto's clients no acknowledged message, no queue and no subscription.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::auth_server::{AuthServer, Reply};
use cluster_tests::calls::{create_authenticator, create_operator, create_user, set_rules, transfer_leadership};
use cluster_tests::device::{Credential, Device, DeviceSettings};
use cluster_tests::guesses::metric;
use cluster_tests::mqtt::{Connect, Messages};
use cluster_tests::proxy::Fault;
use cluster_tests::servers::Mosquitto;
use cluster_tests::token_fixtures::hs256_token;
use cluster_tests::{Options, let_pass, node_binary, wait_for};
use portcullis::wire::pb::v1::Role;
use serde_json::{Value, json};

use super::fleets::{default_plugin_lines, plugin_lines};
use super::setup::{AdapterTest, SUPERUSER};
use crate::command_line::shell::Shell;

pub(super) const PASSWORD: &str = "pencil";

/// A broker whose clients may use `data/#`. The superuser `root` needs no source.
pub(super) struct BrokerTest {
    pub(super) test: AdapterTest,
    pub(super) shell: Shell,
    pub(super) broker: Mosquitto,
}

impl BrokerTest {
    /// `lines` returns the plugin's lines.
    pub(super) async fn start(nodes: u64, lines: impl FnOnce(&AdapterTest) -> Result<String>) -> Result<Self> {
        let test = AdapterTest::start_with(Options::new(node_binary!(), nodes)).await?;
        let client = test.cluster.client(1).await?;
        set_rules(&client, "", &["allow all data/#"]).await?;
        for name in ["meter", "app", "other"] {
            create_user(&client, name, PASSWORD).await?;
        }
        test.cluster.agree().await?;
        Ok(Self {
            shell: Shell::new(&test.cluster, 1)?,
            broker: Mosquitto::start(&lines(&test)?).await?,
            test,
        })
    }

    /// The plugin waits long for a node, and has these further lines.
    pub(super) async fn with(lines: &str) -> Result<Self> {
        Self::start(1, |test| Ok(plugin_lines(test)? + lines)).await
    }

    pub(super) fn device(&self, name: &str) -> DeviceSettings {
        DeviceSettings::new(self.broker.address(), name, PASSWORD)
    }

    pub(super) fn root(&self) -> DeviceSettings {
        DeviceSettings::new(self.broker.address(), SUPERUSER.0, SUPERUSER.1)
    }

    /// Adds an HTTP source that leaves each decision to the later rules. It is asked about the values in `body`.
    pub(super) async fn add_source(&self, body: Value, cache: Value) -> Result<Source> {
        let is_down = Arc::new(AtomicBool::new(false));
        let fails = Arc::clone(&is_down);
        let server = AuthServer::start(move |_| {
            if fails.load(Ordering::Relaxed) {
                return Reply::status("503 Service Unavailable");
            }
            Reply::json(json!({"result": "ignore"}))
        })
        .await?;
        let settings = json!({"method": "post", "url": server.url(), "body": body, "cache": cache});
        let source = json!({"id": "acl", "mechanism": "rules", "backend": "http", "settings": settings});
        create_authenticator(&self.test.cluster.client(1).await?, source).await?;
        wait_for("the source", async || {
            let output = self.shell.run("authorize --username other publish data/other").await?;
            Ok(output.status.success().then_some(()))
        })
        .await?;
        Ok(Source { server, is_down })
    }

    pub(super) async fn add_listed_source(&self, ttl: &str) -> Result<Source> {
        self.add_source(json!({"username": "${username}"}), json!({"ttl": ttl}))
            .await
    }

    /// Waits until a command prints a text, whatever its exit code is.
    pub(super) async fn wait_for_output(&self, line: &str, text: &str) -> Result<()> {
        wait_for(text, async || {
            let output = self.shell.run(line).await?;
            let output = String::from_utf8([output.stdout, output.stderr].concat())?;
            ensure!(
                output.split_whitespace().collect::<Vec<_>>().join(" ").contains(text),
                "{output}"
            );
            Ok(Some(()))
        })
        .await
    }

    pub(super) async fn passed(self) -> Result<()> {
        self.broker.stop().await?;
        self.test.passed()
    }
}

pub(super) struct Source {
    pub(super) server: AuthServer,
    is_down: Arc<AtomicBool>,
}

impl Source {
    pub(super) fn set_down(&self, is_down: bool) {
        self.is_down.store(is_down, Ordering::Relaxed);
    }

    /// Returns when the nodes have sent this many further requests about a name.
    async fn wait_for_lookups(&self, name: &str, count: usize) -> Result<()> {
        let lookups = || {
            self.server
                .requests()
                .iter()
                .filter(|request| request.text().contains(name))
                .count()
        };
        let expected = lookups() + count;
        wait_for("lookups", async || Ok((lookups() >= expected).then_some(()))).await
    }
}

pub(super) async fn wait_for_logins(device: &Device, count: usize) -> Result<()> {
    device
        .wait_until("a further login", |record| {
            record.logins.len() >= count && record.is_ready
        })
        .await
}

pub(super) async fn wait_for_disconnect(device: &Device) -> Result<()> {
    device.wait_until("its disconnect", |record| !record.is_connected).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_source_costs_no_message_and_no_subscription() -> Result<()> {
    let test = BrokerTest::start(1, default_plugin_lines).await?;
    let source = test.add_listed_source("1m").await?;
    source.server.set_delay(Duration::from_millis(400));
    let app = test.device("app").subscribing_to("data/#").connect().await?;
    assert_eq!(app.record().refused_filters, [""; 0]);
    test.device("meter").start().publish_all("data/kwh", 0..3).await?;
    app.receive_all(0..3).await?;
    test.wait_for_output("doctor", "longer than its broker waits").await?;
    test.passed().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_list_is_renewed_although_its_answer_has_ended_on_the_way() -> Result<()> {
    let test = BrokerTest::with("").await?;
    let source = test.add_listed_source("100ms").await?;
    source.server.set_delay(Duration::from_millis(150));
    let _meter = test.device("meter").connect().await?;
    source.wait_for_lookups("meter", 2).await?;
    test.passed().await
}

async fn check_queue_outlasts_source(body: Value) -> Result<()> {
    let test = BrokerTest::with("").await?;
    let source = test.add_source(body, json!({"ttl": "1m"})).await?;
    let app = test.device("app").subscribing_to("data/#").connect().await?;
    let root = test.root().connect().await?;
    app.leave().await?;
    root.publish_all("data/before", 0..20).await?;
    source.set_down(true);
    test.shell.script("authenticator purge-cache acl").await?;
    root.publish_all("data/meanwhile", 20..25).await?;

    app.come_back();
    test.wait_for_output("status", "went undecided").await?;
    test.wait_for_output("denials", "acl sent an error").await?;
    assert_eq!(app.record().logins.len(), 1);
    source.set_down(false);
    app.receive_all(0..25).await?;
    assert!(app.record().denials.is_empty());
    test.passed().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_session_that_reconnects_while_its_source_is_down_keeps_its_queue() -> Result<()> {
    check_queue_outlasts_source(json!({"username": "${username}"})).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_queue_also_outlasts_a_source_that_is_asked_about_each_topic() -> Result<()> {
    check_queue_outlasts_source(json!({"username": "${username}", "topic": "${topic}"})).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_are_disconnected_before_they_lose_a_message_to_a_source_that_is_down() -> Result<()> {
    let test = BrokerTest::with("plugin_opt_cache_ms 2000\nplugin_opt_stale_ms 3000\n").await?;
    let source = test.add_listed_source("2s").await?;
    let app = test.device("app").subscribing_to("data/#").connect().await?;
    let meter = test.device("meter").connect().await?;
    let root = test.root().connect().await?;
    // Only a message shows the plugin that a resumed session has no subscription.
    meter.publish_all("data/first", 1000..1001).await?;
    source.set_down(true);
    wait_for_disconnect(&app).await?;
    root.publish_all("data/root", 0..5).await?;
    // The publisher has no subscription, so it stays until it sends a message that cannot be decided.
    let mut next = 5;
    while meter.record().is_connected {
        meter.publish("data/kwh", next);
        next += 1;
        let_pass(Duration::from_millis(200)).await;
        ensure!(next < 150, "the publisher stays connected");
    }

    test.wait_for_output("denials", "meter").await?;
    test.wait_for_output("doctor", "went undecided").await?;
    source.set_down(false);
    app.receive_all(0..next).await?;
    // The plugin reports with its next poll, and the publisher may have sent its message more than once.
    let series = r#"portcullis_undecided_total{adapter="mosquitto",kind="publication"}"#;
    wait_for("the report of the publication", async || {
        let count = metric(&test.test.cluster, 1, series).await?;
        Ok((count >= 1.0).then_some(()))
    })
    .await?;
    test.passed().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stale_ms_bridges_an_outage_of_a_source_and_of_the_nodes() -> Result<()> {
    let mut test = BrokerTest::with("plugin_opt_cache_ms 500\nplugin_opt_stale_ms 600000\n").await?;
    let source = test.add_listed_source("1s").await?;
    let app = test.device("app").subscribing_to("data/#").connect().await?;
    let meter = test.device("meter").connect().await?;
    // The lists of idle clients are renewed too.
    source.wait_for_lookups("app", 3).await?;
    source.set_down(true);
    let_pass(Duration::from_secs(3)).await;
    meter.publish_all("data/kwh", 0..5).await?;
    test.test.stop_nodes().await?;
    meter.publish_all("data/kwh", 5..10).await?;
    app.receive_all(0..10).await?;
    assert_eq!([&app, &meter].map(|device| device.record().logins.len()), [1, 1]);
    test.passed().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_denial_applies_while_a_source_is_down() -> Result<()> {
    let test = BrokerTest::with("plugin_opt_cache_ms 500\nplugin_opt_stale_ms 600000\n").await?;
    let source = test.add_listed_source("1s").await?;
    let root = test.root().subscribing_to("data/#").connect().await?;
    let meter = test.device("meter").connect().await?;
    source.set_down(true);
    let_pass(Duration::from_secs(2)).await;
    test.shell.script("rules set 'allow all nothing'").await?;
    let_pass(Duration::from_secs(2)).await;
    meter.publish("data/kwh", 0);
    wait_for_disconnect(&meter).await?;
    root.publish_all("data/root", 1..2).await?;
    root.receive_all(1..2).await?;
    assert!(!root.received_numbers().contains(&0));
    test.passed().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_source_with_max_stale_keeps_its_last_answer() -> Result<()> {
    let test = BrokerTest::with("").await?;
    let source = test.add_listed_source("1s").await?;
    test.shell.script("authenticator update acl --set max_stale=1h").await?;
    let root = test.root().subscribing_to("data/#").connect().await?;
    let meter = test.device("meter").connect().await?;
    meter.leave().await?;
    source.set_down(true);
    let_pass(Duration::from_secs(2)).await;
    meter.come_back();
    meter.publish_all("data/kwh", 0..3).await?;
    root.receive_all(0..3).await?;
    let unknown = test.shell.run("authorize --username app publish data/kwh").await?;
    assert_eq!(unknown.status.code(), Some(2));
    test.passed().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_source_that_is_asked_about_each_topic_does_not_stop_the_broker() -> Result<()> {
    let test = BrokerTest::start(1, default_plugin_lines).await?;
    let source = test
        .add_source(json!({"topic": "${topic}"}), json!({"ttl": "1m"}))
        .await?;
    let root = test.root().subscribing_to("data/#").connect().await?;
    let meter = test.device("meter").connect().await?;
    source.server.set_delay(Duration::from_millis(100));
    for number in 0..20 {
        meter.publish(&format!("data/{number}"), number);
    }
    root.receive_all(0..20).await?;
    // The broker would have waited for two seconds in a row. It has closed the connection when its budget was used up.
    assert!(meter.record().logins.len() > 1);
    test.passed().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_session_keeps_its_subscriptions_and_messages_when_its_client_must_log_in_again() -> Result<()> {
    let test = BrokerTest::with("").await?;
    let root = test.root().connect().await?;
    let app = test.device("app").subscribing_to("data/#").connect().await?;
    test.shell
        .script("user update app --password-stdin <<< another-one")
        .await?;
    wait_for_disconnect(&app).await?;
    app.go_away();
    app.set_credential(Credential::Password("another-one".to_owned()));
    // The session gets a new list meanwhile.
    for number in 0..5 {
        root.publish_all("data/cmd", number..number + 1).await?;
        let_pass(Duration::from_millis(500)).await;
    }
    app.come_back();
    app.receive_all(0..5).await?;

    let token = DeviceSettings::new(test.broker.address(), "joe", &hs256_token(&json!({"sub": "joe"})));
    let joe = DeviceSettings {
        is_mqtt_5: true,
        ..token
    }
    .subscribing_to("data/#")
    .connect()
    .await?;
    test.shell.script("authenticator purge-cache jwt").await?;
    wait_for_logins(&joe, 2).await?;
    for (change, way_back) in [
        ("user disable app", "user enable app"),
        ("ban add --username app", "ban remove --username app"),
    ] {
        test.shell.script(change).await?;
        wait_for_disconnect(&app).await?;
        test.shell.script(way_back).await?;
        app.ready().await?;
    }
    root.publish_all("data/cmd", 5..6).await?;
    app.receive_all(5..6).await?;
    joe.receive_all(5..6).await?;
    test.passed().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn offline_sessions_queue_their_messages_after_a_new_key_and_without_any_node() -> Result<()> {
    let mut test = BrokerTest::with("persistence true\nplugin_opt_stale_ms 600000\n").await?;
    let token = hs256_token(&json!({"sub": "joe", "acl": {"sub": ["own/#"]}}));
    let of_token = DeviceSettings::new(test.broker.address(), "joe", &token);
    test.shell
        .script("user update app --rule 'allow subscribe own/#'")
        .await?;
    let mut sessions = Vec::new();
    for settings in [
        of_token,
        DeviceSettings {
            is_mqtt_5: true,
            ..test.device("app")
        },
    ] {
        let device = settings.subscribing_to("own/#").connect().await?;
        device.leave().await?;
        sessions.push(device);
    }
    let client = test.test.cluster.client(1).await?;
    let key = create_operator(&client, "new-broker", Role::Client).await?.api_key;
    test.broker.restart(|lines| lines.replace(&test.test.key, &key)).await?;
    let root = test.root().connect().await?;
    for number in 0..4 {
        root.publish_all("own/cmd", number..number + 1).await?;
        let_pass(Duration::from_millis(500)).await;
    }
    test.test.stop_nodes().await?;
    root.publish_all("own/cmd", 4..8).await?;
    test.test.cluster.start_all()?;
    for device in &sessions {
        device.come_back();
        device.receive_all(0..8).await?;
    }
    test.passed().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_session_that_began_with_clean_start_queues_without_any_node() -> Result<()> {
    let mut test = BrokerTest::with("plugin_opt_stale_ms 600000\n").await?;
    let settings = DeviceSettings {
        is_mqtt_5: true,
        starts_clean: true,
        ..test.device("app")
    };
    let app = settings.subscribing_to("data/#").connect().await?;
    let root = test.root().connect().await?;
    app.leave().await?;
    test.test.stop_nodes().await?;
    root.publish_all("data/cmd", 0..3).await?;
    test.test.cluster.start_all()?;
    app.come_back();
    app.receive_all(0..3).await?;
    test.passed().await
}

/// The messages that Mosquitto deletes at a login keep their places among those in flight.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_queue_is_checked_at_the_next_login_and_its_allowed_messages_arrive() -> Result<()> {
    let test = BrokerTest::with("").await?;
    let root = test.root().connect().await?;
    let app = test.device("app").subscribing_to("data/#").connect().await?;
    app.leave().await?;
    root.publish_all("data/secret", 100..125).await?;
    root.publish_all("data/open", 0..5).await?;
    test.shell
        .script("user update app --rule 'deny all data/secret'")
        .await?;
    app.come_back();
    app.receive_all(0..5).await?;
    root.publish_all("data/open", 5..6).await?;
    app.receive_all(0..6).await?;
    assert_eq!(app.received_numbers().len(), 6);
    test.passed().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retained_message_outlasts_a_new_password_of_its_sender_but_not_a_ban() -> Result<()> {
    let test = BrokerTest::with("check_retain_source true\n").await?;
    let connect =
        async |login: Connect<'_>| wait_for("a login", async || login.attempt(test.broker.address()).await).await;
    let mut sender = connect(Connect {
        client_id: "random-1",
        ..Connect::new("meter", PASSWORD)
    })
    .await?;
    let mut messages = Messages::default();
    messages.add_retained("data/setpoint", b"1");
    sender.send_all(&messages).await?;
    sender.disconnect().await?;
    test.shell
        .script("user update meter --password-stdin <<< another-one")
        .await?;

    let mut reader = connect(Connect::new("app", PASSWORD)).await?;
    reader.subscribe("data/#").await?;
    assert_eq!(reader.received_topics().await?, ["data/setpoint"]);
    test.shell.script("ban add --username meter").await?;
    wait_for("the hidden message", async || {
        reader.subscribe("data/#").await?;
        Ok(reader.received_topics().await?.is_empty().then_some(()))
    })
    .await?;
    test.passed().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_answer_comes_from_a_node_that_is_behind_the_broker() -> Result<()> {
    let test = BrokerTest::start(3, plugin_lines).await?;
    let cluster = &test.test.cluster;
    if cluster.leader().await? == 1 {
        transfer_leadership(&cluster.client(1).await?, 2).await?;
    }
    let meter = test.device("meter").connect().await?;
    cluster.isolate(1, Fault::Silence);
    let majority = Shell::new(cluster, cluster.leader_among(&[2, 3]).await?)?;
    majority
        .script("user create fresh --password-stdin <<< pencil\nuser disable meter")
        .await?;
    meter
        .wait_until("a denial", |record| !record.denials.is_empty())
        .await?;
    assert_eq!(meter.record().logins.len(), 1);
    test.device("fresh").connect().await?;
    test.passed().await
}
