//! A node that gets the requests of EMQX.

use anyhow::Result;
use cluster_tests::guesses::turn_limits_off;
use cluster_tests::{Cluster, Options, node_binary};
use reqwest::Client;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tempfile::TempDir;

use crate::command_line::shell::Shell;

pub(super) const DATA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/data/emqx-5.8");
pub(super) const DATA_OF_6: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/data/emqx-6.2");

pub(super) fn read_lines<T: DeserializeOwned>(path: &str) -> Result<Vec<T>> {
    let text = std::fs::read_to_string(path)?;
    Ok(text.lines().map(serde_json::from_str).collect::<Result<_, _>>()?)
}

pub(super) struct Replay {
    pub(super) cluster: Cluster,
    pub(super) shell: Shell,
    pub(super) folder: TempDir,
    pub(super) http: Client,
}

impl Replay {
    pub(super) async fn start() -> Result<Self> {
        let (cluster, _) = Options::new(node_binary!(), 1).start_without_authenticators().await?;
        turn_limits_off(&cluster.client(1).await?).await?;
        Ok(Self {
            shell: Shell::new(&cluster, 1)?,
            cluster,
            folder: tempfile::tempdir()?,
            http: cluster_tests::http::client()?,
        })
    }

    pub(super) async fn post(&self, endpoint: &str, body: &Value) -> Result<Value> {
        let url = format!("http://{}/emqx/{endpoint}", self.cluster.node(1)?.adapters);
        let request = self.http.post(url).bearer_auth(self.shell.key()).json(body);
        Ok(request.send().await?.error_for_status()?.json().await?)
    }

    /// Logs a client in, and returns the fields of its questions about topics. Returns `None` if it is denied.
    pub(super) async fn connect(&self, mut client: Value, password: &str) -> Result<Option<Value>> {
        let mut login = client.clone();
        login["password"] = password.into();
        let response = self.post("authenticate", &login).await?;
        client["ticket"] = response["client_attrs"]["portcullis"].clone();
        Ok((response["result"] == "allow").then_some(client))
    }

    pub(super) async fn allows(&self, endpoint: &str, body: &Value) -> Result<bool> {
        Ok(self.post(endpoint, body).await?["result"] == "allow")
    }
}
