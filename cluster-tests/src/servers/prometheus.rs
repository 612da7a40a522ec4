//! Prometheus with the shipped alerts, watching a cluster.

use std::fs;
use std::net::SocketAddr;

use anyhow::Result;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::server_process::{Launch, ServerProcess, find};
use crate::cluster::Cluster;
use crate::manual::in_repository;
use crate::ports::PortBlock;

/// A running Prometheus. It stops when it is dropped.
#[derive(Debug)]
pub struct Prometheus {
    api: Api,
    _process: ServerProcess,
    _folder: TempDir,
    _ports: PortBlock,
}

#[derive(Debug)]
struct Api {
    address: SocketAddr,
    http: reqwest::Client,
}

impl Prometheus {
    /// Scrapes each node every two seconds, as the job `portcullis`. The label `instance` is the id of the node.
    pub async fn watch(cluster: &Cluster) -> Result<Self> {
        let mut targets = Vec::new();
        for id in cluster.ids() {
            targets.push(json!({ "targets": [cluster.node(id)?.http], "labels": { "instance": id.to_string() } }));
        }
        let config = json!({
            "global": { "scrape_interval": "2s", "evaluation_interval": "1s" },
            "rule_files": [in_repository("deploy/monitoring/alerts.yaml")],
            "scrape_configs": [{ "job_name": "portcullis", "static_configs": targets }],
        });
        let folder = tempfile::tempdir()?;
        fs::write(folder.path().join("config.yaml"), config.to_string())?;

        let mut ports = PortBlock::reserve()?;
        let api = Api {
            address: ports.take()?,
            http: reqwest::Client::builder().no_proxy().tls_certs_only([]).build()?,
        };
        let launch = Launch {
            name: "Prometheus",
            program: find("prometheus", "prometheus")?,
            arguments: vec![
                "--config.file=config.yaml".into(),
                "--storage.tsdb.path=data".into(),
                format!("--web.listen-address={}", api.address),
            ],
            folder: folder.path().into(),
            user: "root",
        };
        let process = ServerProcess::start(launch, async || api.ask("rules", "").await.map(drop)).await?;
        Ok(Self {
            api,
            _process: process,
            _folder: folder,
            _ports: ports,
        })
    }

    /// The response of a path below `/api/v1`, such as `rules` or `query`.
    pub async fn ask(&self, path: &str, query: &str) -> Result<Value> {
        self.api.ask(path, query).await
    }
}

impl Api {
    async fn ask(&self, path: &str, query: &str) -> Result<Value> {
        let url = format!("http://{}/api/v1/{path}", self.address);
        let request = self
            .http
            .get(reqwest::Url::parse_with_params(&url, [("query", query)])?);
        let body = request.send().await?.error_for_status()?.bytes().await?;
        Ok(serde_json::from_slice(&body)?)
    }
}
