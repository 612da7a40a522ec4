//! The options of a test cluster, and its start.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::Result;
use toml::Value;

use super::Cluster;
use super::turn::Turn;
use crate::authority::Authority;

/// Options for a test cluster.
#[derive(Clone, Debug)]
pub struct Options {
    pub(super) binary: PathBuf,
    pub(super) nodes: u64,
    spare_nodes: u64,
    pub(super) first_id: u64,
    pub(super) direct: bool,
    pub(super) has_api_tls: bool,
    pub(super) settings: Vec<(&'static str, &'static str, Value)>,
}

impl Options {
    /// A cluster of `nodes` nodes with timers for several clusters on two cores.
    pub fn new(binary: impl AsRef<Path>, nodes: u64) -> Self {
        // A debug build spends milliseconds on each heartbeat and probe. At 100 ms, three idle nodes use most of a core.
        let settings = vec![
            ("raft", "heartbeat_ms", Value::from(250)),
            ("raft", "election_min_ms", Value::from(750)),
            ("raft", "election_max_ms", Value::from(2250)),
            ("cluster", "freshness_probe_ms", Value::from(250)),
        ];
        Self {
            settings,
            direct: false,
            ..Self::as_shipped(binary, nodes)
        }
    }

    /// Default timers and no proxies between the nodes, for benchmarks.
    pub fn as_shipped(binary: impl AsRef<Path>, nodes: u64) -> Self {
        Self {
            binary: binary.as_ref().into(),
            nodes,
            spare_nodes: 0,
            first_id: 1,
            direct: true,
            has_api_tls: false,
            settings: Vec::new(),
        }
    }

    /// Sets the id of the first node (default 1).
    pub fn first_id(mut self, id: u64) -> Self {
        self.first_id = id;
        self
    }

    /// Reserves this many further nodes, which can join later. All nodes reach them through proxies from the start.
    pub fn with_spare_nodes(mut self, count: u64) -> Self {
        self.spare_nodes = count;
        self
    }

    /// Keeps the default timers, but puts proxies between the nodes.
    pub fn with_proxies(mut self) -> Self {
        self.direct = false;
        self
    }

    /// Serves gRPC with TLS. [`Cluster::ca_file`] has the authority.
    pub fn with_api_tls(mut self) -> Self {
        self.has_api_tls = true;
        self
    }

    /// Sets `key` in `[section]` on every node.
    pub fn set(mut self, section: &'static str, key: &'static str, value: impl Into<Value>) -> Self {
        self.settings.push((section, key, value.into()));
        self
    }

    /// Keeps the leader although the machine or its disk stalls for seconds. Tests that expect no election can use this.
    pub fn with_steady_leader(self) -> Self {
        self.set("raft", "election_min_ms", 5000)
            .set("raft", "election_max_ms", 7000)
    }

    /// Takes snapshots often and keeps a short log, so that a node that was away needs a snapshot.
    pub fn with_small_snapshots(self) -> Self {
        self.set("raft", "snapshot_entries", 50).set("raft", "keep_entries", 5)
    }

    /// Starts the nodes, forms the cluster and creates the built-in authenticator.
    pub async fn start(self) -> Result<Cluster> {
        let (cluster, _) = self.start_without_authenticators().await?;
        cluster.create_built_in().await?;
        Ok(cluster)
    }

    /// Starts the nodes and forms the cluster. Returns a setup token too.
    pub async fn start_without_authenticators(self) -> Result<(Cluster, String)> {
        let mut cluster = self.prepare().await?;
        cluster.start_all()?;
        let setup_token = cluster.initialize().await?;
        cluster.ready().await?;
        Ok((cluster, setup_token))
    }

    /// Prepares folders, ports, proxies and configuration files without starting nodes.
    pub async fn prepare(self) -> Result<Cluster> {
        let turn = if self.nodes > 1 { Some(Turn::take().await) } else { None };
        let mut cluster = Cluster {
            nodes: BTreeMap::new(),
            spare_nodes: BTreeMap::new(),
            proxies: BTreeMap::new(),
            api_key: String::new(),
            ports: Vec::new(),
            folder: tempfile::Builder::new().prefix("portcullis-").tempdir()?,
            options: self,
            passed: false,
            _turn: turn,
        };
        if cluster.options.has_api_tls {
            let authority = Authority::new("The cluster's authority")?;
            std::fs::write(cluster.ca_file(), &authority.certificate)?;
            let (cert, key) = authority.local_server()?.write(cluster.folder.path(), "api")?;
            let files = Value::try_from(BTreeMap::from([("cert", cert), ("key", key)]))?;
            cluster.options.settings.push(("api", "tls", files));
        }
        let first_spare = cluster.first_id() + cluster.options.nodes;
        for id in cluster.first_id()..first_spare {
            let node = cluster.new_node(id)?;
            cluster.nodes.insert(id, node);
        }
        for id in first_spare..first_spare + cluster.options.spare_nodes {
            cluster.reserve_node(id).await?;
        }
        cluster.connect().await?;
        Ok(cluster)
    }
}
