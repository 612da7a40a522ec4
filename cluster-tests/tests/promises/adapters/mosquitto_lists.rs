//! The Mosquitto plugin decides about messages by itself, and follows each change.

use anyhow::{Context as _, Result};
use cluster_tests::mqtt::{Connect, Messages, MqttClient};
use cluster_tests::servers::Mosquitto;
use cluster_tests::token_fixtures::hs256_token;
use cluster_tests::wait_for;
use portcullis_model::auth::{Clock as _, SystemClock};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;
use tokio::time::{Duration, Instant};

use super::fleets::plugin_lines;
use super::setup::{ADA, AdapterTest, SUPERUSER};
use crate::command_line::shell::Shell;

/// No list runs out during a test, so only the poll can bring a change.
const LONG_LEASES: &str = "plugin_opt_cache_ms 3600000\n";
const TOPIC: &str = "devices/ada/state";

/// A broker with the user `ada`, and a superuser who receives every message.
struct Fleet {
    broker: Mosquitto,
    ada: MqttClient,
    observer: MqttClient,
}

async fn connect(broker: &Mosquitto, connect: Connect<'_>) -> Result<MqttClient> {
    connect.attempt(broker.address()).await?.context("refused")
}

impl Fleet {
    async fn start(test: &AdapterTest, options: &str) -> Result<Self> {
        Self::with(Mosquitto::start(&(plugin_lines(test)? + options)).await?).await
    }

    async fn with(broker: Mosquitto) -> Result<Self> {
        let ada = Connect {
            client_id: "pump",
            ..Connect::new(ADA.0, ADA.1)
        };
        let ada = connect(&broker, ada).await?;
        let mut observer = connect(&broker, Connect::new(SUPERUSER.0, SUPERUSER.1)).await?;
        observer.subscribe("#").await?;
        Ok(Self { broker, ada, observer })
    }

    async fn may_publish(&mut self, topic: &str) -> Result<bool> {
        self.ada.publish(topic).await?;
        Ok(self.observer.received_topics().await? == [topic])
    }

    async fn wait_until_publishing_is(&mut self, is_allowed: bool, what: &str) -> Result<()> {
        wait_for(what, async || {
            Ok((self.may_publish(TOPIC).await? == is_allowed).then_some(()))
        })
        .await
    }

    /// The topics that a new subscriber gets.
    async fn retained(&self) -> Result<Vec<String>> {
        let reader = Connect {
            client_id: "reader",
            ..Connect::new(SUPERUSER.0, SUPERUSER.1)
        };
        let mut reader = connect(&self.broker, reader).await?;
        reader.subscribe("#").await?;
        reader.received_topics().await
    }
}

/// The number of topics that the node has allowed or denied.
async fn decisions(test: &AdapterTest) -> Result<u64> {
    let http = reqwest::Client::builder().no_proxy().tls_certs_only([]).build()?;
    let request = http.get(format!("http://{}/metrics", test.cluster.node(1)?.http));
    let metrics = request.bearer_auth(test.cluster.api_key()).send().await?.text().await?;
    let mut count = 0;
    for line in metrics
        .lines()
        .filter(|line| line.starts_with("portcullis_authorizations_total"))
    {
        count += line.rsplit(' ').next().unwrap().parse::<u64>()?;
    }
    Ok(count)
}

