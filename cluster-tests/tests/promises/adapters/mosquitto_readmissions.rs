//! Mosquitto admits a device that repeats an allowed login without a request, and no guard is lost by that.

use std::time::Duration;

use anyhow::{Context as _, Result};
use cluster_tests::guesses::metric;
use cluster_tests::mqtt::{Connect, MqttClient};
use cluster_tests::token_fixtures::hs256_token;
use cluster_tests::{let_pass, wait_for};
use jiff::{SignedDuration, Timestamp};
use serde_json::json;

use super::mosquitto_undecided::{BrokerTest, PASSWORD};

/// After this time without a poll, the plugin admits no device by default.
const AFTER_WINDOW: Duration = Duration::from_millis(1200);

impl BrokerTest {
    async fn readmission_count(&self) -> Result<f64> {
        metric(&self.test.cluster, 1, "portcullis_readmissions_total").await
    }

    pub(super) async fn connect_once(&self, login: Connect<'_>) -> Result<MqttClient> {
        wait_for("a login", async || login.attempt(self.broker.address()).await).await
    }

    /// Connects until the plugin has reported that it has admitted the device by itself.
    async fn repeat_until_readmitted(&self, login: Connect<'_>) -> Result<()> {
        let earlier = self.readmission_count().await?;
        wait_for("a login without a request", async || {
            self.connect_once(login).await?.disconnect().await?;
            Ok((self.readmission_count().await? > earlier).then_some(()))
        })
        .await
    }

