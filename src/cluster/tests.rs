//! Clusters of several nodes in one process, connected by real sockets.

mod recovery;
mod streams;

use std::collections::{BTreeMap, HashMap};
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use portcullis_client::pb::peer::v1::{Caller, ReportRequest};
use portcullis_model::auth::{AuthenticatorKey, Clock as _, Reason, SystemClock};
use portcullis_store::disk::Disk;
use portcullis_store::journal::Journal;
use portcullis_store::{Command, Outcome, Reply, Role, SettingsChange, Store, WriteOptions, command};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::{
    Cluster, ClusterError, NoServices, NodeAddresses, NodeRequest, NodeStatus, ReadRequirement, Settings, TokenAuthor,
};
use crate::raft;
use crate::wire::Peers;

/// How long a test waits for what must happen. Much longer than it takes on a busy machine.
const PATIENCE: Duration = Duration::from_secs(30);

struct TestNode {
    cluster: Cluster,
    raft: raft::Handle,
    server: JoinHandle<()>,
    _dir: tempfile::TempDir,
}

impl TestNode {
    async fn start(id: u64, listener: TcpListener, initial_nodes: BTreeMap<String, String>) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let journal = Journal::open(&dir.path().join("journal"), id, &Default::default()).unwrap();
        let incarnation = journal.identity().incarnation;
        let (store, _) = Store::open(&dir.path().join("store"), incarnation, None, &Default::default()).unwrap();
        let caller = Caller {
            from_id: id,
            from_incarnation: incarnation,
            ..Caller::default()
        };
        let peers = Peers::new(
            caller,
            Arc::new(crate::net::PeerTls::open(dir.path(), &Default::default()).unwrap()),
            HashMap::new(),
        );
        let raft_settings = raft::Settings {
            // A busy machine must cause no election.
            election_max_ms: 2250,
            ..raft::Settings::default()
        };
        let snapshots = dir.path().join("snapshots");
        let disk = Disk::open(dir.path(), 0);
        let raft = raft::Handle::start(&raft_settings, journal, store, snapshots, disk, peers.clone());
        let raft = raft.await.unwrap();
        let secret_file = dir.path().join("secret");
        std::fs::write(&secret_file, [b's'; 32]).unwrap();
        let settings = Settings {
            initial_nodes,
            secret_file,
            write_timeout_ms: 60_000,
            ..Settings::default()
        };
        let addresses = NodeAddresses {
            peer: address,
            api: format!("api-of-{id}"),
            http: String::new(),
        };
        let clock = Arc::new(crate::NodeClock::new(Arc::new(SystemClock)));
        let services = Arc::new(NoServices);
        let secrets = super::JoinSecrets::read(&settings, false).unwrap();
        let roots = super::RootKeys::open(&Default::default(), dir.path(), raft.store().clone()).unwrap();
        let cluster = Cluster::start(
            super::NodeSecrets {
                join: secrets,
                root_keys: roots,
            },
            settings,
            addresses,
            raft.clone(),
            peers,
            clock,
            services,
        );
        let serve = super::peer_server(
            listener,
            crate::net::Connections::up_to(100),
            cluster.clone(),
            Default::default(),
        )
        .unwrap();
        let server = tokio::spawn(async move { serve.await.unwrap() });
        Self {
            cluster,
            raft,
            server,
            _dir: dir,
        }
    }

    /// Stops the node like a crash.
    async fn kill(&self) {
        self.server.abort();
        self.raft.shutdown().await;
    }

    fn leads(&self) -> bool {
        self.raft.status().leader == Some(self.cluster.node_id())
    }
}

async fn nodes(count: u64) -> Vec<TestNode> {
    let mut listeners = Vec::new();
    let mut initial = BTreeMap::new();
    for id in 1..=count {
        let listener = crate::net::listen("127.0.0.1:0").await.unwrap();
        initial.insert(id.to_string(), listener.local_addr().unwrap().to_string());
        listeners.push((id, listener));
    }
    let mut nodes = Vec::new();
    for (id, listener) in listeners {
        nodes.push(Box::pin(TestNode::start(id, listener, initial.clone())).await);
    }
    nodes
}

fn first() -> Command {
    Command::from(command::CreateOperator(Box::new(
        portcullis_store::OperatorRecord::new("root", "root", Role::Admin, [7; 32]),
    )))
}

/// The key that [`first`] creates.
fn root() -> TokenAuthor {
    TokenAuthor::Key {
        id: "root".into(),
        secret_hash: [7; 32],
    }
}

fn token_by(cluster: &Cluster, author: TokenAuthor) -> crate::membership::join_secrets::JoinSecret {
    let token = cluster
        .create_join_token(author, super::TokenUse::AnyNode, 10 * PATIENCE)
        .unwrap();
    crate::membership::join_secrets::parse_token(portcullis_model::auth::Secret::new(token)).unwrap()
}

fn change() -> Command {
    let change = SettingsChange {
        detailed_reasons: Some(true),
        ..SettingsChange::default()
    };
    command::UpdateSettings { change }.into()
}

