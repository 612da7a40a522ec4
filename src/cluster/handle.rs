//! The handle on the cluster that this node is part of.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use arc_swap::{ArcSwap, ArcSwapOption};
use portcullis_client::pb::v1::NodeRole;
use portcullis_model::auth::{BoxFuture, Clock, Instant};
use portcullis_model::tasks::supervise;
use portcullis_store::Store;
use tokio::sync::{SetOnce, mpsc, watch};

use super::broadcast::NodeServices;
use super::caller::LastRefusal;
use super::error::ClusterError;
use super::join::INTRODUCED_FILE;
use super::join_secrets::JoinSecrets;
use super::reads::{ConfirmedAt, WaitingRead};
use super::reports::Reports;
use super::root_keys::RootKeys;
use super::settings::Settings;
use super::{initial_nodes, key_ring, key_rotation, membership, readiness, reads, reports};
use crate::net::PeerTls;
use crate::raft;
use crate::raft::{Member, SnapshotTaken, decode};
use crate::wire::Peers;

/// Enough for a large store.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(600);

/// The cluster that this node is part of. Cheap to clone.
#[derive(Clone)]
pub struct Cluster {
    pub(super) inner: Arc<Inner>,
}

/// Where others reach this node.
pub struct NodeAddresses {
    /// For other nodes.
    pub peer: String,
    /// For clients.
    pub api: String,
    /// Empty if this node serves no HTTP.
    pub http: String,
}

/// The secrets that this node reads at its start.
pub struct NodeSecrets {
    pub join: JoinSecrets,
    pub root_keys: RootKeys,
}

/// The state behind a [`Cluster`]. Background tasks hold it weakly, so they end with the last [`Cluster`].
pub(super) struct Inner {
    pub(super) settings: Settings,
    pub(super) addresses: NodeAddresses,
    pub(super) raft: raft::Handle,
    pub(super) store: Store,
    pub(super) peers: Peers,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) services: Arc<dyn NodeServices>,
    pub(super) node_id: u64,
    pub(super) incarnation: u64,
    /// Every login reads it, and it is set only once.
    pub(super) cluster_id: OnceLock<String>,
    pub(super) started: Instant,
    pub(super) applied: watch::Receiver<u64>,
    pub(super) confirmed_at: ConfirmedAt,
    pub(super) caught_up: SetOnce<()>,
    pub(super) ready: watch::Sender<bool>,
    pub(super) is_stopping: AtomicBool,
    pub(super) waiting_reads: mpsc::Sender<WaitingRead>,
    pub(super) reports: Reports,
    /// Locked while this node, as the leader, changes who votes.
    pub(super) voter_change: tokio::sync::Mutex<()>,
    pub(super) secrets: JoinSecrets,
    pub(super) root_keys: tokio::sync::Mutex<RootKeys>,
    pub(super) root_key_file: PathBuf,
    /// Why the key ring was not opened or updated.
    pub(super) key_error: ArcSwapOption<String>,
    /// Why this node would not find the root key after a restart.
    pub(super) root_key_error: ArcSwapOption<String>,
    /// The addresses of initial nodes that belong to another cluster.
    pub(super) foreign_nodes: ArcSwap<Vec<String>>,
    /// See [`INTRODUCED_FILE`].
    pub(super) introduced: ArcSwap<BTreeMap<u64, Member>>,
    /// Locked while this node changes its own entry in the membership.
    pub(super) entry_update: tokio::sync::Mutex<()>,
    pub(super) last_refusal: LastRefusal,
    /// The threads of consensus serve the other nodes. Requests that can block run here instead.
    pub(super) api_runtime: tokio::runtime::Handle,
}