async fn retain(client: &mut MqttClient, topics: impl IntoIterator<Item = String>) -> Result<()> {
    let mut messages = Messages::default();
    for topic in topics {
        messages.add_retained(&topic, b"on");
    }
    client.send_all(&messages).await?;
    client.ping().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_need_no_node_and_a_denial_is_still_logged() -> Result<()> {
    let test = AdapterTest::start().await?;
    let mut fleet = Fleet::start(&test, &format!("{LONG_LEASES}check_retain_source true\n")).await?;
    retain(&mut fleet.ada, (0..200).map(|number| format!("devices/ada/{number}"))).await?;
    assert_eq!(fleet.observer.received_topics().await?.len(), 200);
    assert_eq!(
        decisions(&test).await?,
        1,
        "the node decides only about the subscription"
    );

    // One question is about the subscription, and one about the sender.
    assert_eq!(fleet.retained().await?.len(), 200);
    assert!(decisions(&test).await? <= 3);

    retain(&mut fleet.ada, (0..200).map(|number| format!("forbidden/{number}"))).await?;
    assert!(fleet.observer.received_topics().await?.is_empty());
    test.cluster.wait_for_log(1, "forbidden/0").await?;
    assert!(decisions(&test).await? < 50);
    test.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_kind_of_change_reaches_a_connected_client() -> Result<()> {
    let test = AdapterTest::start().await?;
    let shell = Shell::new(&test.cluster, 1)?;
    let mut fleet = Fleet::start(&test, LONG_LEASES).await?;
    shell
        .script("rules set --group locked 'deny all #'\nuser update ada --group pumps")
        .await?;
    for (denial, undo) in [
        ("rules set 'deny all #'", "rules set 'allow all devices/${username}/#'"),
        (
            "rules set --group pumps 'deny publish #'",
            "rules set --group pumps --no-rules",
        ),
        (
            "rules set --username ada 'deny all #'",
            "rules set --username ada --no-rules",
        ),
        (
            "rules set --client-id pump 'deny all #'",
            "rules set --client-id pump --no-rules",
        ),
        ("user update ada --group locked", "user update ada --group pumps"),
    ] {
        assert!(fleet.may_publish(TOPIC).await?);
        shell.text(denial).await?;
        fleet.wait_until_publishing_is(false, denial).await?;
        shell.text(undo).await?;
        fleet.wait_until_publishing_is(true, undo).await?;
    }
    shell.text("ban add --client-id pump").await?;
    fleet.ada.closed().await?;
    test.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retained_messages_follow_the_rights_of_a_sender_that_has_left() -> Result<()> {
    let test = AdapterTest::start().await?;
    let shell = Shell::new(&test.cluster, 1)?;
    let fleet = Fleet::start(&test, &format!("{LONG_LEASES}check_retain_source true\n")).await?;
    let token = hs256_token(&json!({"acl": {"all": ["valve/#"]}}));
    for (login, topic) in [
        (Connect::new(ADA.0, ADA.1), TOPIC),
        (Connect::new("joe", &token), "valve/state"),
    ] {
        let mut sender = connect(&fleet.broker, login).await?;
        retain(&mut sender, [topic.to_owned()]).await?;
        sender.disconnect().await?;
    }
    assert_eq!(fleet.retained().await?.len(), 2);

    let narrower = hs256_token(&json!({"acl": {"all": ["other"]}}));
    connect(&fleet.broker, Connect::new("joe", &narrower)).await?;
    assert_eq!(fleet.retained().await?, [TOPIC]);
    for (change, count) in [
        ("user disable ada", 0),
        ("user enable ada", 1),
        ("ban add --username ada", 0),
    ] {
        shell.text(change).await?;
        wait_for(change, async || {
            Ok((fleet.retained().await?.len() == count).then_some(()))
        })
        .await?;
    }
    test.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_that_leaves_in_an_outage_keeps_its_will_and_its_queue() -> Result<()> {
    let mut test = AdapterTest::start().await?;
    let mut fleet = Fleet::start(&test, &format!("{LONG_LEASES}queue_qos0_messages true\n")).await?;
    let session = Connect {
        keeps_session: true,
        will_topic: Some("devices/ada/will"),
        ..Connect::new(ADA.0, ADA.1)
    };
    let mut sleeper = connect(&fleet.broker, session).await?;
    sleeper.subscribe("devices/ada/during").await?;
    test.stop_nodes().await?;
    sleeper.vanish().await?;
    assert_eq!(fleet.observer.next_topic().await?, "devices/ada/will");
    fleet.ada.publish("devices/ada/during").await?;
    test.cluster.start_all()?;
    test.cluster.ready().await?;
    let mut sleeper = connect(&fleet.broker, session).await?;
    assert_eq!(sleeper.received_topics().await?.last().unwrap(), "devices/ada/during");
    test.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_before_a_restart_of_the_node_is_not_missed() -> Result<()> {
    let mut test = AdapterTest::start().await?;
    let mut fleet = Fleet::start(&test, LONG_LEASES).await?;
    let shell = Shell::new(&test.cluster, 1)?;
    // After these changes, the plugin renews its leases with the poll.
    shell.text("rules set 'deny all #'").await?;
    fleet.wait_until_publishing_is(false, "the denial").await?;
    shell.text("rules set 'allow all #'").await?;
    fleet.wait_until_publishing_is(true, "the new rule").await?;

    let broker = Pid::from_raw(fleet.broker.pid()?).unwrap();
    kill_process(broker, Signal::STOP)?;
    shell.text("rules set --username ada 'deny all #'").await?;
    test.cluster.node(1)?.terminate()?;
    test.cluster.node_mut(1)?.exited(cluster_tests::TIMEOUT).await?;
    test.cluster.start_all()?;
    test.cluster.ready().await?;
    kill_process(broker, Signal::CONT)?;
    fleet.wait_until_publishing_is(false, "the rule of the name").await?;
    test.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_poll_renews_lists_and_they_run_out_without_it() -> Result<()> {
    let mut test = AdapterTest::start().await?;
    let mut fleet = Fleet::start(&test, "plugin_opt_cache_ms 2000\nplugin_opt_stale_ms 0\n").await?;
    // A slow poll can let a lease run out, so the time begins again with each question.
    let mut asked = 0;
    let mut asked_at = Instant::now();
    wait_for("three seconds of messages without a question", async || {
        assert!(fleet.may_publish(TOPIC).await?);
        let count = decisions(&test).await?;
        if count != asked {
            asked = count;
            asked_at = Instant::now();
        }
        Ok((asked_at.elapsed() > Duration::from_secs(3)).then_some(()))
    })
    .await?;
    test.stop_nodes().await?;
    wait_for("the publisher to be disconnected", async || {
        Ok(fleet.ada.publish(TOPIC).await.err())
    })
    .await?;
    test.passed()
}

/// Mosquitto 2.0.11 has no ticks with `per_listener_settings`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broker_without_ticks_asks_again_after_cache_ms() -> Result<()> {
    let test = AdapterTest::start().await?;
    let lines = format!(
        "per_listener_settings true\n{}plugin_opt_cache_ms 500\n",
        plugin_lines(&test)?
    );
    let mut fleet = Fleet::with(Mosquitto::start(&lines).await?).await?;
    assert!(fleet.may_publish(TOPIC).await?);
    Shell::new(&test.cluster, 1)?.text("rules set 'deny all #'").await?;
    fleet.wait_until_publishing_is(false, "the new rule").await?;
    test.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_list_ends_with_an_expiry_that_was_set_after_the_login() -> Result<()> {
    let test = AdapterTest::start().await?;
    let mut fleet = Fleet::start(&test, LONG_LEASES).await?;
    assert!(fleet.may_publish(TOPIC).await?);
    let soon = jiff::Timestamp::from_second((SystemClock.now().0 / 1000 + 4).try_into()?)?;
    Shell::new(&test.cluster, 1)?
        .text(&format!("user update ada --expires-at {soon}"))
        .await?;
    // The first denial also disconnects the client.
    wait_for("the expiry", async || {
        Ok((!fleet.may_publish(TOPIC).await.unwrap_or(false)).then_some(()))
    })
    .await?;
    test.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refused_subscription_is_granted_once_a_rule_allows_it() -> Result<()> {
    let test = AdapterTest::start().await?;
    let mut fleet = Fleet::start(&test, LONG_LEASES).await?;
    assert!(!fleet.ada.may_subscribe("news").await?);
    Shell::new(&test.cluster, 1)?.text("rules set 'allow all news'").await?;
    wait_for("the subscription", async || {
        Ok(fleet.ada.may_subscribe("news").await?.then_some(()))
    })
    .await?;
    test.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_api_key_of_the_broker_hides_no_retained_message() -> Result<()> {
    let test = AdapterTest::start().await?;
    let shell = Shell::new(&test.cluster, 1)?;
    let options = format!("{}check_retain_source true\npersistence true\n", plugin_lines(&test)?);
    let mut fleet = Fleet::with(Mosquitto::start(&options).await?).await?;
    let token = hs256_token(&json!({"acl": {"all": ["valve/#"]}}));
    for (login, topic) in [
        (Connect::new(ADA.0, ADA.1), TOPIC),
        (Connect::new("joe", &token), "valve/state"),
        (Connect::new(SUPERUSER.0, SUPERUSER.1), "config"),
    ] {
        let mut sender = connect(
            &fleet.broker,
            Connect {
                client_id: "sender",
                ..login
            },
        )
        .await?;
        retain(&mut sender, [topic.to_owned()]).await?;
        sender.disconnect().await?;
    }
    assert_eq!(fleet.retained().await?.len(), 3);

    let new_key = shell.with_new_key("own --role client").await?;
    fleet
        .broker
        .restart(|options| options.replace(&test.key, new_key.key()))
        .await?;
    assert_eq!(fleet.retained().await?.len(), 3);
    shell.text("user disable ada").await?;
    wait_for("a hidden message", async || {
        Ok((fleet.retained().await?.len() == 2).then_some(()))
    })
    .await?;
    test.passed()
}