async fn formed(count: u64) -> Vec<TestNode> {
    let nodes = nodes(count).await;
    futures_util::future::join_all(nodes.iter().map(|node| node.cluster.join())).await;
    nodes[0].cluster.init(first()).await.unwrap();
    for node in &nodes {
        until_ready(&node.cluster).await;
    }
    nodes
}

async fn until_ready(cluster: &Cluster) {
    let mut ready = cluster.watch_ready();
    let waited = tokio::time::timeout(PATIENCE, ready.wait_for(|ready| *ready)).await;
    waited
        .unwrap_or_else(|_| panic!("node {}: {:?}", cluster.node_id(), cluster.ready()))
        .unwrap();
}

/// Repeats an operation that can fail while the cluster elects a leader.
async fn until_ok<T, E: Display>(operation: impl AsyncFn() -> Result<T, E>) -> T {
    let end = Instant::now() + PATIENCE;
    let mut ticks = tokio::time::interval(Duration::from_millis(20));
    loop {
        ticks.tick().await;
        match operation().await {
            Ok(value) => return value,
            Err(error) => assert!(Instant::now() < end, "{error}"),
        }
    }
}

async fn wait_until(what: &str, is_true: impl Fn() -> bool) {
    until_ok(async || if is_true() { Ok(()) } else { Err(what) }).await;
}

async fn write(cluster: &Cluster) -> Outcome {
    until_ok(async || cluster.write(&WriteOptions::by("root"), change()).await).await
}

