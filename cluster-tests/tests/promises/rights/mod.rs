//! Guards that concern one path, or several nodes. `guards` has those that hold on every path.
//!
//! The requests of EMQX, RabbitMQ and VerneMQ are written here, and no broker runs.

mod logins;
mod nodes;
mod tenants;

use anyhow::{Context as _, Result};
use cluster_tests::calls::{create_authenticator, set_rules};
use cluster_tests::conformance::merge;
use cluster_tests::token_fixtures::{hs256_authenticator, hs256_token};
use cluster_tests::{Cluster, Options, node_binary};
use serde_json::{Value, json};

use crate::command_line::shell::Shell;

/// The requests of brokers to one node, with one key.
struct Broker {
    url: String,
    key: String,
    http: reqwest::Client,
}

/// A cluster with tokens behind its built-in database. Their `sub` is the user name, and all clients may use `open`.
async fn start(nodes: u64) -> Result<(Cluster, Shell)> {
    let cluster = Options::new(node_binary!(), nodes).with_steady_leader().start().await?;
    let client = cluster.client(1).await?;
    let shell = Shell::new(&cluster, 1)?;
    let mut tokens = hs256_authenticator();
    merge(
        &mut tokens["settings"],
        json!({"username_claim": "sub", "groups_claim": "roles", "leeway": 0}),
    );
    create_authenticator(&client, tokens).await?;
    set_rules(&client, "", &["allow all open"]).await?;
    shell
        .text("authenticator update built_in_database --set namespace_separator=:")
        .await?;
    cluster.agree().await?;
    Ok((cluster, shell))
}

fn token(subject: &str, mut more: Value) -> String {
    more["sub"] = json!(subject);
    hs256_token(&more)
}

fn with_rule(permission: &str, topic: &str) -> Value {
    json!({"acl": [{"permission": permission, "action": "all", "topic": topic}]})
}

fn with(mut fields: Value, more: Value) -> Value {
    merge(&mut fields, more);
    fields
}

impl Broker {
    fn at(cluster: &Cluster, node: u64, shell: &Shell) -> Result<Self> {
        Ok(Self {
            url: format!("http://{}", cluster.node(node)?.adapters),
            key: shell.key().to_owned(),
            http: cluster_tests::http::client()?,
        })
    }

    async fn post(&self, path: &str, hook: &str, fields: &Value) -> Result<String> {
        let request = self.http.post(format!("{}/{path}", self.url)).bearer_auth(&self.key);
        let response = request
            .header("vernemq-hook", hook)
            .body(fields.to_string())
            .send()
            .await?;
        Ok(response.error_for_status()?.text().await?)
    }

    async fn emqx(&self, endpoint: &str, fields: &Value) -> Result<Value> {
        Ok(serde_json::from_str(
            &self.post(&format!("emqx/{endpoint}"), "", fields).await?,
        )?)
    }

    async fn admits(&self, fields: &Value) -> Result<bool> {
        Ok(self.emqx("authenticate", fields).await?["result"] == "allow")
    }

    /// Logs in at EMQX, and returns the fields of the client's later questions.
    async fn connect(&self, fields: Value) -> Result<Value> {
        let answer = self.emqx("authenticate", &fields).await?;
        let ticket = answer["client_attrs"]["portcullis"].as_str();
        Ok(with(
            fields,
            json!({"ticket": ticket.with_context(|| answer.to_string())?}),
        ))
    }

    async fn allows(&self, client: &Value, action: &str, topic: &str) -> Result<bool> {
        let fields = with(client.clone(), json!({"action": action, "topic": topic}));
        Ok(self.emqx("authorize", &fields).await?["result"] == "allow")
    }

    async fn vernemq(&self, hook: &str, fields: &Value) -> Result<Value> {
        Ok(serde_json::from_str(&self.post("vernemq", hook, fields).await?)?)
    }

    async fn rabbitmq(&self, check: &str, fields: &Value) -> Result<String> {
        self.post(&format!("rabbitmq/{check}"), "", fields).await
    }

    async fn may_route(&self, client: &Value, key: &str) -> Result<bool> {
        let topic = json!({"vhost": "/", "name": "amq.topic", "permission": "write", "routing_key": key});
        Ok(self.rabbitmq("topic", &with(client.clone(), topic)).await? == "allow")
    }
}
