//! A cluster whose clocks the test moves, and a broker without tickets.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use cluster_tests::browser::WebClient;
use cluster_tests::calls::{authenticate, credentials, import, sha256_file};
use cluster_tests::clock::ShiftedClock;
use cluster_tests::token_fixtures::hs256_token;
use cluster_tests::{Cluster, Options, wait_for};
use jiff::{SignedDuration, Timestamp};
use portcullis::wire::Client;
use portcullis::wire::pb::v1;
use serde_json::{Value, json};

use crate::command_line::shell::Shell;

pub(super) const DAY: SignedDuration = SignedDuration::from_hours(24);
pub(super) const PASSWORD: &str = "pw";
pub(super) const ACCOUNT_PASSWORD: &str = "a long phrase for the dashboard";
pub(super) const GUESSES_OF_ADDRESS: u32 = 3;
/// The routine neither restarts nor replaces this node, so its memory has the age of the cluster.
pub(super) const OLDEST_NODE: u64 = 1;
/// The SHA-256 of `pwpw`: the password, and the same text as its salt.
const HASH: &str = "74af43e6ac3509ef4035853a43b5ecf230612906c5ed9eaab28575971613ff74";

/// A CSV file with the users `meter-0`, `meter-1` and so on.
pub(super) fn meters(count: u64) -> String {
    let mut file = "user_id,password_hash,salt\n".to_owned();
    for number in 0..count {
        file += &format!("meter-{number},{HASH},pw\n");
    }
    file
}

/// A token that denies `data/valve` and allows `own`.
pub(super) fn limited_token(subject: &str) -> String {
    hs256_token(&json!({"sub": subject, "exp": 4_102_444_800_u64, "acl": [
        {"permission": "deny", "action": "publish", "topic": "data/valve"},
        {"permission": "allow", "action": "publish", "topic": "own"},
    ]}))
}

pub(super) struct AgeingCluster {
    pub(super) cluster: Cluster,
    clocks: BTreeMap<u64, ShiftedClock>,
    age: SignedDuration,
    http: reqwest::Client,
}

impl AgeingCluster {
    pub(super) async fn start(options: Options) -> Result<Self> {
        Self::start_prepared(options.prepare().await?).await
    }

    pub(super) async fn start_prepared(cluster: Cluster) -> Result<Self> {
        let mut test = Self {
            cluster,
            clocks: BTreeMap::new(),
            age: SignedDuration::ZERO,
            http: cluster_tests::http::client()?,
        };
        for id in test.cluster.ids() {
            test.start_new_node(id)?;
        }
        test.cluster.initialize().await?;
        test.cluster.ready().await?;
        test.cluster.create_built_in().await?;
        Ok(test)
    }

    pub(super) fn start_new_node(&mut self, id: u64) -> Result<()> {
        let node = self.cluster.node_mut(id)?;
        let clock = ShiftedClock::set(node, Timestamp::now())?;
        clock.skip(self.age)?;
        self.clocks.insert(id, clock);
        node.start()
    }

    pub(super) fn now(&self) -> Timestamp {
        Timestamp::now() + self.age
    }

    pub(super) fn clock(&self, id: u64) -> &ShiftedClock {
        &self.clocks[&id]
    }

    pub(super) fn shell(&self, id: u64) -> Result<Shell> {
        Shell::new(&self.cluster, id)
    }

    /// Sets all clocks right, lets time pass, and waits until each node has heard of the others' time.
    pub(super) async fn advance(&mut self, time: SignedDuration) -> Result<()> {
        self.age += time;
        for clock in self.clocks.values() {
            clock.move_to(SignedDuration::ZERO)?;
            clock.skip(time)?;
        }
        for id in self.cluster.running() {
            wait_for("equal clocks", async || {
                let nodes = cluster_tests::calls::list_nodes(&self.cluster.client(id).await?)
                    .await?
                    .nodes;
                let is_equal = |node: &v1::Node| {
                    node.answered && node.ready && node.clock_offset.is_some_and(|offset| offset.seconds.abs() < 10)
                };
                Ok(nodes.iter().all(is_equal).then_some(()))
            })
            .await?;
        }
        Ok(())
    }

