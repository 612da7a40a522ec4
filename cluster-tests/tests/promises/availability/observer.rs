//! Writes and logs in at every node, while a monitor asks every node for the status of the cluster.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use cluster_tests::calls::{authenticate, create_user, credentials, staleness};
use cluster_tests::{Cluster, let_pass};
use portcullis::wire::pb::v1;
use portcullis::wire::{Client, Connection};
use tokio::sync::watch;
use tokio::task::JoinSet;

const PROBE_INTERVAL: Duration = Duration::from_millis(400);
const MONITOR_INTERVAL: Duration = Duration::from_secs(1);
const JUDGE_INTERVAL: Duration = Duration::from_millis(200);
/// This is longer than a node works on a write, so a probe ends with the node's own answer.
const CALL_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Leadership {
    term: u64,
    leader: u64,
}

/// A node has taken each write and answered each login in this time, under one leader.
#[derive(Clone, Copy, Debug)]
struct Streak {
    /// The end of the first probe.
    since: Instant,
    /// The start of the last probe.
    until: Instant,
    leadership: Leadership,
}

#[derive(Clone, Debug, Default)]
struct NodeRecord {
    streak: Option<Streak>,
    /// Why the last streak has ended.
    last_failure: String,
}

type Records = BTreeMap<u64, NodeRecord>;

/// How many nodes must serve, how soon, and for how long.
pub(crate) struct Demand {
    pub nodes: usize,
    /// They must serve within this time.
    pub limit: Duration,
    /// They must then keep serving under the same leader for this time.
    pub steady_for: Duration,
}

/// The probes and the monitor end when this is dropped.
pub(crate) struct Observer {
    began: Instant,
    records: Arc<watch::Sender<Records>>,
    _tasks: JoinSet<()>,
}

impl Observer {
    /// A node does not serve if it names a staleness above `max_staleness`, because it would refuse logins with that setting.
    pub(crate) fn start(cluster: &Cluster, nodes: &[u64], max_staleness: Duration) -> Result<Self> {
        let records = Arc::new(watch::Sender::new(Records::new()));
        let mut tasks = JoinSet::new();
        for id in nodes {
            let connection = patient_connection(cluster, *id)?;
            tasks.spawn(keep_probing(
                *id,
                connection.clone(),
                max_staleness,
                Arc::clone(&records),
            ));
            tasks.spawn(keep_monitoring(connection));
        }
        Ok(Self {
            began: Instant::now(),
            records,
            _tasks: tasks,
        })
    }

    /// Returns the time after which the nodes have served without a further break.
    pub(crate) async fn judge(&self, demand: &Demand) -> Result<Duration> {
        loop {
            let_pass(JUDGE_INTERVAL).await;
            let mut streaks: Vec<Streak> = self.records.borrow().values().filter_map(|node| node.streak).collect();
            streaks.retain(|streak| streak.since <= self.began + demand.limit);
            streaks.sort_by_key(|streak| streak.since);
            let Some(last_needed) = streaks.get(demand.nodes - 1) else {
                if self.began.elapsed() > demand.limit {
                    bail!("too few nodes serve after {:?}{}", demand.limit, self.describe());
                }
                continue;
            };
            let end = last_needed.since + demand.steady_for;
            if streaks.iter().filter(|streak| streak.until >= end).count() >= demand.nodes {
                return Ok(last_needed.since - self.began);
            }
        }
    }

    /// The leader of the newest term in which a node serves.
    pub(super) fn leader(&self) -> Option<u64> {
        let records = self.records.borrow();
        let known = records.values().filter_map(|node| Some(node.streak?.leadership));
        known.max_by_key(|known| known.term).map(|newest| newest.leader)
    }

    fn describe(&self) -> String {
        let mut text = String::new();
        for (id, node) in self.records.borrow().iter() {
            text += &format!("\n    node {id}: ");
            if let Some(streak) = node.streak {
                let since = streak.since - self.began;
                text += &format!("serves since {since:.1?} with {:?}; before: ", streak.leadership);
            }
            text += &node.last_failure;
        }
        text
    }
}

async fn keep_probing(id: u64, connection: Connection, max_staleness: Duration, records: Arc<watch::Sender<Records>>) {
    let client = connect(&connection).await;
    loop {
        let began = Instant::now();
        let result = probe(&client, max_staleness).await;
        records.send_modify(|records| records.entry(id).or_default().add(began, result));
        let_pass(PROBE_INTERVAL).await;
    }
}

impl NodeRecord {
    fn add(&mut self, began: Instant, result: Result<Leadership>) {
        let leadership = match result {
            Ok(leadership) => leadership,
            Err(error) => {
                self.streak = None;
                self.last_failure = format!("{error:#}");
                return;
            }
        };
        if let Some(streak) = &mut self.streak {
            if streak.leadership == leadership {
                streak.until = began;
                return;
            }
            self.last_failure = format!("served with {:?}", streak.leadership);
        }
        self.streak = Some(Streak {
            since: Instant::now(),
            until: began,
            leadership,
        });
    }
}

/// Creates a user at the node, and logs in there as that user.
async fn probe(client: &Client, max_staleness: Duration) -> Result<Leadership> {
    let name = uuid::Uuid::new_v4().to_string();
    let created = create_user(client, &name, "lovelace").await;
    let user = created.map_err(short).context("the write has failed")?;
    let login = v1::AuthenticateRequest {
        min_revision: user.revision,
        ..credentials(&name, "lovelace")
    };
    let answer = authenticate(client, login).await;
    let answer = answer.map_err(short).context("the login has failed")?;
    ensure!(answer.decision() == v1::Decision::Allow, "the login was denied");
    ensure!(staleness(&answer) <= max_staleness, "the node gets no confirmations");
    let node = cluster_tests::calls::status(client).await.map_err(short)?;
    Ok(Leadership {
        term: node.term,
        leader: node.leader,
    })
}

fn short(status: tonic::Status) -> anyhow::Error {
    anyhow::anyhow!("{}", status.message())
}

async fn keep_monitoring(connection: Connection) {
    let client = connect(&connection).await;
    loop {
        // Only the effect of the call on the cluster matters here.
        let _status = client.nodes().get_cluster_status(v1::GetClusterStatusRequest {}).await;
        let_pass(MONITOR_INTERVAL).await;
    }
}

pub(super) fn patient_connection(cluster: &Cluster, id: u64) -> Result<Connection> {
    Ok(Connection {
        timeout: CALL_TIMEOUT,
        ..cluster.connection(id)?
    })
}

pub(super) async fn connect(connection: &Connection) -> Client {
    loop {
        if let Ok(client) = Client::connect(connection).await {
            return client;
        }
        let_pass(JUDGE_INTERVAL).await;
    }
}
