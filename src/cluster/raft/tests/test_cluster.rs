//! A cluster whose nodes run in one process and call each other directly.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::future::join_all;
use futures_util::stream::BoxStream;
use parking_lot::Mutex;
use portcullis_client::pb::v1::NodeRole;
use portcullis_store::disk::Disk;
use portcullis_store::journal::Journal;
use portcullis_store::{Envelope, Store, WriteOptions, journal};
use tempfile::TempDir;
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;

use crate::raft::messages::{InstallSnapshotRequest, Trailer, message_type};
use crate::raft::types::{Vote, encode};
use crate::raft::{Handle, Member, ProposeError, Settings, snapshots};
use crate::wire::{AppendStream, PeerError, PeerNode, Transport};

/// How long a test waits for what must happen.
pub(super) const TIMEOUT: Duration = Duration::from_secs(30);

/// A command with a visible effect: the node `id` is retired.
pub(super) fn envelope(id: u64) -> Bytes {
    let envelope = Envelope {
        at: Default::default(),
        options: WriteOptions::system(),
        command: portcullis_store::command::RetireNode { id, incarnation: 1 }.into(),
        has_doubtful_time: false,
        required_role: None,
    };
    encode(&envelope).unwrap()
}

pub(super) async fn wait_until(what: &str, mut is_true: impl FnMut() -> bool) {
    let mut ticks = tokio::time::interval(Duration::from_millis(20));
    let waiting = async {
        while !is_true() {
            ticks.tick().await;
        }
    };
    let waited = tokio::time::timeout(TIMEOUT, waiting).await;
    waited.unwrap_or_else(|_| panic!("timeout: {what}"));
}

/// A child process such as `cp` would hold the file locks of all other tests for a moment.
fn copy(from: &Path, to: &Path) {
    if !from.is_dir() {
        fs::copy(from, to).unwrap();
        return;
    }
    fs::create_dir(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        copy(&entry.path(), &to.join(entry.file_name()));
    }
}

/// The folders remain when nodes are stopped.
#[derive(Clone)]
pub(super) struct TestCluster {
    nodes: Arc<Mutex<BTreeMap<u64, TestNode>>>,
    dir: Arc<TempDir>,
    disconnected: Arc<Mutex<BTreeSet<u64>>>,
    pub(super) streams: Arc<Mutex<Streams>>,
    /// Each request for a vote waits this long, as it does for a slow disk. Pre-votes need no disk.
    pub(super) vote_delay: Arc<Mutex<Duration>>,
    /// Of nodes that are started from now on.
    pub(super) settings: Settings,
    /// Free bytes that nodes need on their disk, if they are started from now on.
    pub(super) min_free: u64,
}

#[derive(Clone)]
struct TestNode {
    handle: Handle,
    store: Store,
    journal: Journal,
}

#[derive(Clone)]
struct TestTransport {
    from: u64,
    streams: Arc<Mutex<Streams>>,
    vote_delay: Arc<Mutex<Duration>>,
    /// Each node owns its transport, so a strong reference would keep the nodes running after their test.
    nodes: Weak<Mutex<BTreeMap<u64, TestNode>>>,
    disconnected: Arc<Mutex<BTreeSet<u64>>>,
}

impl TestCluster {
    /// A cluster without nodes.
    pub(super) fn new() -> Self {
        Self {
            dir: Arc::new(TempDir::new().unwrap()),
            nodes: Arc::default(),
            streams: Arc::default(),
            vote_delay: Arc::default(),
            disconnected: Arc::default(),
            settings: Settings {
                heartbeat_ms: 100,
                // Long enough that a busy machine causes no elections.
                election_min_ms: 1000,
                election_max_ms: 2000,
                keep_entries: 0,
                ..Settings::default()
            },
            min_free: 0,
        }
    }

    /// Starts a cluster of these voters.
    pub(super) async fn start(ids: &[u64]) -> Self {
        let cluster = Self::new();
        for id in ids {
            cluster.start_node(*id).await;
        }
        cluster.initialize(ids).await;
        cluster.leader().await;
        cluster
    }

    pub(super) async fn start_node(&self, id: u64) {
        self.try_start_node(id).await.unwrap();
    }

    pub(super) async fn try_start_node(&self, id: u64) -> Result<(), ProposeError> {
        let dir = self.folder(id);
        let journal = Journal::open(&dir.join("journal"), id, &journal::Settings::default()).unwrap();
        journal.adopt("north").unwrap();
        let incarnation = journal.identity().incarnation;
        let snapshots = dir.join("snapshots");
        let newest = Handle::newest_snapshot(&snapshots);
        let settings = portcullis_store::Settings::default();
        let (store, _) = Store::open(&dir.join("store"), incarnation, newest.as_deref(), &settings).unwrap();
        let disk = Disk::open(&dir, self.min_free);
        let transport = TestTransport {
            from: id,
            streams: self.streams.clone(),
            vote_delay: self.vote_delay.clone(),
            nodes: Arc::downgrade(&self.nodes),
            disconnected: self.disconnected.clone(),
        };
        let started = Handle::start_with(
            &self.settings,
            journal.clone(),
            store.clone(),
            snapshots,
            disk,
            transport,
        );
        let node = TestNode {
            handle: started.await?,
            store,
            journal,
        };
        self.nodes.lock().insert(id, node);
        Ok(())
    }

