//! A cluster of node processes. Every directed connection between two nodes leads through a fault proxy.

mod joining;
mod options;
mod turn;

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use portcullis::wire::pb::v1;
use portcullis::wire::{Client, Connection};
use serde_json::json;
use tempfile::TempDir;
use toml::{Table, Value};

pub use self::options::Options;
use crate::calls;
use crate::ports::PortBlock;
use crate::process::Node;
use crate::proxy::{Fault, Proxy};
use crate::wait::wait_for;

/// The cluster of one test. Prints the node logs when dropped, unless [`Cluster::passed`] was called.
#[derive(Debug)]
#[must_use]
pub struct Cluster {
    nodes: BTreeMap<u64, Node>,
    /// Nodes that have not been started, but have their ports and proxies.
    spare_nodes: BTreeMap<u64, Node>,
    proxies: BTreeMap<(u64, u64), Proxy>,
    api_key: String,
    ports: Vec<PortBlock>,
    folder: TempDir,
    options: Options,
    passed: bool,
    _turn: Option<Arc<turn::Turn>>,
}

impl Cluster {
    /// Starts a cluster with default options and the built-in authenticator.
    pub async fn start(binary: impl AsRef<Path>, nodes: u64) -> Result<Self> {
        Options::new(binary, nodes).start().await
    }

    pub(crate) fn program(&self) -> &Path {
        &self.options.binary
    }

    fn first_id(&self) -> u64 {
        self.options.first_id
    }

    /// Ids of all nodes, running or not.
    pub fn ids(&self) -> Vec<u64> {
        self.nodes.keys().copied().collect()
    }

    /// Ids of the running nodes.
    pub fn running(&self) -> Vec<u64> {
        self.nodes
            .values()
            .filter(|node| node.is_running())
            .map(|node| node.id)
            .collect()
    }

    /// All ids except this one.
    pub fn others(&self, id: u64) -> Vec<u64> {
        self.ids().into_iter().filter(|other| *other != id).collect()
    }

    pub fn node(&self, id: u64) -> Result<&Node> {
        self.nodes
            .get(&id)
            .with_context(|| format!("the test has no node {id}"))
    }

    pub fn node_mut(&mut self, id: u64) -> Result<&mut Node> {
        self.nodes
            .get_mut(&id)
            .with_context(|| format!("the test has no node {id}"))
    }

    /// Process id of a running node.
    pub fn pid(&self, id: u64) -> Result<i32> {
        let pid = self.node(id)?.pid().context("the node does not run")?;
        Ok(pid.as_raw_nonzero().get())
    }

    // ---- nodes

    fn new_node(&mut self, id: u64) -> Result<Node> {
        let folder = self.folder.path().join(format!("node-{id}"));
        let addresses = [
            self.take_port()?,
            self.take_port()?,
            self.take_port()?,
            self.take_port()?,
        ];
        Node::new(id, &self.options.binary, folder, addresses)
    }

    fn take_port(&mut self) -> Result<SocketAddr> {
        if let Some(Ok(address)) = self.ports.last_mut().map(PortBlock::take) {
            return Ok(address);
        }
        let mut block = PortBlock::reserve()?;
        let address = block.take()?;
        self.ports.push(block);
        Ok(address)
    }

    /// Opens missing proxies and rewrites all configuration files.
    async fn connect(&mut self) -> Result<()> {
        let all: Vec<_> = self.nodes.values().chain(self.spare_nodes.values()).collect();
        for from in &all {
            for to in all.iter().filter(|to| to.id != from.id) {
                if !self.options.direct && !self.proxies.contains_key(&(from.id, to.id)) {
                    self.proxies.insert((from.id, to.id), Proxy::open(to.peer).await?);
                }
            }
        }
        for node in all {
            fs::write(node.config_file(), self.config_of(node)?)?;
        }
        Ok(())
    }

