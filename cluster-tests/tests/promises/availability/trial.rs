//! Runs one case on a cluster of its own.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use cluster_tests::calls::{create_user, set_max_staleness, status, transfer_leadership};
use cluster_tests::line::NetworkPath;
use cluster_tests::slow_disk::SlowDisk;
use cluster_tests::wait::pause;
use cluster_tests::{Cluster, Options, TIMEOUT, let_pass, node_binary, wait_for};

use super::behaviour::{Behaviour, Probes};
use super::case::{Case, Direction, Event, FIRST_LEADER};
use super::interfaces::Interfaces;
use super::observer::{Demand, Observer};
use super::verdicts::{WrongVerdict, wrong_verdicts};

/// A node that serves has a confirmation that is no older than this.
const MAX_STALENESS: Duration = Duration::from_secs(5);
/// The leader must stay for this time, and for as many syncs. It is longer than each timer that replaces a leader.
const STEADY_SECONDS: u32 = 7;
/// The interfaces say the truth within this time after a change.
const VERDICT_TIME: Duration = Duration::from_secs(10);
/// The first probes after a change can still see the state before it.
const PROBE_TIME: Duration = Duration::from_secs(1);

/// The times until the nodes have served again.
#[derive(Default)]
pub(super) struct Recoveries {
    /// One for each phase in which a majority was connected.
    pub under_faults: Vec<Duration>,
    pub after_faults: Duration,
    /// For each comparison with the interfaces, the number of nodes that were steady enough for it.
    pub judged_nodes: Vec<usize>,
}

pub(super) struct Trial<'a> {
    case: &'a Case,
    /// The limits are this many times as long as promised.
    slack: u32,
    cluster: Cluster,
    disks: BTreeMap<u64, SlowDisk>,
    leader: u64,
    frozen: Option<u64>,
    interfaces: Interfaces,
    judged_nodes: Vec<usize>,
    /// Whether each node was stopped, after an interface had said that one may be lost.
    has_tried_losses: bool,
}

/// The result of one comparison between the interfaces and the nodes.
struct Comparison {
    /// The nodes that were steady enough for it.
    steady: BTreeMap<u64, Behaviour>,
    wrong: Vec<WrongVerdict>,
    says_one_may_be_lost: bool,
}

impl Comparison {
    fn describe(&self) -> String {
        let wrong: Vec<_> = self.wrong.iter().map(|verdict| verdict.text.as_str()).collect();
        format!("the nodes do {:?}\n    {}", self.steady, wrong.join("\n    "))
    }
}

impl<'a> Trial<'a> {
    pub(super) async fn start(case: &'a Case, slack: u32) -> Result<Self> {
        let mut options = Options::as_shipped(node_binary!(), case.voters).with_proxies();
        if let Some(timeout) = case.election_min {
            let millis = i64::try_from(timeout.as_millis())?;
            options = options
                .set("raft", "election_min_ms", millis)
                .set("raft", "election_max_ms", 2 * millis)
                .set("cluster", "write_timeout_ms", 6 * millis);
        }
        let mut cluster = options.prepare().await?;
        let mut disks = BTreeMap::new();
        for id in cluster.ids() {
            disks.insert(id, SlowDisk::of(cluster.node_mut(id)?)?);
        }
        cluster.start_all()?;
        cluster.initialize().await?;
        cluster.ready().await?;
        cluster.create_built_in().await?;
        create_user(&cluster.client(FIRST_LEADER).await?, "ada", "lovelace").await?;
        let interfaces = Interfaces::of(&cluster).await?;
        wait_for("the first node to lead", async || {
            let client = cluster.client(FIRST_LEADER).await?;
            if let Some(seconds) = case.max_staleness {
                set_max_staleness(&client, seconds).await?;
            }
            transfer_leadership(&client, FIRST_LEADER).await?;
            Ok((cluster.leader().await? == FIRST_LEADER).then_some(()))
        })
        .await?;
        cluster.agree().await?;
        Ok(Self {
            case,
            slack,
            cluster,
            disks,
            leader: FIRST_LEADER,
            frozen: None,
            interfaces,
            judged_nodes: Vec::new(),
            has_tried_losses: false,
        })
    }