    pub(super) async fn stop_node(&self, id: u64) {
        let node = self.nodes.lock().remove(&id).unwrap();
        node.handle.shutdown().await;
        node.journal.close();
        node.store.close().unwrap();
    }

    /// Only while the node is stopped.
    pub(super) fn delete_store_and_snapshots(&self, id: u64) {
        for folder in ["store", "snapshots"] {
            fs::remove_dir_all(self.folder(id).join(folder)).unwrap();
        }
    }

    /// Deletes the snapshots of a node. It cannot write new ones until [`Self::repair_snapshots`].
    pub(super) fn break_snapshots(&self, id: u64) {
        let folder = self.folder(id).join("snapshots");
        fs::remove_dir_all(&folder).unwrap();
        fs::write(folder, "").unwrap();
    }

    pub(super) fn repair_snapshots(&self, id: u64) {
        let folder = self.folder(id).join("snapshots");
        fs::remove_file(&folder).unwrap();
        fs::create_dir(folder).unwrap();
    }

    /// Copies the data folder of a stopped node.
    pub(super) fn back_up(&self, id: u64) {
        copy(&self.folder(id), &self.backup(id));
    }

    pub(super) fn restore(&self, id: u64) {
        fs::remove_dir_all(self.folder(id)).unwrap();
        copy(&self.backup(id), &self.folder(id));
    }

    fn backup(&self, id: u64) -> PathBuf {
        self.folder(id).with_extension("backup")
    }

    pub(super) async fn initialize(&self, ids: &[u64]) {
        let members = ids.iter().map(|id| (*id, self.member(*id))).collect();
        self.node(ids[0]).initialize(members).await.unwrap();
    }

    pub(super) fn member(&self, id: u64) -> Member {
        Member {
            peer_address: format!("127.0.0.1:{id}"),
            api_address: String::new(),
            incarnation: 1,
            keys: Vec::new(),
        }
    }

    pub(super) fn node(&self, id: u64) -> Handle {
        self.nodes.lock()[&id].handle.clone()
    }

    pub(super) fn store(&self, id: u64) -> Store {
        self.nodes.lock()[&id].store.clone()
    }

    /// Waits for a leader that a majority has confirmed.
    pub(super) async fn leader(&self) -> Handle {
        self.leader_except(0).await
    }

    pub(super) async fn leader_id(&self) -> u64 {
        self.leader().await.metrics().id
    }

    /// Waits for a confirmed leader other than `id`.
    pub(super) async fn leader_except(&self, id: u64) -> Handle {
        let search = async {
            let mut ticks = tokio::time::interval(Duration::from_millis(20));
            loop {
                ticks.tick().await;
                let nodes = self.nodes.lock().clone();
                for (_, TestNode { handle, .. }) in nodes.into_iter().filter(|(other, _)| *other != id) {
                    if handle.status().role == NodeRole::Leader
                        && let Ok(index) = handle.read_index(TIMEOUT).await
                        && handle.status().applied_index >= index
                    {
                        return handle;
                    }
                }
            }
        };
        tokio::time::timeout(TIMEOUT, search).await.expect("a confirmed leader")
    }

    /// Retires the nodes with these ids. Tries again while the cluster elects a leader. Returns the last revision.
    pub(super) async fn write(&self, ids: Range<u64>) -> u64 {
        let write = async {
            loop {
                let leader = &self.leader().await;
                let proposals = ids
                    .clone()
                    .map(|id| async move { leader.propose(envelope(id), TIMEOUT).await });
                let outcomes: Result<Vec<_>, _> = join_all(proposals).await.into_iter().collect();
                if let Ok(outcomes) = outcomes {
                    return outcomes.last().unwrap().revision;
                }
            }
        };
        tokio::time::timeout(TIMEOUT, write).await.expect("committed commands")
    }

    /// Adds a running node as a voter.
    pub(super) async fn add_voter(&self, leader: &Handle, id: u64) {
        leader.add_learner(id, self.member(id), TIMEOUT).await.unwrap();
        let change = leader.check_change(crate::raft::VoterChange::Add(id)).await.unwrap();
        leader.change_voters(change, TIMEOUT).await.unwrap();
    }

    pub(super) fn disconnect(&self, id: u64) {
        self.disconnected.lock().insert(id);
    }

    pub(super) fn reconnect(&self, id: u64) {
        self.disconnected.lock().remove(&id);
    }

    pub(super) fn snapshot_files(&self, id: u64) -> usize {
        fs::read_dir(self.folder(id).join("snapshots")).unwrap().count()
    }

    pub(super) fn snapshot_path(&self, id: u64, index: u64) -> PathBuf {
        self.folder(id).join("snapshots").join(format!("{index}.snap"))
    }

    pub(super) fn snapshot(&self, id: u64, index: u64) -> Vec<u8> {
        fs::read(self.snapshot_path(id, index)).unwrap()
    }