    /// Stops all these nodes before it starts the first.
    pub(super) async fn restart(&mut self, ids: &[u64]) -> Result<()> {
        for id in ids {
            let node = self.cluster.node_mut(*id)?;
            node.terminate()?;
            node.exited(cluster_tests::TIMEOUT).await?;
        }
        for id in ids {
            self.cluster.node_mut(*id)?.start()?;
        }
        self.cluster.ready().await
    }

    pub(super) async fn import(&self, id: u64, file: &str) -> Result<v1::ImportUsersProgress> {
        let header = sha256_file(v1::import_users_header::Format::Csv);
        import(&self.cluster.patient_client(id).await?, header, file.to_owned().into()).await
    }

    pub(super) async fn findings(&self, id: u64) -> Result<String> {
        Ok(self.shell(id)?.json("doctor").await?.to_string())
    }

    pub(super) async fn wait_for_finding(&self, id: u64, text: &str) -> Result<()> {
        wait_for(text, async || Ok(self.findings(id).await?.contains(text).then_some(()))).await
    }

    /// Logs in as VerneMQ does. That broker cannot keep a ticket.
    pub(super) async fn connect(&self, id: u64, username: &str, client_id: &str, password: &str) -> Result<bool> {
        self.call_hook(
            id,
            "auth_on_register",
            json!({"username": username, "client_id": client_id, "password": password}),
        )
        .await
    }

    /// Asks about the client that has this name as its user name and its client ID.
    pub(super) async fn may_publish(&self, id: u64, name: &str, topic: &str) -> Result<bool> {
        wait_for("a decision", async || self.ask_once(id, name, topic).await.map(Some)).await
    }

    /// Fails if the node cannot decide.
    pub(super) async fn ask_once(&self, id: u64, name: &str, topic: &str) -> Result<bool> {
        let fields = json!({"username": name, "client_id": name, "topic": topic, "qos": 0, "retain": false});
        self.call_hook(id, "auth_on_publish", fields).await
    }

    async fn call_hook(&self, id: u64, hook: &str, mut fields: Value) -> Result<bool> {
        fields["mountpoint"] = json!("");
        fields["peer_addr"] = json!("192.0.2.1");
        Ok(self.post(id, self.cluster.api_key(), "vernemq", hook, &fields).await?["result"] == "ok")
    }

    /// Sends a request of the Mosquitto plugin.
    pub(super) async fn ask_as_plugin(&self, id: u64, key: &str, endpoint: &str, fields: Value) -> Result<Value> {
        self.post(id, key, &format!("mosquitto/{endpoint}"), "", &fields).await
    }

    async fn post(&self, id: u64, key: &str, path: &str, hook: &str, fields: &Value) -> Result<Value> {
        let request = self
            .http
            .post(format!("http://{}/{path}", self.cluster.node(id)?.adapters))
            .header("vernemq-hook", hook)
            .header("x-portcullis-key", key)
            .body(fields.to_string());
        Ok(serde_json::from_str(
            &request.send().await?.error_for_status()?.text().await?,
        )?)
    }

    pub(super) async fn metrics(&self, id: u64) -> Result<String> {
        let request = self.http.get(format!("http://{}/metrics", self.cluster.node(id)?.http));
        Ok(request.send().await?.text().await?)
    }

    pub(super) fn browser(&self, id: u64) -> Result<WebClient> {
        WebClient::new(format!("http://{}", self.cluster.node(id)?.http))
    }

    /// Counts the lines with this text in the logs of all nodes.
    pub(super) fn count_in_logs(&self, text: &str) -> usize {
        let nodes = self.cluster.ids().into_iter().flat_map(|id| self.cluster.node(id));
        nodes.map(|node| node.log().matches(text).count()).sum()
    }
}

/// Whether a client with this address gets in. Its client ID is the address too.
pub(super) async fn admits_from(client: &Client, address: &str, name: &str, password: &str) -> Result<bool> {
    let request = v1::AuthenticateRequest {
        peer_host: address.to_owned(),
        client_id: address.to_owned(),
        ..credentials(name, password)
    };
    Ok(authenticate(client, request).await?.decision() == v1::Decision::Allow)
}

/// Sends wrong passwords until the address is limited.
pub(super) async fn exhaust_address(client: &Client, address: &str) -> Result<()> {
    for guess in 0..GUESSES_OF_ADDRESS + 2 {
        ensure!(!admits_from(client, address, address, &format!("guess-{guess}")).await?);
    }
    Ok(())
}