    pub(super) async fn admits(&self, login: Connect<'_>) -> Result<bool> {
        Ok(login.send(self.broker.address()).await?.reason_code().await? == Some(0))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_readmitted_device_has_its_topics_and_is_disconnected_by_a_ban() -> Result<()> {
    let site = BrokerTest::with("").await?;
    let mut observer = site.connect_once(Connect::new("root", "pw")).await?;
    observer.subscribe("#").await?;
    let login = Connect::new("meter", PASSWORD);
    site.repeat_until_readmitted(login).await?;

    let mut device = site.connect_once(login).await?;
    assert!(!device.may_subscribe("secret/#").await?);
    device.publish("secret/a").await?;
    device.publish("data/a").await?;
    assert_eq!(observer.next_topic().await?, "data/a");
    site.shell.text("ban add --username meter").await?;
    device.closed().await?;
    site.broker.stop().await?;
    site.test.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_device_gets_in_after_the_receipt_of_its_revocation() -> Result<()> {
    let site = BrokerTest::with("").await?;
    let login = Connect::new("meter", PASSWORD);
    let restore_password = format!("user update meter --password-stdin <<< {PASSWORD}");
    let create_again = format!("user create meter --password-stdin <<< {PASSWORD}");
    for (revocation, remedy) in [
        ("ban add --wait --username meter", "ban remove --username meter"),
        ("ban add --wait --client-id meter", "ban remove --client-id meter"),
        ("ban add --wait --address 127.0.0.1", "ban remove --address 127.0.0.1"),
        ("user disable meter --wait", "user enable meter"),
        (
            "user rotate meter --overlap 0s --wait --password-stdin <<< new",
            &restore_password,
        ),
        ("user delete meter --wait --yes", &create_again),
    ] {
        site.repeat_until_readmitted(login).await?;
        let receipt = site.shell.text(revocation).await?;
        assert!(!site.admits(login).await?, "{revocation}");
        assert!(!receipt.contains("Mosquitto"), "{receipt}");
        site.shell.text(remedy).await?;
    }
    site.broker.stop().await?;
    site.test.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_guesser_with_the_client_id_of_a_device_is_locked_out_as_before() -> Result<()> {
    let site = BrokerTest::with("").await?;
    site.shell.text("settings set --guess-limit-known 2 --yes").await?;
    let login = Connect::new("meter", PASSWORD);
    site.repeat_until_readmitted(login).await?;
    for guess in ["one", "two", "three"] {
        assert!(!site.admits(Connect::new("meter", guess)).await?);
    }
    assert!(!site.admits(login).await?, "the fourth guess was checked");
    site.broker.stop().await?;
    site.test.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_readmission_does_not_extend_a_token() -> Result<()> {
    let site = BrokerTest::with("log_type notice").await?;
    let started = Timestamp::now();
    let token_for = |seconds: i64| hs256_token(&json!({"sub": "a", "exp": started.as_second() + seconds}));
    let [early, late] = [15, 18].map(token_for);
    let witness = site.connect_once(Connect::new("witness", &late)).await?;
    let login = Connect::new("returner", &early);
    site.repeat_until_readmitted(login).await?;

    // If the 15 seconds began again with this login, they would end after those of the witness.
    let_pass(Duration::from_secs(5)).await;
    let _device = site.connect_once(login).await?;
    witness.closed().await?;
    assert!(site.broker.log().contains("the login of client returner has expired"));
    site.broker.stop().await?;
    site.test.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn during_an_outage_a_device_gets_in_only_with_the_setting() -> Result<()> {
    let mut site = BrokerTest::with("plugin_opt_stale_ms 600000\nplugin_opt_pause_ms 0").await?;
    let login = Connect::new("meter", PASSWORD);
    site.repeat_until_readmitted(login).await?;
    site.test.stop_nodes().await?;
    let_pass(AFTER_WINDOW).await;
    assert!(!site.admits(login).await?);

    site.test.cluster.start_all()?;
    site.test.cluster.ready().await?;
    site.shell.text("settings set --admit-during-outage true").await?;
    let receipt = site.shell.json("user disable other --wait").await?;
    let until = receipt["receipt"]["brokersMayAcceptUntil"].as_str();
    assert!(until.context("no time")?.parse::<Timestamp>()? > Timestamp::now() + SignedDuration::from_mins(50));
    let receipt = site.shell.text("user disable app --wait").await?;
    assert!(receipt.contains("A Mosquitto that reaches no node"), "{receipt}");
    let mut observer = site.connect_once(Connect::new("root", "pw")).await?;
    observer.subscribe("#").await?;
    site.repeat_until_readmitted(login).await?;

    site.test.stop_nodes().await?;
    let_pass(AFTER_WINDOW).await;
    site.connect_once(login).await?.publish("data/a").await?;
    assert_eq!(observer.next_topic().await?, "data/a");
    assert!(!site.admits(Connect::new("meter", "guess")).await?);
    assert!(!site.admits(login).await?, "a second guess was checked");

    site.test.cluster.start_all()?;
    site.test.cluster.ready().await?;
    wait_for("the report of the login", async || {
        Ok((site.readmission_count().await? > 0.0).then_some(()))
    })
    .await?;
    site.broker.stop().await?;
    site.test.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn during_an_outage_a_session_gets_its_queue() -> Result<()> {
    let mut site = BrokerTest::with("plugin_opt_stale_ms 600000\nplugin_opt_pause_ms 0").await?;
    site.shell.text("settings set --admit-during-outage true").await?;
    // A readmission shows that the plugin has polled since that change.
    site.repeat_until_readmitted(Connect::new("other", PASSWORD)).await?;
    let app = site.device("app").subscribing_to("data/#").connect().await?;
    let root = site.root().connect().await?;
    app.leave().await?;
    root.publish_all("data/kwh", 0..3).await?;

    site.test.stop_nodes().await?;
    app.come_back();
    app.receive_all(0..3).await?;
    site.test.cluster.start_all()?;
    site.test.cluster.ready().await?;
    site.passed().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broker_whose_key_is_deleted_has_no_outage() -> Result<()> {
    let mut site = BrokerTest::with("plugin_opt_stale_ms 600000").await?;
    site.shell.text("settings set --admit-during-outage true").await?;
    let login = Connect::new("meter", PASSWORD);
    site.repeat_until_readmitted(login).await?;
    let id = site.test.key.split('_').nth(1).context("the key has no id")?;
    site.shell.text(&format!("operator delete {id} --yes")).await?;
    let_pass(AFTER_WINDOW).await;
    assert!(!site.admits(login).await?);
    wait_for("a refused poll", async || {
        Ok(site.broker.log().contains("status 401").then_some(()))
    })
    .await?;

    // The next poll comes after ten seconds, and finds no node.
    site.test.stop_nodes().await?;
    let_pass(Duration::from_secs(11)).await;
    assert!(!site.admits(login).await?);
    site.broker.stop().await?;
    site.test.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_readmit_false_a_node_decides_each_login() -> Result<()> {
    let site = BrokerTest::with("plugin_opt_readmit false").await?;
    let login = Connect::new("meter", PASSWORD);
    for _ in 0..3 {
        // The plugin has polled by the time that it disconnects a client.
        let device = site.connect_once(Connect::new("other", PASSWORD)).await?;
        site.shell.text("ban add --username other").await?;
        device.closed().await?;
        site.shell.text("ban remove --username other").await?;

        site.connect_once(login).await?.disconnect().await?;
        site.shell.text("user disable meter").await?;
        assert!(!site.admits(login).await?);
        site.shell.text("user enable meter").await?;
    }
    site.broker.stop().await?;
    site.test.passed()
}
