//! Finds out what each node really does, without asking any node for its status.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use cluster_tests::calls::{create_user, login};
use cluster_tests::{Cluster, let_pass, wait_for};
use portcullis::wire::Connection;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::observer::{connect, patient_connection};

const INTERVAL: Duration = Duration::from_secs(1);
/// Data is current if it lacks no write older than this, apart from the time for syncs.
const CURRENT: Duration = Duration::from_secs(3);
/// Data is old if it lacks a write older than this, apart from the time for syncs.
const OLD: Duration = Duration::from_secs(7);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Behaviour {
    /// It answers each login from current data, and takes each write.
    Works,
    /// It answers each login, but from old data, or it takes no write.
    AnswersFromOldData,
    /// It answers no login. It may be stopped or frozen.
    Refuses,
}

#[derive(Clone, Copy, Debug)]
struct Attempt {
    began: Instant,
    ended: Instant,
    /// The revision in the response; `None` after a failure.
    revision: Option<u64>,
}

#[derive(Default)]
struct NodeAttempts {
    writes: Vec<Attempt>,
    logins: Vec<Attempt>,
}

type Attempts = BTreeMap<u64, NodeAttempts>;

/// Writes and logs in at each running node, until it is dropped.
pub(super) struct Probes {
    attempts: Arc<watch::Sender<Attempts>>,
    stopped: Vec<u64>,
    /// A change needs up to this long to reach the disks.
    sync_time: Duration,
    _tasks: JoinSet<()>,
}

impl Probes {
    pub(super) fn start(cluster: &Cluster, running: &[u64], longest_sync: Duration) -> Result<Self> {
        let empty = running.iter().map(|id| (*id, NodeAttempts::default()));
        let attempts = Arc::new(watch::Sender::new(empty.collect::<Attempts>()));
        let mut tasks = JoinSet::new();
        for id in running {
            let connection = patient_connection(cluster, *id)?;
            tasks.spawn(keep_writing(*id, connection.clone(), Arc::clone(&attempts)));
            tasks.spawn(keep_logging_in(*id, connection, Arc::clone(&attempts)));
        }
        let mut stopped = cluster.ids();
        stopped.retain(|id| !running.contains(id));
        Ok(Self {
            attempts,
            stopped,
            sync_time: 4 * longest_sync,
            _tasks: tasks,
        })
    }

    /// What the nodes have done without a change since that time. The others are left out.
    pub(super) fn steady_since(&self, since: Instant) -> BTreeMap<u64, Behaviour> {
        let attempts = self.attempts.borrow();
        let mut steady: BTreeMap<_, _> = self.stopped.iter().map(|id| (*id, Behaviour::Refuses)).collect();
        for (id, node) in attempts.iter() {
            steady.extend(self.behaviour_of(node, since, &attempts).map(|found| (*id, found)));
        }
        steady
    }

    fn behaviour_of(&self, node: &NodeAttempts, since: Instant, all: &Attempts) -> Option<Behaviour> {
        let recent = |attempts: &[Attempt]| Vec::from_iter(attempts.iter().copied().filter(|one| one.ended >= since));
        let writes = recent(&node.writes);
        let logins = recent(&node.logins);
        let age = |login: &Attempt| age_of_data(login, all);
        let last_login = logins.last()?;
        if !all_have_succeeded(&logins)? {
            return Some(Behaviour::Refuses);
        }
        if age(last_login) > OLD + self.sync_time || !all_have_succeeded(&writes)? {
            return Some(Behaviour::AnswersFromOldData);
        }
        let is_current = logins.iter().all(|login| age(login) <= CURRENT + self.sync_time);
        // A write that has waited for an election says nothing about the time in between.
        let is_prompt = writes
            .iter()
            .all(|write| write.ended - write.began <= CURRENT + self.sync_time);
        (is_current && is_prompt).then_some(Behaviour::Works)
    }

    /// Waits until the probes show what each node has done up to now.
    pub(super) async fn catch_up(&self) -> Result<()> {
        let now = Instant::now();
        let has_later = |attempts: &[Attempt]| attempts.last().is_some_and(|last| last.began > now);
        wait_for("the next probes", async || {
            let attempts = self.attempts.borrow();
            let mut nodes = attempts.values();
            Ok(nodes
                .all(|node| has_later(&node.writes) && has_later(&node.logins))
                .then_some(()))
        })
        .await
    }
}

/// Returns `None` unless there are attempts, and all have the same result.
fn all_have_succeeded(attempts: &[Attempt]) -> Option<bool> {
    let first = attempts.first()?.revision.is_some();
    attempts
        .iter()
        .all(|one| one.revision.is_some() == first)
        .then_some(first)
}

/// The time since the confirmation of the first write that a login has not seen.
fn age_of_data(login: &Attempt, all: &Attempts) -> Duration {
    let writes = all.values().flat_map(|node| &node.writes);
    let missed = writes.filter(|write| write.revision > login.revision);
    let first = missed.map(|write| write.ended).min();
    first.map_or(Duration::ZERO, |first| login.began.saturating_duration_since(first))
}

async fn attempt(call: impl Future<Output = Option<u64>>) -> Attempt {
    let began = Instant::now();
    let revision = call.await;
    Attempt {
        began,
        ended: Instant::now(),
        revision,
    }
}

async fn keep_writing(id: u64, connection: Connection, attempts: Arc<watch::Sender<Attempts>>) {
    let client = connect(&connection).await;
    loop {
        let name = uuid::Uuid::new_v4().to_string();
        let write = attempt(async { Some(create_user(&client, &name, "lovelace").await.ok()?.revision) }).await;
        attempts.send_modify(|all| all.entry(id).or_default().writes.push(write));
        let_pass(INTERVAL).await;
    }
}

async fn keep_logging_in(id: u64, connection: Connection, attempts: Arc<watch::Sender<Attempts>>) {
    let client = connect(&connection).await;
    loop {
        let answer = attempt(async { Some(login(&client, "ada", "lovelace").await.ok()?.revision) }).await;
        attempts.send_modify(|all| all.entry(id).or_default().logins.push(answer));
        let_pass(INTERVAL).await;
    }
}
