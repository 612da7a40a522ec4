//! Mosquitto with our plugin.

use std::fs;
use std::net::SocketAddr;

use anyhow::{Context as _, Result};
use cluster_tests::browser::{PASSWORD, WebClient};
use cluster_tests::calls::{create_scram_with_user, create_user, ensure_account, message, set_algorithm, set_rules};
use cluster_tests::servers::{Mosquitto, ServerProcess};
use cluster_tests::token_fixtures::hs256_token;
use cluster_tests::wait_for;
use portcullis::wire::pb::v1::{Role, UpdateRulesRequest};
use portcullis_model::auth::{Clock as _, SystemClock};
use serde_json::json;
use tokio::process::Command;

use super::mqtt::{Publisher, Subscriber, check_broker, check_client_id, publish, publish_with};
use super::setup::{ADA, AdapterTest, ROOT, SUPERUSER, output_of, python_program};

async fn start_with_plugin() -> Result<AdapterTest> {
    let test = AdapterTest::start().await?;
    Mosquitto::build_plugin(test.folder.path())?;
    Ok(test)
}

/// Starts a broker with the documented lines and further `options`, such as `cache_ms 0`. Its first node is stopped.
async fn start_broker(test: &mut AdapterTest, options: &[&str]) -> Result<(ServerProcess, SocketAddr)> {
    let (broker, stopped_node) = (test.ports.take()?, test.ports.take()?);
    let lines = test
        .lines("Mosquitto", 1)
        .replace("/usr/local/lib/mosquitto", ".")
        .replace("url ", &format!("url http://{stopped_node} "));
    let options: String = options.iter().map(|option| format!("plugin_opt_{option}\n")).collect();
    let port = broker.port();
    test.write(
        "mosquitto.conf",
        &format!("user root\nlog_dest file {port}.log\nlistener {port} 127.0.0.1\n{lines}{options}"),
    )?;
    let program = Mosquitto::program()?;
    Ok((test.serve(program, &["-c", "mosquitto.conf"], broker).await?, broker))
}