    pub(super) async fn run(mut self) -> Result<Recoveries> {
        let mut recoveries = Recoveries::default();
        self.begin_faults()?;
        if let Some(event) = self.case.first_event {
            self.cause(event).await?;
        }
        let first = self.observe().await.context("under the faults")?;
        recoveries.under_faults.extend(first);

        if let Some(event) = self.case.later_event {
            self.cause(event).await?;
            let later = self.observe().await.context("after the later event")?;
            recoveries.under_faults.extend(later);
        }

        self.end_faults()?;
        let demand = Demand {
            nodes: self.cluster.ids().len(),
            limit: TIMEOUT * self.slack,
            steady_for: Duration::ZERO,
        };
        let observer = self.observer(&self.cluster.ids())?;
        recoveries.after_faults = observer.judge(&demand).await.context("after the faults")?;
        drop(observer);
        self.cluster.ready().await?;
        self.cluster.agree().await?;
        self.cluster.passed()?;
        recoveries.judged_nodes = self.judged_nodes;
        Ok(recoveries)
    }

    fn begin_faults(&self) -> Result<()> {
        let case = self.case;
        for call in Direction::all_among(case.voters) {
            let proxy = self.cluster.proxy(call.from, call.to)?;
            let has_late_requests = case.late_packets.contains(&call) || case.late_calls.contains(&call);
            let has_late_responses = case.late_packets.contains(&call.reversed());
            proxy.set_paths(
                path(has_late_requests, case.delay),
                path(has_late_responses, case.delay),
            );
            if case.blocked_calls.contains(&call) {
                proxy.set(case.firewall);
            }
        }
        for (id, sync) in &case.syncs {
            self.disks[id].delay_syncs(*sync)?;
        }
        Ok(())
    }

    fn end_faults(&mut self) -> Result<()> {
        for call in Direction::all_among(self.case.voters) {
            let proxy = self.cluster.proxy(call.from, call.to)?;
            proxy.set_paths(NetworkPath::default(), NetworkPath::default());
        }
        self.cluster.heal();
        for disk in self.disks.values() {
            disk.delay_syncs(Duration::ZERO)?;
        }
        if let Some(frozen) = self.frozen.take() {
            self.cluster.node(frozen)?.resume()?;
        }
        self.cluster.start_all()
    }

    async fn cause(&mut self, event: Event) -> Result<()> {
        let leader = self.cluster.node_mut(self.leader)?;
        match event {
            Event::KillLeader => leader.kill().await?,
            Event::FreezeLeader => {
                leader.pause()?;
                self.frozen = Some(self.leader);
            }
            Event::RestartLeader => {
                leader.terminate()?;
                leader.exited(2 * TIMEOUT).await?;
                leader.start()?;
            }
            Event::RestartAll => {
                for id in self.cluster.ids() {
                    self.cluster.node_mut(id)?.kill().await?;
                }
                self.cluster.start_all()?;
            }
        }
        Ok(())
    }

    fn observer(&self, nodes: &[u64]) -> Result<Observer> {
        // Confirmations from distant voters take longer.
        let max_staleness = MAX_STALENESS + 4 * self.case.election_min.unwrap_or_default();
        Observer::start(&self.cluster, nodes, max_staleness)
    }

    fn demand(&self, nodes: usize, steady_for: Duration) -> Demand {
        Demand {
            nodes,
            limit: self.case.limit() * self.slack,
            steady_for,
        }
    }

    /// Returns the time until a majority has served, or `None` if no majority is connected.
    async fn observe(&mut self) -> Result<Option<Duration>> {
        let mut running = self.cluster.running();
        running.retain(|id| Some(*id) != self.frozen);
        let began = Instant::now();
        let observer = self.observer(&running)?;
        let probes = Probes::start(&self.cluster, &running, self.case.longest_sync())?;
        let recovered = async {
            if !self.case.has_connected_majority(&running) {
                return Ok(None);
            }
            let steady_for = (Duration::from_secs(1) + self.case.longest_sync()) * STEADY_SECONDS;
            observer
                .judge(&self.demand(self.case.majority(), steady_for))
                .await
                .map(Some)
        };
        let compared = async {
            self.wait_for_starts(&running).await?;
            self.compare(&probes, &running, Instant::now()).await
        };
        let (recovery, mut last) = tokio::try_join!(recovered, compared)?;
        self.judged_nodes.push(last.steady.len());

        // The nodes that have recovered or were stale meanwhile get their verdict now.
        if last.steady.len() < self.cluster.ids().len() {
            let stale_after = Duration::from_secs(self.case.max_staleness.unwrap_or_default().into());
            let settled = recovery.unwrap_or_default().max(stale_after).max(2 * PROBE_TIME);
            last = self.compare(&probes, &running, began + settled).await?;
            self.judged_nodes.push(last.steady.len());
        }
        if recovery.is_some() {
            self.leader = observer.leader().context("no node serves any more")?;
        }
        drop((observer, probes));
        if last.says_one_may_be_lost && !self.has_tried_losses {
            self.has_tried_losses = true;
            self.lose_each_node(&running).await?;
        }
        Ok(recovery)
    }

