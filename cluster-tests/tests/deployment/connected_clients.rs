//! Clients that stay connected to Mosquitto during an upgrade, with the released plugin and with that of this source.

use anyhow::{Result, ensure};
use cluster_tests::calls::{create_authenticator, create_operator, message, set_rules};
use cluster_tests::mqtt::{Connect, Messages, MqttClient};
use cluster_tests::servers::Mosquitto;
use cluster_tests::token_fixtures::{hs256_authenticator, hs256_token};
use cluster_tests::{Cluster, wait_for};
use portcullis::wire::Client;
use portcullis::wire::pb::v1;
use serde_json::json;
use tempfile::TempDir;

use crate::ROOT;

const TOPICS: [&str; 4] = ["open", "own", "secret", "devices/plain"];

/// Two brokers for each plugin, with their clients.
pub(crate) struct ConnectedClients {
    brokers: Vec<Mosquitto>,
    clients: Vec<ConnectedClient>,
    _plugin_folder: TempDir,
}

struct ConnectedClient {
    id: String,
    username: &'static str,
    connection: MqttClient,
    topics: &'static str,
}

impl ConnectedClient {
    /// The topics that one node allows it.
    async fn topics_at(&self, node: &Client) -> Result<String> {
        let accesses = TOPICS.map(|topic| json!({"action": "SUBSCRIBE", "topic": topic}));
        let question =
            json!({"username": self.username, "clientId": self.id, "listener": "mosquitto", "accesses": accesses});
        let answer = node
            .login()
            .authorize(message::<v1::AuthorizeRequest>(question)?)
            .await?;
        let mut allowed = Vec::new();
        for (topic, permission) in TOPICS.into_iter().zip(&answer.get_ref().permissions) {
            if permission.decision() == v1::Decision::Allow {
                allowed.push(topic);
            }
        }
        Ok(allowed.join(" "))
    }

    /// Subscribes to each topic, and sends itself a message on those that it gets.
    async fn check(&mut self) -> Result<()> {
        let mut allowed = Vec::new();
        for topic in TOPICS {
            if self.connection.may_subscribe(topic).await? {
                let mut message = Messages::default();
                message.add(topic, b"");
                self.connection.send_all(&message).await?;
                ensure!(self.connection.received_topics().await? == [topic], "`{topic}` is lost");
                self.connection.unsubscribe(topic).await?;
                allowed.push(topic);
            }
        }
        ensure!(allowed.join(" ") == self.topics, "its topics are {allowed:?}");
        Ok(())
    }
}

/// The user name, the password, and the topics of each kind of client.
fn kinds() -> [(&'static str, String, &'static str); 6] {
    let acl = json!([
        {"permission": "allow", "action": "all", "topic": "own"},
        {"permission": "deny", "action": "all", "topic": "open"},
    ]);
    [
        ("plain", "pw".to_owned(), "open devices/plain"),
        ("ruled", "pw".to_owned(), "own"),
        ("root", "pw".to_owned(), "open own secret devices/plain"),
        ("holder", hs256_token(&json!({"sub": "one", "acl": acl})), "own"),
        ("bare", hs256_token(&json!({"sub": "two"})), "open"),
        ("root", hs256_token(&json!({"sub": "three"})), "open"),
    ]
}

impl ConnectedClients {
    /// Creates users and rules, and starts the brokers. Half of the brokers have the plugin of `release`.
    pub(crate) async fn start(cluster: &Cluster, release: &str) -> Result<Self> {
        let client = cluster.client(1).await?;
        create_authenticator(&client, hs256_authenticator()).await?;
        let order = json!({"chain": "global", "ids": ["jwt", "password_based:built_in_database"]});
        client
            .authenticators()
            .reorder(message::<v1::ReorderAuthenticatorsRequest>(order)?)
            .await?;
        set_rules(&client, "", &["allow all open", "allow all devices/${username}"]).await?;
        let acl = json!([
            {"permission": "allow", "action": "all", "topic": "own"},
            {"permission": "deny", "action": "all", "topic": "open"},
        ]);
        for user in [
            json!({"userId": "plain"}),
            json!({"userId": "ruled", "acl": acl}),
            json!({"userId": "root", "isSuperuser": true}),
        ] {
            let request = json!({"user": user, "password": {"password": "pw"}});
            client
                .users()
                .create(message::<v1::CreateUserRequest>(request)?)
                .await?;
        }
        let key = create_operator(&client, "brokers", v1::Role::Client).await?.api_key;
        cluster.agree().await?;

        let mut urls = String::new();
        for id in cluster.ids() {
            urls += &format!(" http://{}", cluster.node(id)?.adapters);
        }
        let folder = tempfile::tempdir()?;
        let mut brokers = Vec::new();
        for plugin in [
            format!("{ROOT}/target/releases/portcullis-{release}.so").into(),
            Mosquitto::build_plugin(folder.path())?,
        ] {
            let lines = format!(
                "log_type notice\nplugin {}\nplugin_opt_url{urls}\nplugin_opt_api_key {key}\nplugin_opt_timeout_ms 5000",
                plugin.display()
            );
            // Without a cache, each question reaches a node. With one, the plugin decides about messages from its leases.
            brokers.push(Mosquitto::start(&format!("{lines}\nplugin_opt_cache_ms 0")).await?);
            brokers.push(Mosquitto::start(&lines).await?);
        }
        Ok(Self {
            brokers,
            clients: Vec::new(),
            _plugin_folder: folder,
        })
    }

    /// Connects one more client of each kind to each broker, and waits until all nodes know them.
    ///
    /// Before `cluster finalise`, a node that stops within a second of a login takes the rules of its token with it, as the releases do.
    pub(crate) async fn connect_more(&mut self, cluster: &Cluster) -> Result<()> {
        let known = self.clients.len();
        for broker in &self.brokers {
            for (username, password, topics) in kinds() {
                let id = format!("{username}-{}", self.clients.len());
                let login = Connect {
                    client_id: &id,
                    ..Connect::new(username, &password)
                };
                let connection = wait_for("a login", async || login.attempt(broker.address()).await).await?;
                self.clients.push(ConnectedClient {
                    id,
                    username,
                    connection,
                    topics,
                });
            }
        }
        for node in cluster.ids() {
            let node = cluster.client(node).await?;
            for client in self.clients.iter().skip(known) {
                let what = format!("a copy of the login of {}", client.id);
                wait_for(&what, async || {
                    Ok((client.topics_at(&node).await? == client.topics).then_some(()))
                })
                .await?;
            }
        }
        Ok(())
    }

    /// Fails if a client was disconnected, or has lost or gained a topic. Returns the number of clients.
    pub(crate) async fn check(&mut self) -> Result<usize> {
        for client in &mut self.clients {
            if let Err(error) = client.check().await {
                for broker in &self.brokers {
                    eprintln!("--- Mosquitto at {}\n{}", broker.address(), broker.log());
                }
                return Err(error.context(client.id.clone()));
            }
        }
        Ok(self.clients.len())
    }
}