    fn config_of(&self, node: &Node) -> Result<String> {
        let address = |address: SocketAddr| Value::from(address.to_string());
        let own_proxies = self.proxies.iter().filter(|((from, _), _)| *from == node.id);
        let routes: Table = own_proxies
            .map(|((_, to), proxy)| (to.to_string(), address(proxy.address())))
            .collect();
        let initial_ids = self.first_id()..self.first_id() + self.options.nodes;
        let initial = self.nodes.values().filter(|node| initial_ids.contains(&node.id));
        let initial_nodes = initial.map(|node| (node.id.to_string(), address(node.peer))).collect();
        let mut config = Table::new();
        let mut set = |section: &str, key: &str, value: Value| {
            let section = config.entry(section).or_insert_with(|| Value::Table(Table::new()));
            if let Value::Table(section) = section {
                section.insert(key.into(), value);
            }
        };
        if self.options.nodes > 1 {
            let file = self.folder.path().join("secret");
            portcullis_server::admin::secret_in_file(&file)?;
            set("cluster", "secret_file", Value::from(file.display().to_string()));
        }
        set("node", "data_dir", Value::from(node.data_dir().display().to_string()));
        set("api", "listen", address(node.api));
        set("peer", "listen", address(node.peer));
        set("http", "listen", address(node.http));
        set("adapters", "listen", address(node.adapters));
        if !routes.is_empty() {
            set("peer", "routes", Value::Table(routes));
        }
        set("cluster", "initial_nodes", Value::Table(initial_nodes));
        for (section, key, value) in &self.options.settings {
            set(section, key, value.clone());
        }
        Ok(toml::to_string(&config)?)
    }

    /// Starts all stopped nodes.
    pub fn start_all(&mut self) -> Result<()> {
        self.nodes
            .values_mut()
            .filter(|node| !node.is_running())
            .try_for_each(Node::start)
    }

    /// Waits until the cluster is formed, and keeps the admin key. A single node needs `cluster init`. Returns a setup token.
    pub async fn initialize(&mut self) -> Result<String> {
        let (first, this) = (self.first_id(), &*self);
        if self.options.nodes == 1 {
            // An unoptimised node under valgrind needs more than the usual time to start.
            let created = crate::wait_at_most("the node to form a cluster", 6 * crate::TIMEOUT, async || {
                let init_key = fs::read_to_string(this.node(first)?.data_dir().join("init.key"))?
                    .trim()
                    .to_owned();
                Ok(Some(
                    this.patient_client(first)
                        .await?
                        .nodes()
                        .init_cluster(v1::InitClusterRequest { init_key })
                        .await?
                        .into_inner(),
                ))
            })
            .await?;
            self.api_key = created.api_key;
            return Ok(created.setup_token);
        }
        let file = self.node(first)?.data_dir().join("first-admin.key");
        self.api_key = wait_for("the first admin key", async || {
            Ok(Some(fs::read_to_string(&file)?.trim().to_owned()))
        })
        .await?;
        wait_for("a setup token", async || {
            let mut operators = self.try_client(first).await?.operators();
            Ok(Some(
                operators
                    .create_setup_token(v1::CreateSetupTokenRequest {})
                    .await?
                    .into_inner()
                    .setup_token,
            ))
        })
        .await
    }

    /// Creates the built-in authenticator, and waits until all nodes have it.
    pub async fn create_built_in(&self) -> Result<()> {
        let client = self.client(self.first_id()).await?;
        // On a busy machine, a new cluster can lose its quorum for a moment.
        let request = v1::CreateAuthenticatorRequest {
            request_id: "built-in".to_owned(),
            ..calls::built_in_request(json!({}))?
        };
        wait_for("the built-in authenticator", async || {
            Ok(Some(client.authenticators().create(request.clone()).await?))
        })
        .await?;
        self.agree().await.map(drop)
    }

    // ---- clients

    /// A client with the admin key. Waits until the node listens.
    pub async fn client(&self, id: u64) -> Result<Client> {
        wait_for(&format!("node {id} to listen"), async || {
            Ok(Some(self.try_client(id).await?))
        })
        .await
    }

    /// Like [`Cluster::client`], without waiting.
    pub async fn try_client(&self, id: u64) -> Result<Client> {
        Ok(Client::connect(&self.connection(id)?).await?)
    }

    /// Connection settings for a node, with the admin key.
    pub fn connection(&self, id: u64) -> Result<Connection> {
        let scheme = if self.options.has_api_tls { "https" } else { "http" };
        let endpoint = format!("{scheme}://{}", self.node(id)?.api);
        let api_key = Some(self.api_key.clone()).filter(|key| !key.is_empty());
        Ok(Connection {
            endpoints: vec![endpoint],
            api_key,
            ca_pem: fs::read(self.ca_file()).ok(),
            timeout: Duration::from_secs(5),
            ..Connection::default()
        })
    }

    /// Connection settings with the endpoints of all nodes.
    pub fn connection_to_all(&self, first: u64) -> Result<Connection> {
        let mut connection = self.connection(first)?;
        for id in self.others(first) {
            connection.endpoints.extend(self.connection(id)?.endpoints);
        }
        Ok(connection)
    }

    /// The file exists only after [`Options::with_api_tls`].
    pub fn ca_file(&self) -> PathBuf {
        self.folder.path().join("ca.pem")
    }