    /// A node needs about ten syncs to open its data, and hears of no other node until then. That time counts for the recovery, but
    /// not for the verdicts.
    async fn wait_for_starts(&self, running: &[u64]) -> Result<()> {
        for id in running {
            wait_for(&format!("node {id} to answer"), async || {
                Ok(Some(status(&self.cluster.try_client(*id).await?).await?))
            })
            .await?;
        }
        Ok(())
    }

    /// Asks the interfaces ten seconds after `change`. A test with slack asks again until they are right, because on a busy machine
    /// a node can really miss the deadline of a status call.
    async fn compare(&self, probes: &Probes, running: &[u64], change: Instant) -> Result<Comparison> {
        let_pass(VERDICT_TIME.saturating_sub(change.elapsed())).await;
        loop {
            let is_last_try = change.elapsed() >= VERDICT_TIME * self.slack.pow(2);
            let compared = self.demand_right_verdicts(probes, running).await;
            if compared.is_ok() || is_last_try {
                return compared;
            }
            pause().await;
        }
    }

    /// Fails if an interface contradicts the probes.
    ///
    /// If a voter that the majority needs is paused for 750 ms, the leader rightly reports that it has no quorum, while the probes
    /// still succeed. So the interfaces are asked a second time if such a pause would explain every difference.
    async fn demand_right_verdicts(&self, probes: &Probes, running: &[u64]) -> Result<Comparison> {
        let mut comparison = self.compare_once(probes, running).await?;
        if !comparison.wrong.is_empty() && comparison.wrong.iter().all(|verdict| verdict.fits_a_stall) {
            eprintln!("ASKED AGAIN {}: {}", self.case, comparison.describe());
            comparison = self.compare_once(probes, running).await?;
        }
        ensure!(comparison.wrong.is_empty(), comparison.describe());
        Ok(comparison)
    }

    async fn compare_once(&self, probes: &Probes, running: &[u64]) -> Result<Comparison> {
        let since = Instant::now() - VERDICT_TIME + PROBE_TIME;
        let statements = self.interfaces.ask(&self.cluster, running).await?;
        if !wrong_verdicts(self.case, &probes.steady_since(since), &statements).is_empty() {
            // A node can have changed while the interfaces were asked.
            probes.catch_up().await?;
        }
        let steady = probes.steady_since(since);
        Ok(Comparison {
            wrong: wrong_verdicts(self.case, &steady, &statements),
            steady,
            says_one_may_be_lost: statements.iter().any(|one| one.says_one_may_be_lost),
        })
    }

    /// Freezes each node in turn, and demands a write from one of the others.
    async fn lose_each_node(&mut self, running: &[u64]) -> Result<()> {
        for lost in running {
            let others: Vec<_> = running.iter().copied().filter(|id| id != lost).collect();
            self.cluster.node(*lost)?.pause()?;
            let written = self.observer(&others)?.judge(&self.demand(1, Duration::ZERO)).await;
            written.with_context(|| format!("WRONG one node may be lost, but not node {lost}"))?;
            self.cluster.node(*lost)?.resume()?;
        }
        let observer = self.observer(running)?;
        observer
            .judge(&self.demand(self.case.majority(), Duration::ZERO))
            .await?;
        self.leader = observer.leader().context("no node serves any more")?;
        Ok(())
    }
}

fn path(is_late: bool, delay: Duration) -> NetworkPath {
    NetworkPath {
        delay: if is_late { delay } else { Duration::ZERO },
        lines: Vec::new(),
    }
}
