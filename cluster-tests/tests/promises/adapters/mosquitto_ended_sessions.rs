//! The nodes forget the login of a clean session that has ended, and no login that Mosquitto still needs.

use std::time::Duration;

use anyhow::Result;
use cluster_tests::clock::ShiftedClock;
use cluster_tests::guesses::metric;
use cluster_tests::mqtt::{Connect, Messages, MqttClient};
use cluster_tests::servers::Mosquitto;
use cluster_tests::{let_pass, wait_for};
use jiff::{SignedDuration, Timestamp};
use serde_json::json;

use super::mosquitto_undecided::BrokerTest;
use super::setup::SUPERUSER;

/// The clients are superusers, which a forgotten client never is.
struct SessionTest {
    site: BrokerTest,
    clock: ShiftedClock,
}

fn login(client_id: &str) -> Connect<'_> {
    Connect {
        client_id,
        ..Connect::new(SUPERUSER.0, SUPERUSER.1)
    }
}

impl SessionTest {
    async fn start() -> Result<Self> {
        let mut site = BrokerTest::with("plugin_opt_stale_ms 600000\nplugin_opt_pause_ms 0").await?;
        // After a step in time the node would be stale for a moment, and the plugin does not repeat a refused report.
        site.shell
            .text("settings set --admit-during-outage true --max-staleness 7d")
            .await?;
        site.test.stop_nodes().await?;
        let clock = ShiftedClock::set(site.test.cluster.node_mut(1)?, Timestamp::now())?;
        site.test.cluster.start_all()?;
        site.test.cluster.ready().await?;
        Ok(Self { site, clock })
    }

    async fn connect(&self, login: Connect<'_>) -> Result<MqttClient> {
        wait_for("a login", async || login.attempt(self.site.broker.address()).await).await
    }

    async fn logins(&self) -> Result<u32> {
        Ok(metric(&self.site.test.cluster, 1, r#"portcullis_remembered{kind="rules"}"#).await? as u32)
    }

    /// Lets three hours pass each second, which stays far below the 30 days of other logins.
    async fn wait_until_logins_fall_to(&self, count: u32) -> Result<()> {
        wait_for("fewer logins", async || {
            self.clock.skip(SignedDuration::from_hours(3))?;
            let_pass(Duration::from_secs(1)).await;
            Ok((self.logins().await? <= count).then_some(()))
        })
        .await
    }

    /// Asks as the plugin does about a client that has left.
    async fn is_remembered(&self, client_id: &str) -> Result<bool> {
        let question = json!({"username": SUPERUSER.0, "client_id": client_id, "action": "publish", "topic": "own"});
        let request = reqwest::Client::new()
            .post(format!("http://{}/mosquitto/authorize", self.site.test.node))
            .header("x-portcullis-key", &self.site.test.key)
            .body(question.to_string());
        Ok(request
            .send()
            .await?
            .error_for_status()?
            .text()
            .await?
            .contains("allow"))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_sessions_that_leave_nothing_behind_are_forgotten() -> Result<()> {
    let test = SessionTest::start().await?;
    let mut retained = Messages::default();
    retained.add_retained("own/state", b"on");
    let mut sender = test.connect(login("retained")).await?;
    sender.send_all(&retained).await?;
    sender.ping().await?;
    sender.disconnect().await?;
    test.connect(login("retained")).await?.disconnect().await?;
    let mut once = test.connect(login("retained-once")).await?;
    once.send_all(&retained).await?;
    once.ping().await?;
    once.disconnect().await?;
    let with_will = Connect {
        will_topic: Some("own/will"),
        retains_will: true,
        ..login("will")
    };
    test.connect(with_will).await?.vanish().await?;
    let lasting = Connect {
        keeps_session: true,
        ..login("lasting")
    };
    let lasting_5 = Connect {
        is_mqtt_5: true,
        session_expiry: Some(3600),
        ..login("lasting-5")
    };
    for session in [lasting, lasting_5] {
        test.connect(session).await?.disconnect().await?;
    }
    let _replaced = test.connect(login("connected")).await?;
    let _connected = test.connect(login("connected")).await?;
    let needed = ["retained", "retained-once", "will", "lasting", "lasting-5", "connected"];

    let reports_mqtt_5 = !Mosquitto::is_2_0()?;
    for number in 0..50 {
        let client_id = format!("random-{number}");
        let is_mqtt_5 = reports_mqtt_5 && number % 2 == 0;
        let mut client = test
            .connect(Connect {
                is_mqtt_5,
                ..login(&client_id)
            })
            .await?;
        // The client of the tests can subscribe only with MQTT 3.
        if !is_mqtt_5 {
            client.subscribe("data/#").await?;
        }
        client.disconnect().await?;
    }
    assert_eq!(test.logins().await?, 56);
    test.wait_until_logins_fall_to(6).await?;
    for client_id in needed {
        assert!(test.is_remembered(client_id).await?, "{client_id}");
    }
    assert!(!test.is_remembered("random-0").await?);
    test.connect(login("random-0")).await?;
    wait_for("the login", async || {
        Ok(test.is_remembered("random-0").await?.then_some(()))
    })
    .await?;
    test.site.broker.stop().await?;
    test.site.test.passed()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_forgotten_device_returns_during_an_outage_and_is_remembered_again() -> Result<()> {
    let test = SessionTest::start().await?;
    // The first round shows that the plugin has polled since the node's restart.
    for client_id in ["other", "sleeper"] {
        test.connect(login(client_id)).await?.disconnect().await?;
        test.wait_until_logins_fall_to(0).await?;
    }
    let node = test.site.test.cluster.node(1)?;
    node.pause()?;
    let_pass(Duration::from_secs(3)).await;
    let _device = test.connect(login("sleeper")).await?;
    node.resume()?;
    wait_for("the login", async || {
        Ok(test.is_remembered("sleeper").await?.then_some(()))
    })
    .await?;
    test.site.broker.stop().await?;
    test.site.test.passed()
}