    /// A client with another API key, or none.
    pub async fn client_with_key(&self, id: u64, api_key: Option<String>) -> Result<Client> {
        Ok(Client::connect(&Connection {
            api_key,
            ..self.connection(id)?
        })
        .await?)
    }

    /// A client with a long timeout, for example for imports.
    pub async fn patient_client(&self, id: u64) -> Result<Client> {
        let timeout = Duration::from_secs(120);
        Ok(Client::connect(&Connection {
            timeout,
            ..self.connection(id)?
        })
        .await?)
    }

    /// The admin key.
    pub fn api_key(&self) -> &str {
        &self.api_key
    }

    // ---- waiting

    /// Waits until all running nodes are ready.
    pub async fn ready(&self) -> Result<()> {
        for id in self.running() {
            self.node_ready(id).await?;
        }
        Ok(())
    }

    /// Waits until a node is ready.
    pub async fn node_ready(&self, id: u64) -> Result<()> {
        wait_for(&format!("node {id} to be ready"), async || {
            let status = calls::status(&self.try_client(id).await?).await?;
            Ok(status.ready.then_some(()))
        })
        .await
    }

    /// Waits until the node's log contains that text.
    pub async fn wait_for_log(&self, id: u64, text: &str) -> Result<()> {
        wait_for(&format!("node {id} to log `{text}`"), async || {
            Ok(self.node(id)?.log().contains(text).then_some(()))
        })
        .await
    }

    /// Waits until these nodes agree on a leader among them.
    pub async fn leader_among(&self, ids: &[u64]) -> Result<u64> {
        wait_for(&format!("a leader among {ids:?}"), async || {
            let mut statuses = Vec::new();
            for id in ids {
                statuses.push(calls::status(&self.try_client(*id).await?).await?);
            }
            let leads = statuses
                .iter()
                .find(|status| status.role() == v1::NodeRole::Leader)
                .map(|status| status.id);
            Ok(leads.filter(|leader| statuses.iter().all(|status| status.leader == *leader)))
        })
        .await
    }

    /// Waits until the running nodes agree on a leader.
    pub async fn leader(&self) -> Result<u64> {
        self.leader_among(&self.running()).await
    }

    /// A running follower.
    pub async fn follower(&self) -> Result<u64> {
        let leader = self.leader().await?;
        self.running()
            .into_iter()
            .find(|id| *id != leader)
            .context("only the leader runs")
    }

    /// Waits until all running nodes have applied the same index, and checks that their state is identical.
    pub async fn agree(&self) -> Result<v1::Node> {
        let nodes = wait_for("all nodes to apply the same entries", async || {
            let mut nodes = Vec::new();
            for id in self.running() {
                nodes.push(calls::status(&self.try_client(id).await?).await?);
            }
            let first = nodes.first().context("no node runs")?.applied_index;
            Ok(nodes.iter().all(|node| node.applied_index == first).then_some(nodes))
        })
        .await?;
        let first = nodes.first().context("no node runs")?.clone();
        for node in &nodes {
            ensure!(
                node.state_hash == first.state_hash && node.users == first.users,
                "nodes {} and {} differ at index {}: {} and {}, {} and {} users",
                first.id,
                node.id,
                first.applied_index,
                first.state_hash,
                node.state_hash,
                first.users,
                node.users
            );
        }
        Ok(first)
    }

    // ---- faults

    /// The proxy through which `from` reaches `to`.
    pub fn proxy(&self, from: u64, to: u64) -> Result<&Proxy> {
        self.proxies
            .get(&(from, to))
            .with_context(|| format!("no proxy from node {from} to node {to}"))
    }

    /// Sets a fault on all connections between a node and the others, in both directions.
    pub fn isolate(&self, id: u64, fault: Fault) {
        for ((from, to), proxy) in &self.proxies {
            if *from == id || *to == id {
                proxy.set(fault);
            }
        }
    }

    /// Drops everything that `from` sends to `to`. The other direction works.
    pub fn cut_one_way(&self, from: u64, to: u64) -> Result<()> {
        self.proxy(from, to)?.set(Fault::DropRequests);
        self.proxy(to, from)?.set(Fault::DropReplies);
        Ok(())
    }

    /// Removes all faults.
    pub fn heal(&self) {
        for proxy in self.proxies.values() {
            proxy.set(Fault::None);
        }
    }

    // ---- result

    /// Marks the test as passed. Fails if a running node has panicked.
    pub fn passed(mut self) -> Result<()> {
        for node in self.nodes.values() {
            if node.is_running() && node.log().contains("panicked at") {
                bail!("node {} panicked", node.id);
            }
        }
        self.passed = true;
        Ok(())
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if !self.passed {
            self.nodes.values().for_each(Node::print_log);
        }
    }
}