fn count_in_log(test: &AdapterTest, broker: SocketAddr, text: &str) -> Result<usize> {
    let log = fs::read_to_string(test.folder.path().join(format!("{}.log", broker.port())))?;
    Ok(log.matches(text).count())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_lines_of_the_dashboard_lead_to_a_first_message() -> Result<()> {
    let mut test = start_with_plugin().await?;
    let client = test.cluster.client(1).await?;
    let no_rules = message::<UpdateRulesRequest>(json!({"rules": {}, "updateMask": {"paths": ["acl"]}}))?;
    client.authenticators().update_rules(no_rules).await?;
    ensure_account(&client, "admin", Role::Admin, PASSWORD).await?;
    let web = WebClient::new(format!("http://{}", test.cluster.node(1)?.http))?
        .sign_in("admin", PASSWORD)
        .await?;
    let between = |text: &str, start: &str, end: &str| {
        let found = text.split_once(start).and_then(|(_, rest)| rest.split_once(end));
        found
            .map(|(part, _)| part.to_owned())
            .with_context(|| format!("no `{start}` in {text}"))
    };
    let address = between(
        &web.get("/connect/mosquitto").await?.body,
        "name=\"address\" value=\"",
        "\"",
    )?;
    let fields = [("key_name", "first"), ("address", &address), ("first_rule", "on")];
    let page = web.post("/connect/mosquitto", &fields).await?.body;
    let lines = between(&page, "<code id=\"lines-2\">", "</code>")?.replace("/usr/local/lib/mosquitto", ".");
    let broker = test.ports.take()?;
    // The default timeout is too short for a busy test machine.
    let file = format!(
        "user root\nlistener {} 127.0.0.1\n{lines}plugin_opt_timeout_ms 5000\n",
        broker.port()
    );
    test.write("mosquitto.conf", &file)?;
    let _mosquitto = test
        .serve(Mosquitto::program()?, &["-c", "mosquitto.conf"], broker)
        .await?;

    let topic = between(&page, "data-live=\"", "\"")?;
    let shows = async |text: &str| {
        let (mut events, mut received) = (web.open_event_stream(&topic).await?, Vec::new());
        while !String::from_utf8_lossy(&received).contains(text) {
            received.extend(events.chunk().await?.context("the stream has ended")?);
        }
        anyhow::Ok(())
    };
    assert!(
        publish(broker, (ADA.0, "wrong"), "devices/ada/hello")
            .await
            .is_ok_and(|is_accepted| !is_accepted)
    );
    shows("ada was denied: Wrong password.").await?;
    let mut subscriber = Subscriber::start(broker, ADA, "devices/ada/#")
        .await?
        .context("cannot subscribe")?;
    shows("ada has logged in.").await?;
    publish(broker, ADA, "devices/ada/hello").await?;
    assert_eq!(subscriber.next_topic().await?, "devices/ada/hello");

    let key = between(&lines, "api_key ", "\n")?;
    let limited = test.cluster.client_with_key(1, Some(key)).await?;
    assert!(
        cluster_tests::calls::login(&limited, ADA.0, ADA.1).await.is_err(),
        "the key works beyond its adapter"
    );
    test.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mosquitto_checks_passwords_scram_and_topics() -> Result<()> {
    let mut test = start_with_plugin().await?;
    let (_mosquitto, broker) = start_broker(&mut test, &["timeout_ms 5000", "cache_ms 600000"]).await?;
    check_broker(broker).await?;
    check_client_id(&test, broker).await?;
    a_wide_subscription_delivers_the_permitted_part(broker).await?;
    an_expired_token_keeps_its_will_and_its_queue(broker).await?;

    let client = test.cluster.client(1).await?;
    create_scram_with_user(&client, "sam", "pencil").await?;
    // Reason codes of CONNACK and PUBACK: 0 success, 16 no subscribers, 135 not authorized.
    for (password, expected) in [("pencil", "0 16 16 135 135"), ("wrong", "135")] {
        let mut scram = Command::new(python_program("python")?);
        scram.arg(format!("{ROOT}/cluster-tests/data/mqtt_scram.py")).args([
            &broker.port().to_string(),
            "sam",
            password,
        ]);
        assert_eq!(
            output_of(scram.args(["devices/sam", "devices/sam", "devices/bob", "devices/bob"])).await?,
            expected
        );
    }

    // A new rule also stops the messages of an existing subscription.
    let mut subscriber = Subscriber::start(broker, ADA, "devices/ada/#")
        .await?
        .context("cannot subscribe")?;
    set_rules(&client, "", &["allow all devices/ada/open"]).await?;
    wait_for("the new rule", async || {
        publish_with(broker, SUPERUSER, "devices/ada/closed", "-q 1").await?;
        publish_with(broker, SUPERUSER, "devices/ada/open", "-q 1").await?;
        if subscriber.next_topic().await? == "devices/ada/open" {
            return Ok(Some(()));
        }
        assert_eq!(subscriber.next_topic().await?, "devices/ada/open");
        Ok(None)
    })
    .await?;

    // The broker does not wait forever for a node that hangs. Mosquitto 2.1 would delay a login of MQTT 3.
    test.cluster.node(1)?.pause()?;
    assert!(!publish_with(broker, ADA, "other", "-V 5").await?);
    test.stop_nodes().await?;
    test.passed()
}

async fn a_wide_subscription_delivers_the_permitted_part(broker: SocketAddr) -> Result<()> {
    for filter in ["#", "devices/+/level"] {
        let mut subscriber = Subscriber::start(broker, ADA, filter)
            .await?
            .context("cannot subscribe")?;
        for topic in ["devices/bob/level", "devices/ada/level"] {
            publish_with(broker, SUPERUSER, topic, "-q 1").await?;
        }
        assert_eq!(subscriber.next_topic().await?, "devices/ada/level");
    }
    assert!(Subscriber::start(broker, ADA, "$share/group/#").await?.is_none());
    Ok(())
}

async fn an_expired_token_keeps_its_will_and_its_queue(broker: SocketAddr) -> Result<()> {
    let mut observer = Subscriber::start(broker, SUPERUSER, "pump/gone")
        .await?
        .context("cannot subscribe")?;
    let session = "-i pump -c --will-topic pump/gone";
    // On a slow machine, a token can expire before its client has subscribed.
    let mut seconds = 0;
    let first = wait_for("a subscription with a short token", async || {
        seconds += 2;
        let token = hs256_token(&json!({"acl": {"all": ["pump/#"]}, "exp": SystemClock.now().0 / 1000 + seconds}));
        Subscriber::start_with(broker, ("joe", &token), "pump/in/#", session).await
    })
    .await?;
    assert_eq!(observer.next_topic().await?, "pump/gone");
    drop(first);
    for topic in ["pump/in/withdrawn", "pump/in/command"] {
        publish_with(broker, SUPERUSER, topic, "-q 1").await?;
    }
    let token = hs256_token(&json!({"acl": {"all": ["pump/in/command"]}}));
    let mut second = Subscriber::connect(broker, ("joe", &token), "pump/in/command", session)?;
    assert_eq!(second.next_topic().await?, "pump/in/command");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mosquitto_outlasts_slow_hashes_and_pauses() -> Result<()> {
    let mut test = start_with_plugin().await?;
    let client = test.cluster.client(1).await?;
    set_algorithm(&client, json!({"name": "bcrypt", "salt_rounds": 12})).await?;
    create_user(&client, "slow", "pw").await?;
    set_algorithm(&client, json!({"name": "sha256", "salt_position": "prefix"})).await?;

    // The hash takes longer than the broker waits. 2.0 refuses the client, whose retry finds the result.
    let (_hurried, broker) = start_broker(&mut test, &["timeout_ms 100"]).await?;
    wait_for("the slow user to log in", async || {
        Ok(publish(broker, ("slow", "pw"), "a").await?.then_some(()))
    })
    .await?;
    let refusals = count_in_log(&test, broker, "clients must retry")?;
    assert_eq!(refusals > 0, Mosquitto::is_2_0()?);

    // No decision is cached when the node pauses. It resumes after the first request has timed out.
    let (_patient, broker) = start_broker(&mut test, &["timeout_ms 1500", "pause_ms 25000", "cache_ms 0"]).await?;
    let mut subscriber = Subscriber::start(broker, ADA, "devices/ada/#")
        .await?
        .context("cannot subscribe")?;
    let mut publisher = Publisher::start(broker, SUPERUSER, "devices/ada/a").await?;
    let before = count_in_log(&test, broker, "Timeout")?;
    test.cluster.node(1)?.pause()?;
    publisher.send().await?;
    wait_for("a timeout", async || {
        Ok((count_in_log(&test, broker, "Timeout")? > before).then_some(()))
    })
    .await?;
    test.cluster.node(1)?.resume()?;
    assert_eq!(subscriber.next_topic().await?, "devices/ada/a");
    assert!(publish(broker, ADA, "other").await?);
    assert_eq!(
        count_in_log(&test, broker, "u'root'")?,
        1,
        "the publisher was disconnected"
    );

    // In a longer outage, old lists still apply, also to new topics. No client can log in.
    let options = ["timeout_ms 5000", "pause_ms 0", "cache_ms 1", "stale_ms 600000"];
    let (_stale, broker) = start_broker(&mut test, &options).await?;
    let mut subscriber = Subscriber::start(broker, ADA, "devices/ada/#")
        .await?
        .context("cannot subscribe")?;
    let mut known = Publisher::start(broker, SUPERUSER, "devices/ada/known").await?;
    let mut new = Publisher::start(broker, SUPERUSER, "devices/ada/new").await?;
    known.send().await?;
    assert_eq!(subscriber.next_topic().await?, "devices/ada/known");
    test.stop_nodes().await?;
    new.send().await?;
    assert_eq!(subscriber.next_topic().await?, "devices/ada/new");
    assert!(!publish(broker, ADA, "other").await?);
    known.send().await?;
    assert_eq!(subscriber.next_topic().await?, "devices/ada/known");
    test.passed()
}