impl Cluster {
    /// Must be called within a tokio runtime, which also executes the requests of other nodes.
    pub fn start(
        secrets: NodeSecrets,
        settings: Settings,
        addresses: NodeAddresses,
        raft: raft::Handle,
        peers: Peers,
        clock: Arc<dyn Clock>,
        services: Arc<dyn NodeServices>,
    ) -> Self {
        let identity = raft.journal().identity();
        let store = raft.store().clone();
        let (waiting_reads, queue) = mpsc::channel(reads::MAX_WAITING);
        let introduced = std::fs::read(peers.tls().folder().join(INTRODUCED_FILE)).and_then(|bytes| decode(&bytes));
        let inner = Arc::new(Inner {
            root_key_file: secrets.root_keys.file.clone(),
            root_keys: secrets.root_keys.into(),
            key_error: ArcSwapOption::empty(),
            root_key_error: ArcSwapOption::empty(),
            foreign_nodes: ArcSwap::default(),
            secrets: secrets.join,
            introduced: ArcSwap::from_pointee(introduced.unwrap_or_default()),
            entry_update: tokio::sync::Mutex::default(),
            settings,
            addresses,
            node_id: identity.node_id,
            incarnation: identity.incarnation,
            cluster_id: identity.cluster_id.map_or_else(OnceLock::new, OnceLock::from),
            started: clock.instant(),
            applied: store.watch_applied(),
            confirmed_at: ConfirmedAt::default(),
            caught_up: SetOnce::new(),
            ready: watch::Sender::new(false),
            is_stopping: AtomicBool::new(false),
            waiting_reads,
            reports: Reports::default(),
            voter_change: tokio::sync::Mutex::default(),
            last_refusal: LastRefusal::new(Arc::clone(&clock)),
            api_runtime: tokio::runtime::Handle::current(),
            raft,
            store,
            peers,
            clock,
            services,
        });
        let weak = Arc::downgrade(&inner);
        inner.peers.set_directory(move |id| {
            Some(
                weak.upgrade()?
                    .raft
                    .find_member(|other, _| other == id)?
                    .1
                    .peer_node(id),
            )
        });
        let weak = || Arc::downgrade(&inner);
        let state = (weak(), Arc::new(tokio::sync::Mutex::new(queue)));
        tokio::spawn(supervise("read-index", state, |(inner, queue)| async move {
            let mut queue = queue.lock().await;
            reads::serve_read_index(inner, &mut queue).await;
        }));
        tokio::spawn(supervise("freshness", weak(), reads::keep_confirming));
        tokio::spawn(supervise("key-rotation", weak(), key_rotation::keep_rotating));
        tokio::spawn(supervise("reports", weak(), reports::keep_reporting));
        tokio::spawn(supervise("readiness", weak(), readiness::keep_checking));
        tokio::spawn(supervise("membership", weak(), membership::keep_completing));
        tokio::spawn(supervise("initial-nodes", weak(), initial_nodes::keep_probing));
        tokio::spawn(supervise("root-key", weak(), key_ring::keep_checking_sources));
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

    pub fn take_snapshot(&self) -> BoxFuture<'_, Result<SnapshotTaken, ClusterError>> {
        Box::pin(async move {
            self.inner.initialized()?;
            Ok(self.inner.raft.take_snapshot(SNAPSHOT_TIMEOUT).await?)
        })
    }

    /// Takes a snapshot, and opens its file.
    pub async fn open_backup(&self) -> Result<(SnapshotTaken, tokio::fs::File), ClusterError> {
        let taken = self.take_snapshot().await?;
        let file = self.inner.raft.open_snapshot(taken.index).await;
        Ok((
            taken,
            file.map_err(|error| ClusterError::Refused(format!("{error}: ask another node")))?,
        ))
    }

    /// Records that this node has sent a complete backup.
    pub async fn record_backup(&self) {
        if let Err(error) =
            tokio::fs::write(self.backup_time_file(), (self.inner.clock.now().0 / 1000).to_string()).await
        {
            tracing::warn!(%error, "time of the backup not stored");
        }
    }

    /// When this node last sent a backup, in seconds since 1970.
    pub fn last_backup(&self) -> Option<u64> {
        std::fs::read_to_string(self.backup_time_file()).ok()?.parse().ok()
    }

    fn backup_time_file(&self) -> PathBuf {
        self.inner.root_key_file.with_file_name("last-backup")
    }

    /// Whether a majority has answered the leader within an election timeout, as far as this node knows.
    pub fn has_quorum(&self) -> bool {
        self.freshness().staleness.is_some_and(|age| {
            self.inner
                .raft
                .has_quorum(age.saturating_sub(self.inner.settings.freshness_probe()))
        })
    }
}

impl Inner {
    /// The id of the cluster, or an error if this node belongs to none.
    pub(super) fn initialized(&self) -> Result<&str, ClusterError> {
        let id = self.cluster_id.get().map(String::as_str);
        id.ok_or(ClusterError::NotInitialized)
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
