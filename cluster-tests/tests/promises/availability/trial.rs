//! Runs one case on a cluster of its own.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result};
use cluster_tests::calls::{set_max_staleness, transfer_leadership};
use cluster_tests::line::NetworkPath;
use cluster_tests::slow_disk::SlowDisk;
use cluster_tests::{Cluster, Options, TIMEOUT, let_pass, node_binary, wait_for};

use super::case::{Case, Direction, Event, FIRST_LEADER};
use super::observer::{Demand, Observer};

/// With this limit, a node that gets no confirmations refuses logins while the test still watches it.
const MAX_STALENESS_SECONDS: u32 = 5;
/// The leader must stay for this time, and for as many syncs. It is longer than each timer that replaces a leader.
const STEADY_SECONDS: u32 = 7;
/// Faults that leave no majority stay for this time.
const OUTAGE: Duration = Duration::from_secs(5);

/// The times until the nodes have served again.
#[derive(Default)]
pub(super) struct Recoveries {
    /// One for each phase in which a majority was connected.
    pub under_faults: Vec<Duration>,
    pub after_faults: Duration,
}

pub(super) struct Trial<'a> {
    case: &'a Case,
    /// The limits are this many times as long as promised.
    slack: u32,
    cluster: Cluster,
    disks: BTreeMap<u64, SlowDisk>,
    leader: u64,
    frozen: Option<u64>,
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
        // Confirmations from distant voters take longer.
        let extra_seconds = 4 * case.election_min.unwrap_or_default().as_secs();
        let max_staleness = MAX_STALENESS_SECONDS + u32::try_from(extra_seconds)?;
        wait_for("the first node to lead", async || {
            let client = cluster.client(FIRST_LEADER).await?;
            set_max_staleness(&client, max_staleness).await?;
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
        let observer = Observer::start(&self.cluster, &self.cluster.ids())?;
        recoveries.after_faults = observer.judge(&demand).await.context("after the faults")?;
        drop(observer);
        self.cluster.ready().await?;
        self.cluster.agree().await?;
        self.cluster.passed()?;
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

    /// Returns the time until a majority has served, or `None` if no majority is connected.
    async fn observe(&mut self) -> Result<Option<Duration>> {
        let mut running = self.cluster.running();
        running.retain(|id| Some(*id) != self.frozen);
        let observer = Observer::start(&self.cluster, &running)?;
        if !self.case.has_connected_majority(&running) {
            let_pass(OUTAGE).await;
            return Ok(None);
        }
        let demand = Demand {
            nodes: self.case.majority(),
            limit: self.case.limit() * self.slack,
            steady_for: (Duration::from_secs(1) + self.case.longest_sync()) * STEADY_SECONDS,
        };
        let recovery = observer.judge(&demand).await?;
        self.leader = observer.leader().context("no node serves any more")?;
        Ok(Some(recovery))
    }
}

fn path(is_late: bool, delay: Duration) -> NetworkPath {
    NetworkPath {
        delay: if is_late { delay } else { Duration::ZERO },
        lines: Vec::new(),
    }
}
