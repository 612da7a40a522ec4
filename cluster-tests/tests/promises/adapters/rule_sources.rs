//! Rule sources with their real servers, asked directly and through Mosquitto.

mod http;
mod mongodb;
mod nats;
mod redis;
mod sql;

use anyhow::{Context as _, Result};
use cluster_tests::calls::{authenticator_status, create_authenticator};
use cluster_tests::conformance::{Server, merge};
use cluster_tests::mqtt::{Connect, MqttClient};
use cluster_tests::servers::Mosquitto;
use cluster_tests::wait_for;
use serde_json::{Value, json};

use super::fleets::plugin_lines;
use super::setup::{ADA, AdapterTest, SUPERUSER};
use crate::command_line::shell::Shell;

pub(super) use self::nats::check_nats;

/// Only the rules of the chain allow this topic, and they come after the source.
const OF_CHAIN: &str = "devices/ada/state";
/// The first row of each source allows `plant/${username}/#`.
const OF_SOURCE: &str = "plant/ada/state";

/// A chain with the source `acl`, and a broker with the user `ada` and a superuser who receives every message.
struct SourceTest {
    test: AdapterTest,
    shell: Shell,
    ada: MqttClient,
    observer: MqttClient,
    broker: Mosquitto,
}

impl SourceTest {
    /// No answer runs out during a test, unless the settings say so.
    async fn start(backend: &str, own_settings: Value) -> Result<Self> {
        let test = AdapterTest::start().await?;
        let mut settings = json!({"cache": {"ttl": "1h"}});
        merge(&mut settings, own_settings);
        let source =
            json!({"id": "acl", "mechanism": "rules", "backend": backend, "timeout": "2s", "settings": settings});
        create_authenticator(&test.cluster.client(1).await?, source).await?;

        let options = "plugin_opt_cache_ms 3600000\nplugin_opt_stale_ms 0\nplugin_opt_timeout_ms 20000\n";
        let broker = Mosquitto::start(&(plugin_lines(&test)? + options)).await?;
        let connect = async |(name, password)| {
            Connect::new(name, password)
                .attempt(broker.address())
                .await?
                .context("refused")
        };
        let ada = connect(ADA).await?;
        let mut observer = connect(SUPERUSER).await?;
        observer.subscribe("#").await?;
        Ok(Self {
            shell: Shell::new(&test.cluster, 1)?,
            test,
            ada,
            observer,
            broker,
        })
    }

    async fn of_database(server: &impl Server, more: Value) -> Result<Self> {
        let mut settings = server.settings();
        merge(&mut settings, more);
        Self::start(server.backend(), settings).await
    }

    /// The node's answer for `ada`, such as `DENY NOT_AUTHORIZED acl 2`.
    async fn answer(&self, access: &str) -> Result<String> {
        let response = self.shell.json(&format!("authorize --username ada {access}")).await?;
        let fields = ["decision", "reason", "sourceName", "sourceRow"].iter();
        let words: Vec<_> = fields
            .filter_map(|name| response["permissions"][0].get(name))
            .map(Value::to_string)
            .collect();
        Ok(words.join(" ").replace('"', ""))
    }

    async fn wait_for_answer(&self, access: &str, expected: &str) -> Result<()> {
        wait_for(expected, async || {
            let answer = self.answer(access).await?;
            anyhow::ensure!(answer.starts_with(expected), "{access}: {answer}");
            Ok(Some(()))
        })
        .await
    }

    async fn may_publish(&mut self, topic: &str) -> Result<bool> {
        self.publish(topic).await?.context("the connection is closed")
    }

    /// Whether the message arrives. `None` if the broker has closed the connection; `ada` then tries to connect again.
    async fn publish(&mut self, topic: &str) -> Result<Option<bool>> {
        let is_acknowledged = self.ada.publish(topic).await.is_ok();
        let has_arrived = self.observer.received_topics().await? == [topic];
        if is_acknowledged {
            return Ok(Some(has_arrived));
        }
        assert!(!has_arrived, "{topic}");
        if let Some(ada) = Connect::new(ADA.0, ADA.1).attempt(self.broker.address()).await? {
            self.ada = ada;
        }
        Ok(None)
    }

    async fn wait_for_broker(&mut self, topic: &str, is_allowed: bool) -> Result<()> {
        wait_for(topic, async || {
            Ok((self.may_publish(topic).await? == is_allowed).then_some(()))
        })
        .await
    }

    async fn purge(&self) -> Result<()> {
        self.shell.script("authenticator purge-cache acl").await
    }

    /// The source allows [`OF_SOURCE`], and subscriptions to `news` with QoS 0.
    async fn check_rules(&mut self) -> Result<()> {
        self.wait_for_answer(&format!("publish {OF_SOURCE}"), "ALLOW acl")
            .await?;
        self.wait_for_answer("subscribe news", "ALLOW acl").await?;
        self.wait_for_answer("subscribe news --qos 1", "DENY NOT_AUTHORIZED")
            .await?;
        self.wait_for_broker(OF_SOURCE, true).await?;
        self.wait_for_broker(OF_CHAIN, true).await?;
        assert!(!self.may_publish("plant/bob/state").await?);
        assert!(!self.may_publish("news").await?);
        Ok(())
    }

    /// No later rule allows, and the broker acknowledges no message that it drops.
    async fn check_undecided(&mut self) -> Result<()> {
        self.purge().await?;
        let question = format!("authorize --username ada publish {OF_CHAIN}");
        assert_eq!(self.shell.run(&question).await?.status.code(), Some(2));
        wait_for("the closed connection", async || {
            let has_arrived = self.publish(OF_CHAIN).await?;
            assert_ne!(has_arrived, Some(false));
            Ok(has_arrived.is_none().then_some(()))
        })
        .await
    }

    async fn check_frozen(&mut self, server: &impl Server) -> Result<()> {
        server.freeze()?;
        assert!(self.may_publish("plant/ada/cached").await?);
        self.check_undecided().await?;
        server.thaw()?;
        self.wait_for_broker(OF_CHAIN, true).await
    }

    async fn check_wrong_row(&mut self, named: &str) -> Result<()> {
        self.check_undecided().await?;
        let client = self.test.cluster.client(1).await?;
        wait_for(named, async || {
            let error = authenticator_status(&client, "acl").await?.nodes.remove(0).error;
            Ok((error.contains(named) && error.contains("`ada`")).then_some(()))
        })
        .await
    }
}
