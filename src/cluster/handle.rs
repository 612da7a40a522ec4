//! The handle on the cluster that this node is part of.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use arc_swap::ArcSwap;
use portcullis_client::pb::v1::NodeRole;
use portcullis_model::auth::{Clock as _, Instant};
use portcullis_model::tasks::supervise;
use portcullis_store::Store;
use portcullis_store::journal::SyncTimes;
use tokio::sync::mpsc;

use super::clock::NodeClock;
use super::clones::{KnownProcesses, OwnProcess};
use super::error::ClusterError;
use super::settings::Settings;
use crate::clones;
use crate::keys::key_ring::KeyState;
use crate::keys::root_keys::RootKeys;
use crate::keys::{key_ring, key_rotation};
use crate::membership::join::INTRODUCED_FILE;
use crate::membership::join_address::JoinAddress;
use crate::membership::join_secrets::JoinSecrets;
use crate::membership::missed_members::MissedMembers;
use crate::membership::{changes, initial_nodes, join_address, missed_members};
use crate::net::PeerTls;
use crate::peers::broadcast::NodeServices;
use crate::peers::caller::LastRefusal;
use crate::raft;
use crate::raft::{Member, decode};
use crate::reads::requirement::{ReadState, WaitingRead};
use crate::reads::silences::Confirmations;
use crate::reads::{freshness, requirement, silences};
use crate::status::links::Links;
use crate::status::obstacles::Obstacles;
use crate::status::readiness::ReadinessState;
use crate::status::reports::Reports;
use crate::status::{readiness, reports};
use crate::wire::Peers;
use crate::writes::best_leader;
use crate::writes::bulk_writes::BulkWrites;
use crate::writes::next_leader::WaitingWrites;

/// The cluster that this node is part of. Cheap to clone.
#[derive(Clone)]
pub struct Cluster {
    pub(super) inner: Arc<Inner>,
}

/// Where others reach this node.
pub struct NodeAddresses {
    /// The address for other nodes.
    pub peer: String,
    /// The address for clients.
    pub api: String,
    /// The address for browsers; empty if this node serves no HTTP.
    pub http: String,
}

/// The secrets that this node reads at its start.
pub struct NodeSecrets {
    pub join: JoinSecrets,
    pub root_keys: RootKeys,
}

/// The state behind a [`Cluster`]. Background tasks hold it weakly, so they end with the last [`Cluster`].
pub(super) struct Inner {
    // The other parts of this node.
    pub(super) settings: Settings,
    pub(super) raft: raft::Handle,
    pub(super) store: Store,
    pub(super) peers: Peers,
    pub(super) clock: Arc<NodeClock>,
    pub(super) services: Arc<dyn NodeServices>,
    /// The threads of consensus serve the other nodes. Requests that can block run here instead.
    pub(super) api_runtime: tokio::runtime::Handle,

    // The identity of this node.
    pub(super) node_id: u64,
    pub(super) incarnation: u64,
    pub(super) addresses: NodeAddresses,
    /// The id is set once, so that logins can read it without a lock.
    pub(super) cluster_id: OnceLock<String>,
    pub(super) started: Instant,
    pub(super) own_process: OwnProcess,

    // Whether this node can answer.
    pub(super) reads: ReadState,
    pub(super) readiness: ReadinessState,
    pub(super) obstacles: Obstacles,
    pub(super) keys: KeyState,
    pub(super) join_address: JoinAddress,

    // What this node knows of the others.
    pub(super) reports: Reports,
    pub(super) links: Links,
    pub(super) processes: KnownProcesses,
    pub(super) confirmations: Confirmations,
    pub(super) bulk_writes: BulkWrites,
    pub(super) waiting_writes: WaitingWrites,
    pub(super) last_refusal: LastRefusal,
    /// The addresses of initial nodes that belong to another cluster.
    pub(super) foreign_nodes: ArcSwap<Vec<String>>,
    /// The members in [`INTRODUCED_FILE`].
    pub(super) introduced: ArcSwap<BTreeMap<u64, Member>>,
    pub(super) missed_members: MissedMembers,

    // Changes of the membership.
    pub(super) secrets: JoinSecrets,
    /// The leader holds this lock while it changes who votes.
    pub(super) voter_change: tokio::sync::Mutex<()>,
    /// The node holds this lock while it changes its own entry in the membership.
    pub(super) entry_update: tokio::sync::Mutex<()>,
}