    /// Sends `content` as the newest snapshot of `from`.
    pub(super) async fn send_snapshot(&self, from: u64, to: u64, content: Vec<u8>) -> Result<Bytes, String> {
        let (_, header) = snapshots::newest_intact(&self.folder(from).join("snapshots"), |_| ()).unwrap();
        let meta = snapshots::meta(&header.applied).unwrap();
        let vote = Vote {
            leader_id: *meta.last_log_id.unwrap().committed_leader_id(),
            committed: true,
        };
        let request = InstallSnapshotRequest {
            vote,
            meta,
            bytes: content.len().try_into().unwrap(),
            offset: Trailer(None),
        };
        let (sender, chunks) = mpsc::channel(1);
        sender.send(Ok(content.into())).await.unwrap();
        drop(sender);
        self.node(to).receive_snapshot(encode(&request).unwrap(), chunks).await
    }

    fn folder(&self, id: u64) -> PathBuf {
        self.dir.path().join(id.to_string())
    }
}

impl TestTransport {
    fn connect(&self, to: u64) -> Result<Handle, PeerError> {
        let nodes = self.nodes.upgrade().unwrap_or_default();
        let disconnected = self.disconnected.lock();
        let nodes = nodes.lock();
        match nodes.get(&to) {
            Some(node) if !disconnected.contains(&self.from) && !disconnected.contains(&to) => Ok(node.handle.clone()),
            _ => Err(PeerError::Unreachable {
                id: to,
                address: String::new(),
                why: "disconnected".to_owned(),
            }),
        }
    }
}

#[derive(Default)]
pub(super) struct Streams {
    /// This node refuses streams, as an earlier release does.
    pub(super) old_node: Option<u64>,
    /// The next attempt to open a stream fails, as on a connection from before the restart of a node.
    pub(super) has_dead_connection: bool,
    /// The nodes that have answered on a stream.
    pub(super) used: BTreeSet<u64>,
}

struct TestStream {
    transport: TestTransport,
    to: u64,
    requests: mpsc::UnboundedSender<Bytes>,
    responses: BoxStream<'static, Bytes>,
}

impl AppendStream for TestStream {
    fn send(&mut self, payload: Bytes) -> Result<(), PeerError> {
        self.transport.connect(self.to)?;
        self.requests.send(payload).map_err(|_| no_stream(self.to))
    }

    async fn response(&mut self) -> Result<Bytes, PeerError> {
        let response = self.responses.next().await.ok_or(no_stream(self.to))?;
        self.transport.connect(self.to)?;
        self.transport.streams.lock().used.insert(self.to);
        Ok(response)
    }

    fn abandon(&mut self) {}
}

fn no_stream(id: u64) -> PeerError {
    PeerError::Failed {
        id,
        why: "it has no stream".to_owned(),
    }
}

impl Transport for TestTransport {
    type Stream = TestStream;

    /// A disconnected node is behind a firewall that rejects connections.
    async fn refuses_connections(&self, to: &PeerNode) -> bool {
        self.connect(to.id).is_err()
    }

    async fn open_stream(&self, to: &PeerNode) -> Result<TestStream, PeerError> {
        if self.streams.lock().old_node == Some(to.id) {
            return Err(no_stream(to.id));
        }
        if std::mem::take(&mut self.streams.lock().has_dead_connection) {
            return Err(PeerError::Unreachable {
                id: to.id,
                address: String::new(),
                why: "connection reset".to_owned(),
            });
        }
        let (requests, queue) = mpsc::unbounded_channel();
        let responses = self
            .connect(to.id)?
            .receive_appends(UnboundedReceiverStream::new(queue).boxed());
        Ok(TestStream {
            transport: self.clone(),
            to: to.id,
            requests,
            responses,
        })
    }

    async fn send(
        &self,
        to: &PeerNode,
        message_type: u32,
        payload: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, PeerError> {
        let id = to.id;
        let vote_delay = *self.vote_delay.lock();
        if message_type == message_type::VOTE && !vote_delay.is_zero() {
            #[expect(clippy::disallowed_methods, reason = "the delay is the simulated fault")]
            tokio::time::sleep(vote_delay).await;
        }
        let handle = self.connect(id)?;
        let response = tokio::time::timeout(timeout, handle.receive(message_type, payload)).await;
        // A response is lost if the node was disconnected in the meantime.
        self.connect(id)?;
        let response = response.map_err(|_| PeerError::Timeout { id })?;
        response.map_err(|why| PeerError::Failed { id, why })
    }

    async fn send_snapshot(
        &self,
        to: &PeerNode,
        request: Bytes,
        mut chunks: mpsc::Receiver<Bytes>,
        _idle_timeout: Duration,
    ) -> Result<Bytes, PeerError> {
        let handle = self.connect(to.id)?;
        let (sender, received) = mpsc::channel(1);
        tokio::spawn(async move {
            while let Some(chunk) = chunks.recv().await {
                if sender.send(Ok(chunk)).await.is_err() {
                    return;
                }
            }
        });
        let response = handle.receive_snapshot(request, received).await;
        response.map_err(|why| PeerError::Failed { id: to.id, why })
    }
}