async fn find_leader(nodes: &[TestNode]) -> &TestNode {
    wait_until("there is no leader", || nodes.iter().any(TestNode::leads)).await;
    nodes.iter().find(|node| node.leads()).unwrap_or(&nodes[0])
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_through_any_node_is_read_on_every_node() {
    let nodes = formed(3).await;
    for node in &nodes {
        let outcome = write(&node.cluster).await;
        assert!(matches!(outcome.reply, Reply::Settings(_)), "{outcome:?}");
        for reader in &nodes {
            let strong = ReadRequirement {
                linearizable: true,
                min_revision: 0,
            };
            let freshness = until_ok(async || reader.cluster.before_read(strong, PATIENCE).await).await;
            assert!(freshness.revision >= outcome.revision);
            assert!(freshness.staleness.is_some());
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_node_knows_the_status_of_all_nodes() {
    let nodes = formed(3).await;
    let cluster = &nodes[1].cluster;
    let answering = |nodes: &[NodeStatus]| nodes.iter().filter(|node| node.answered && node.voter).count();
    wait_until("a node does not report", || answering(&cluster.nodes()) == 3).await;
    let third = &cluster.nodes()[2];
    assert_eq!(third.member.api_address, "api-of-3");
    assert_eq!(third.report.as_ref().map(|report| report.id), Some(3));

    // Release 0.1.0 reports this. The next real report replaces it.
    let stale = super::NodeReport {
        id: 3,
        ready: true,
        staleness_ms: Some(300_001),
        ..Default::default()
    };
    wait_until("a stale node counts as ready", || {
        let now = cluster.inner.clock.instant();
        cluster.inner.reports.record(stale.clone(), Vec::new(), now);
        let report = cluster.nodes().remove(2).report.unwrap();
        !report.ready && report.not_ready.contains("more than 300s")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broadcast_returns_the_response_of_each_member() {
    let nodes = formed(3).await;
    let key = AuthenticatorKey {
        chain: "global".to_owned(),
        id: "jwt".to_owned(),
    };
    let request = super::request::PurgeCache { key };
    let responses = nodes[0].cluster.broadcast(request.clone(), PATIENCE).await;
    let expected = Err(format!("{:?}", NodeRequest::from(request)));
    assert_eq!(responses, [1, 2, 3].map(|id| (id, expected.clone())));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_is_initialised_only_once() {
    let nodes = formed(1).await;
    let again = nodes[0].cluster.init(first()).await;
    assert!(matches!(again, Err(ClusterError::Refused(_))), "{again:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_formation_continues_with_its_cluster_id() {
    let nodes = nodes(2).await;
    nodes[0].cluster.inner.set_cluster_id("half-finished").await.unwrap();
    tokio::join!(nodes[0].cluster.join(), nodes[1].cluster.join());
    assert_eq!(nodes[1].cluster.cluster_id().unwrap(), "half-finished");
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_quorum_writes_fail_soon_and_local_reads_go_on() {
    let nodes = formed(3).await;
    let leader = find_leader(&nodes).await.cluster.node_id();
    let rest = &nodes[if leader == 1 { 1 } else { 0 }];
    for node in nodes
        .iter()
        .filter(|node| node.cluster.node_id() != rest.cluster.node_id())
    {
        node.kill().await;
    }
    let start = Instant::now();
    let error = rest
        .cluster
        .write(&WriteOptions::by("root"), change())
        .await
        .unwrap_err();
    assert!(matches!(error, ClusterError::NoQuorum { .. }), "{error}");
    // Long before the write timeout of a minute.
    assert!(start.elapsed() < Duration::from_secs(20), "{:?}", start.elapsed());

    assert!(
        rest.cluster
            .before_read(ReadRequirement::default(), PATIENCE)
            .await
            .is_ok()
    );
    let strong = ReadRequirement {
        linearizable: true,
        min_revision: 0,
    };
    let error = rest.cluster.before_read(strong, PATIENCE).await.unwrap_err();
    assert_eq!(error.reason, Reason::BackendUnavailable);
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_quorum_leadership_is_not_transferred_and_the_error_comes_soon() {
    let nodes = formed(3).await;
    let leader = find_leader(&nodes).await;
    for node in nodes.iter().filter(|node| !std::ptr::eq(*node, leader)) {
        node.kill().await;
    }
    let start = Instant::now();
    let error = leader.cluster.transfer_leadership(None).await.unwrap_err();
    assert!(matches!(error, ClusterError::NoQuorum { .. }), "{error}");
    // Long before the timeout of a membership change, half a minute.
    assert!(start.elapsed() < Duration::from_secs(20), "{:?}", start.elapsed());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_can_be_added_promoted_and_removed_for_good() {
    let nodes = formed(3).await;
    let listener = crate::net::listen("127.0.0.1:0").await.unwrap();
    let four = Box::pin(TestNode::start(4, listener, BTreeMap::new())).await;
    assert_eq!(four.cluster.ready(), Err(ClusterError::NotInitialized));

    // Every change can be repeated.
    let cluster = &nodes[1].cluster;
    let address = &cluster.inner.addresses.peer;
    let shared = four.cluster.inner.secrets.shared.as_ref().unwrap();
    let refused = four.cluster.inner.ask_to_join(address, shared).await.unwrap_err();
    assert!(refused.contains("is not the initial node"), "{refused}");
    let token = token_by(cluster, root());
    until_ok(async || four.cluster.inner.ask_to_join(address, &token).await).await;
    assert!(!cluster.membership().voters.contains(&4));
    until_ready(&four.cluster).await;
    until_ok(async || cluster.promote_node(&WriteOptions::by("root"), 4).await).await;
    wait_until("node 4 does not vote", || cluster.membership().voters.contains(&4)).await;
    let leader = until_ok(async || cluster.transfer_leadership(Some(4)).await).await;
    assert_eq!(leader, 4);
    write(cluster).await;
    let peers = &cluster.inner.peers;
    wait_until("node 4 has no channel", || peers.has_channel(4)).await;

    until_ok(async || cluster.remove_node(4, "root").await).await;
    wait_until("node 4 is a member", || !cluster.membership().members.contains_key(&4)).await;
    write(cluster).await;
    wait_until("node 4 still has a channel", || !peers.has_channel(4)).await;
    let error = cluster
        .add_node(four.cluster.inner.own_member().message(4))
        .await
        .unwrap_err();
    assert!(error.to_string().contains("never accepted again"), "{error}");
    wait_until("node 1 lags", || nodes[0].cluster.inner.store.is_retired(4)).await;
    let refused = four
        .cluster
        .inner
        .peers
        .report(&peer_node(&nodes[0]), ReportRequest::default(), PATIENCE)
        .await
        .unwrap_err();
    assert!(refused.to_string().contains("was removed"), "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_cluster_refuses_a_further_member_by_name() {
    let nodes = formed(1).await;
    let absent = |id: u8| {
        let member = raft::Member {
            peer_address: format!("127.0.0.{id}:1"),
            keys: vec![crate::net::NodeKey([id; 32])],
            ..raft::Member::default()
        };
        member.message(id.into())
    };
    for id in 2..=32 {
        until_ok(async || nodes[0].cluster.add_node(absent(id)).await).await;
    }
    let error = nodes[0].cluster.add_node(absent(33)).await.unwrap_err().to_string();
    assert!(
        error.contains("node 33") && error.contains("at most 32 members"),
        "{error}"
    );
}

fn peer_node(node: &TestNode) -> crate::wire::PeerNode {
    let id = node.cluster.node_id();
    node.cluster.membership().members[&id].peer_node(id)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_steps_down_hands_over_and_is_not_ready() {
    let nodes = formed(3).await;
    let leader = find_leader(&nodes).await;
    leader.cluster.step_down(PATIENCE).await;
    wait_until("it still leads", || !leader.leads()).await;
    assert!(matches!(leader.cluster.ready(), Err(ClusterError::NotReady(_))));
    write(&leader.cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_is_refused_if_its_author_was_deleted_earlier_in_the_log() {
    let nodes = formed(1).await;
    let write = async |by, command: Command| {
        nodes[0]
            .cluster
            .write(&WriteOptions::by(by), command)
            .await
            .unwrap()
            .reply
    };
    let key = portcullis_store::OperatorRecord::new("ann", "ann", Role::Admin, [1; 32]);
    write("root", command::CreateOperator(key.into()).into()).await;
    assert!(matches!(write("ann", change()).await, Reply::Settings(_)));
    write("root", command::DeleteOperator { id: "ann".into() }.into()).await;
    assert_eq!(
        write("ann", change()).await,
        Reply::Refused(portcullis_store::Refusal::Revoked("ann".into()))
    );
}