impl Cluster {
    /// Starts the background tasks on the current tokio runtime, which also executes the requests of other nodes.
    pub fn start(
        secrets: NodeSecrets,
        settings: Settings,
        addresses: NodeAddresses,
        raft: raft::Handle,
        peers: Peers,
        clock: Arc<NodeClock>,
        services: Arc<dyn NodeServices>,
    ) -> Self {
        let identity = raft.journal().identity();
        let store = raft.store().clone();
        let (waiting_reads, queue) = mpsc::channel(requirement::MAX_WAITING);
        let introduced = std::fs::read(peers.tls().folder().join(INTRODUCED_FILE)).and_then(|bytes| decode(&bytes));
        let inner = Arc::new(Inner {
            keys: KeyState::new(secrets.root_keys),
            foreign_nodes: ArcSwap::default(),
            join_address: JoinAddress::open(peers.tls().folder(), &settings.join),
            secrets: secrets.join,
            introduced: ArcSwap::from_pointee(introduced.unwrap_or_default()),
            missed_members: MissedMembers::default(),
            entry_update: tokio::sync::Mutex::default(),
            settings,
            addresses,
            node_id: identity.node_id,
            incarnation: identity.incarnation,
            cluster_id: identity.cluster_id.map_or_else(OnceLock::new, OnceLock::from),
            started: clock.instant(),
            reads: ReadState::new(store.watch_applied(), waiting_reads),
            readiness: ReadinessState::new(),
            obstacles: Obstacles::default(),
            own_process: OwnProcess::default(),
            processes: KnownProcesses::default(),
            reports: Reports::default(),
            links: Links::new(Duration::from_millis(raft.settings().election_min_ms)),
            confirmations: Confirmations::default(),
            bulk_writes: BulkWrites::default(),
            waiting_writes: WaitingWrites::default(),
            voter_change: tokio::sync::Mutex::default(),
            last_refusal: LastRefusal::new(clock.clone()),
            api_runtime: tokio::runtime::Handle::current(),
            raft,
            store,
            peers,
            clock,
            services,
        });

        let weak = Arc::downgrade(&inner);
        inner.peers.set_directory(move |id| {
            let member = weak.upgrade()?.known_member(id)?;
            Some(member.peer_node(id))
        });
        let weak = Arc::downgrade(&inner);
        inner
            .peers
            .tls()
            .set_members(move |key| weak.upgrade().is_some_and(|inner| inner.owner_of(key).is_some()));
        spawn_tasks(&inner, queue);
        Self { inner }
    }

    pub fn tls(&self) -> Arc<PeerTls> {
        Arc::clone(self.inner.peers.tls())
    }

    pub fn node_id(&self) -> u64 {
        self.inner.node_id
    }

    /// The address at which the other nodes reach this one.
    pub fn peer_address(&self) -> &str {
        &self.inner.addresses.peer
    }

    /// Returns `None` until the node belongs to a cluster.
    pub fn cluster_id(&self) -> Option<String> {
        self.inner.cluster_id.get().cloned()
    }

    /// Whether this node leads, as far as it knows.
    pub fn is_leader(&self) -> bool {
        self.inner.raft.status().role == NodeRole::Leader
    }

    pub fn membership(&self) -> raft::Membership {
        self.inner.raft.status().membership
    }

    pub fn sync_times(&self) -> SyncTimes {
        self.inner.raft.journal().sync_times()
    }

    /// Whether a majority has answered the leader within an election timeout, as far as this node knows.
    pub fn has_quorum(&self) -> bool {
        self.inner.has_quorum()
    }
}

fn spawn_tasks(inner: &Arc<Inner>, queue: mpsc::Receiver<WaitingRead>) {
    let weak = || Arc::downgrade(inner);
    let state = (weak(), Arc::new(tokio::sync::Mutex::new(queue)));
    tokio::spawn(supervise("read-index", state, |(inner, queue)| async move {
        let mut queue = queue.lock().await;
        requirement::serve_read_index(inner, &mut queue).await;
    }));
    tokio::spawn(supervise("freshness", weak(), freshness::keep_confirming));
    tokio::spawn(supervise("key-rotation", weak(), key_rotation::keep_rotating));
    tokio::spawn(supervise("reports", weak(), reports::keep_reporting));
    tokio::spawn(supervise("readiness", weak(), readiness::keep_checking));
    tokio::spawn(supervise("membership", weak(), changes::keep_completing));
    tokio::spawn(supervise("best-leader", weak(), best_leader::keep_watching));
    tokio::spawn(supervise("clones", weak(), clones::keep_asking));
    tokio::spawn(supervise("missed-members", weak(), missed_members::keep_asking));
    tokio::spawn(supervise("removals", weak(), silences::keep_ending_removals));
    tokio::spawn(supervise("initial-nodes", weak(), initial_nodes::keep_probing));
    tokio::spawn(supervise("join-address", weak(), join_address::keep_asking));
    tokio::spawn(supervise("root-key", weak(), key_ring::keep_checking_sources));
}

impl Inner {
    pub(super) fn has_quorum(&self) -> bool {
        let Some(staleness) = self.freshness().staleness else {
            return false;
        };
        self.raft.has_quorum(staleness.saturating_sub(self.usual_staleness()))
    }

    /// The id of the cluster, or an error if this node belongs to none.
    pub(super) fn initialized(&self) -> Result<&str, ClusterError> {
        let id = self.cluster_id.get().map(String::as_str);
        id.ok_or_else(|| self.obstacles.without_cluster())
    }

    /// Stores the id of the cluster and uses it in all calls from now on. Can be repeated; fails if the node belongs to another cluster.
    pub(super) async fn set_cluster_id(&self, cluster_id: &str) -> Result<(), String> {
        let journal = self.raft.journal().clone();
        let id = cluster_id.to_owned();
        let joined = tokio::task::spawn_blocking(move || journal.adopt(&id));
        let joined = joined.await.map_err(|panic| panic.to_string())?;
        joined.map_err(|error| error.to_string())?;
        self.peers.set_cluster_id(cluster_id);
        let _ = self.cluster_id.set(cluster_id.to_owned());
        Ok(())
    }
}
