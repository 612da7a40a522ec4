//! A node that gets the requests of EMQX.

use anyhow::Result;
use cluster_tests::guesses::turn_limits_off;
use cluster_tests::{Cluster, Options, node_binary};
use reqwest::Client;
use serde_json::Value;
use tempfile::TempDir;

use crate::shell::Shell;

pub(super) const DATA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/data/emqx-5.8");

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
            http: Client::builder().no_proxy().build()?,
        })
    }

    pub(super) async fn post(&self, endpoint: &str, body: &Value) -> Result<Value> {
        let url = format!("http://{}/emqx/{endpoint}", self.cluster.node(1)?.adapters);
        let request = self.http.post(url).bearer_auth(self.shell.key()).json(body);
        Ok(request.send().await?.error_for_status()?.json().await?)
    }

    pub(super) async fn allows(&self, endpoint: &str, body: &Value) -> Result<bool> {
        Ok(self.post(endpoint, body).await?["result"] == "allow")
    }
}
