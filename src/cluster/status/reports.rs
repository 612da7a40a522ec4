//! The status of all nodes. They report it to each other every second, so it is known without waiting for a node that is down.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use portcullis_client::pb::peer::v1::{NodeReport, ReportRequest};
use portcullis_model::auth::{
    AuthenticatorReport, BoxFuture, Clock as _, Instant, LoginActivity, Timestamp, TopicDenial,
};
use tokio_util::task::AbortOnDropHandle;

use super::links::Delivery;
use crate::background::ticks_every;
use crate::handle::{Cluster, Inner};
use crate::raft::{Member, Membership, decode, encode};
use crate::wire::{PeerNode, Peers};

const REPORT_INTERVAL: Duration = Duration::from_secs(1);
const FORMATION_REPORT_INTERVAL: Duration = Duration::from_millis(100);
/// A node gets its next report when it has taken the last one, or after this time.
const REPORT_TIMEOUT: Duration = Duration::from_millis(2500);
/// How long a change waits until the other nodes have its report.
const PUBLISH_TIMEOUT: Duration = Duration::from_millis(900);
/// A node is silent after three missed reports.
pub(crate) const SILENT_AFTER: Duration = Duration::from_secs(3);

/// A member and its last report.
#[derive(Clone, Debug, PartialEq)]
pub struct NodeStatus {
    pub id: u64,
    pub member: Member,
    pub voter: bool,
    /// Whether the last report is recent.
    pub answered: bool,
    /// `None` before the first report.
    pub report: Option<NodeReport>,
    pub authenticators: Vec<AuthenticatorReport>,
    /// Time since the last report.
    pub age: Option<Duration>,
    /// A text that says how long the node has been silent; empty if it is not.
    pub error: String,
    /// How far the clock of its machine is ahead of this node's time; negative: behind. Includes the time that the report took.
    pub clock_offset_ms: Option<i64>,
}

impl NodeStatus {
    /// The last report, unless the node is silent.
    pub fn recent_report(&self) -> Option<&NodeReport> {
        self.report.as_ref().filter(|_| self.answered)
    }

    /// Whether the node has just reported that its calls to a member work. Release 0.5.0 names only those that fail.
    pub fn reaches(&self, member: u64) -> bool {
        match self.recent_report() {
            Some(report) if report.verdict.is_some() => report.reached_nodes.contains(&member),
            Some(report) => !report.unreached_nodes.contains(&member),
            None => false,
        }
    }

    /// The logins of the node; empty if it has not reported them in a known format.
    pub fn activity(&self) -> LoginActivity {
        let Some(report) = &self.report else {
            return LoginActivity::default();
        };
        let mut activity: LoginActivity = decode(&report.activity).unwrap_or_default();
        activity.add_details(decode(&report.login_details).unwrap_or_default());
        activity
    }

    /// The topics that the node has denied in the last seconds. A node of release 0.2.0 or earlier reports none.
    pub fn denied_topics(&self) -> Vec<TopicDenial> {
        let Some(report) = &self.report else {
            return Vec::new();
        };
        decode(&report.denied_topics).unwrap_or_default()
    }
}

pub(crate) struct LastReport {
    pub(crate) at: Instant,
    pub(crate) report: NodeReport,
    pub(crate) authenticators: Vec<AuthenticatorReport>,
    /// When the node reported again after it had been silent.
    pub(crate) returned_at: Option<Instant>,
}

impl LastReport {
    fn is_recent(&self, now: Instant) -> bool {
        now.since(self.at) <= SILENT_AFTER
    }
}

/// The last report of each node.
#[derive(Default)]
pub(crate) struct Reports {
    by_node: Mutex<BTreeMap<u64, LastReport>>,
    /// The revision in the last report of each node, also of those that are no members any more.
    applied: Mutex<BTreeMap<u64, u64>>,
}

impl Reports {
    pub(crate) fn record(&self, report: NodeReport, authenticators: Vec<AuthenticatorReport>, now: Instant) {
        self.applied.lock().insert(report.id, report.applied_index);
        let mut reports = self.by_node.lock();
        let returned_at = match reports.get(&report.id) {
            Some(last) if last.is_recent(now) => last.returned_at,
            Some(_) => Some(now),
            None => None,
        };
        let last = LastReport {
            at: now,
            report,
            authenticators,
            returned_at,
        };
        reports.insert(last.report.id, last);
    }

    /// The status of all members. `own` is a new report of this node.
    pub(crate) fn statuses(&self, membership: Membership, own: LastReport, clock: Timestamp) -> Vec<NodeStatus> {
        let Membership { voters, members, .. } = membership;
        let now = own.at;
        let mut reports = self.by_node.lock();
        reports.retain(|id, _| members.contains_key(id));
        reports.insert(own.report.id, own);
        let status = |(id, member): (u64, Member)| {
            let last = reports.get(&id);
            let age = last.map(|last| now.since(last.at));
            let error = match age {
                None => "no report yet".to_owned(),
                Some(age) if age > SILENT_AFTER => format!("no report for {} s", age.as_secs()),
                Some(_) => String::new(),
            };
            NodeStatus {
                id,
                member,
                voter: voters.contains(&id),
                answered: error.is_empty(),
                report: last.map(|last| last.report.clone()),
                authenticators: last.map(|last| last.authenticators.clone()).unwrap_or_default(),
                age,
                error,
                clock_offset_ms: last.map(|last| clock_offset_ms(last.report.clock_ms, clock, now.since(last.at))),
            }
        };
        members.into_iter().map(status).collect()
    }

    /// A revision that the node has applied; 0 if it has not reported since the start of this one.
    pub(crate) fn last_applied(&self, id: u64) -> u64 {
        self.applied.lock().get(&id).copied().unwrap_or_default()
    }

    /// Whether the node was silent within the last `time`.
    pub(crate) fn was_silent_within(&self, id: u64, now: Instant, time: Duration) -> bool {
        let returned_at = self.by_node.lock().get(&id).and_then(|last| last.returned_at);
        returned_at.is_some_and(|returned_at| now.since(returned_at) < time)
    }

    pub(crate) fn is_answering(&self, id: u64, now: Instant) -> bool {
        self.by_node.lock().get(&id).is_some_and(|last| last.is_recent(now))
    }

    /// Whether a node has just reported that it is ready and has room on its disk.
    pub(crate) fn takes_writes(&self, id: u64, now: Instant) -> bool {
        let reports = self.by_node.lock();
        reports
            .get(&id)
            .is_some_and(|last| last.is_recent(now) && last.report.ready && !last.report.disk_low)
    }

    /// The member for which this leader delays bulk writes.
    pub(crate) fn slow_node(&self, leader: u64, now: Instant) -> Option<u64> {
        let reports = self.by_node.lock();
        reports
            .get(&leader)
            .filter(|last| last.is_recent(now))?
            .report
            .slow_node
    }

    /// The newest cluster version that a node knows. `None` if it is silent.
    pub(crate) fn newest_version(&self, id: u64, now: Instant) -> Option<u32> {
        self.by_node
            .lock()
            .get(&id)
            .filter(|last| last.is_recent(now))
            .map(|last| last.report.newest_version)
    }

    /// The usual time of a sync on the slowest disk among the nodes that report.
    fn slowest_sync_ms(&self, now: Instant) -> u64 {
        let reports = self.by_node.lock();
        let recent = reports.values().filter(|last| last.is_recent(now));
        recent.filter_map(|last| last.report.sync_ms).max().unwrap_or(0)
    }

    /// The nodes whose disk is almost full.
    pub(crate) fn low_disks(&self) -> BTreeSet<u64> {
        let reports = self.by_node.lock();
        let low = reports.iter().filter(|(_, last)| last.report.disk_low);
        low.map(|(id, _)| *id).collect()
    }

    /// The node with the longest log among the candidates that report and have enough disk space.
    pub(crate) fn best_successor(&self, candidates: &BTreeSet<u64>, now: Instant) -> Option<u64> {
        let reports = self.by_node.lock();
        let able = reports
            .iter()
            .filter(|(id, last)| candidates.contains(id) && !last.report.disk_low && last.is_recent(now));
        able.max_by_key(|(_, last)| last.report.last_log_index)
            .map(|(id, _)| *id)
    }
}

impl Cluster {
    /// The status of every member, from the reports in memory.
    pub fn nodes(&self) -> Vec<NodeStatus> {
        let inner = &self.inner;
        let clock = &self.inner.clock;
        // The own report is made before the lock is taken: it can wait for a backend, and the threads of consensus need the reports too.
        let own = LastReport {
            at: clock.instant(),
            report: inner.report(),
            authenticators: self.authenticators(),
            returned_at: None,
        };
        let mut nodes = inner.reports.statuses(self.membership(), own, clock.now());
        // Release 0.1.0 reports a stale node as ready.
        let limit = inner.store.settings().max_staleness;
        for report in nodes.iter_mut().filter_map(|node| node.report.as_mut()) {
            if report.ready && report.staleness_ms > Some(millis(limit)) {
                report.ready = false;
                report.not_ready = format!("it has not heard from a quorum for more than {limit:?}");
            }
        }
        nodes
    }

    pub fn report(&self) -> NodeReport {
        self.inner.report()
    }

    /// Reports the status of this node at once, for a change that the next request to another node must see.
    pub fn publish_report(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let inner = &self.inner;
            let request = inner.report_request();
            let sent = inner.other_members().into_iter().map(|node| {
                let request = request.clone();
                async move { inner.peers.report(&node, request, PUBLISH_TIMEOUT).await }
            });
            // A node that has missed this report gets the next one.
            join_all(sent).await;
        })
    }

    pub fn authenticators(&self) -> Vec<AuthenticatorReport> {
        self.inner.services.authenticators()
    }
}

/// Reports to the other nodes until the cluster is dropped. No node waits for the report of another.
pub(crate) async fn keep_reporting(inner: Weak<Inner>) {
    let mut ticks = ticks_every(REPORT_INTERVAL);
    let mut deliveries: BTreeMap<u64, AbortOnDropHandle<()>> = BTreeMap::new();
    loop {
        ticks.tick().await;
        let Some(inner) = inner.upgrade() else { return };
        inner.compare_clocks();
        inner
            .raft
            .set_slowest_sync(inner.reports.slowest_sync_ms(inner.clock.instant()));
        let others = inner.other_members();
        let is_member = |id| others.iter().any(|node| node.id == id);
        inner.links.retain(is_member);
        inner.peers.retain_channels(is_member);
        deliveries.retain(|_, delivery| !delivery.is_finished());
        let request = inner.report_request();
        for node in others {
            deliveries.entry(node.id).or_insert_with(|| {
                // The link of a learner can be too thin for a second report.
                let is_among_voters = inner.raft.is_voter(node.id) && inner.raft.is_voter(inner.node_id);
                let request = ReportRequest {
                    wants_report: is_among_voters && inner.links.cannot_call_back(node.id),
                    ..request.clone()
                };
                let delivery = deliver(Arc::downgrade(&inner), inner.peers.clone(), node, request);
                AbortOnDropHandle::new(tokio::spawn(delivery))
            });
        }

        inner.leave_low_disk().await;
        // The founder waits for the versions of the others.
        if inner.cluster_id.get().is_none() || !inner.store.has_operators() {
            ticks.reset_after(FORMATION_REPORT_INTERVAL);
        }
    }
}

async fn deliver(inner: Weak<Inner>, peers: Peers, node: PeerNode, request: ReportRequest) {
    let sent_at = tokio::time::Instant::now();
    let response = peers.exchange_reports(&node, request, REPORT_TIMEOUT).await;
    let took = sent_at.elapsed();
    let Some(inner) = inner.upgrade() else { return };
    let delivery = match response {
        Ok(response) => {
            if let Some(report) = response.report {
                inner.record_report(node.id, report);
            }
            let other_side = response.link;
            Ok(Delivery { took, other_side })
        }
        // While the cluster forms, the others refuse reports.
        Err(_) if !inner.store.has_operators() => return,
        Err(error) => Err(error),
    };
    inner.links.record(node.id, delivery);
    inner.update_travel_time();
}

impl Inner {
    /// A new node knows the members from its introduction, long before its log has them.
    pub(crate) fn other_members(&self) -> Vec<PeerNode> {
        let mut members = BTreeMap::clone(&self.introduced.load());
        members.extend(self.raft.status().membership.members);
        let others = members.iter().filter(|(id, _)| **id != self.node_id);
        others.map(|(id, member)| member.peer_node(*id)).collect()
    }

    pub(crate) fn record_report(&self, sender: u64, sent: ReportRequest) {
        let report = NodeReport {
            id: sender,
            ..sent.report.unwrap_or_default()
        };
        // Another release may describe its authenticators in another format. The rest of its report still counts.
        let mut authenticators: Vec<AuthenticatorReport> = decode(&sent.authenticators).unwrap_or_default();
        for (authenticator, since) in authenticators.iter_mut().zip(sent.counted_since_ms) {
            authenticator.metrics.counted_since = Some(Timestamp(since));
        }
        if self.raft.is_voter(sender) {
            self.clock
                .record(sender, Timestamp(report.clock_ms), report.is_clock_confirmed);
            self.compare_clocks();
        }
        self.reports.record(report, authenticators, self.clock.instant());
    }

    fn compare_clocks(&self) {
        self.clock.compare(self.node_id, &self.raft.status().membership.voters);
    }

    pub(crate) fn report_request(&self) -> ReportRequest {
        let authenticators = self.services.authenticators();
        let starts = authenticators
            .iter()
            .map(|one| one.metrics.counted_since.unwrap_or_default().0);
        ReportRequest {
            caller: None,
            report: Some(self.report()),
            authenticators: encode(&authenticators).unwrap_or_default(),
            counted_since_ms: starts.collect(),
            wants_report: false,
        }
    }
}

pub(crate) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Compares the clock in a report of that age with `now`, the clock of this node.
fn clock_offset_ms(reported: u64, now: Timestamp, age: Duration) -> i64 {
    let signed = |millis: u128| i64::try_from(millis).unwrap_or(i64::MAX);
    let own = signed(now.0.into()).saturating_sub(signed(age.as_millis()));
    signed(reported.into()).saturating_sub(own)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use portcullis_model::auth::{Clock as _, TestClock};

    use super::{NodeReport, Reports, Timestamp, clock_offset_ms};

    #[test]
    fn a_node_that_was_silent_counts_as_unstable_for_a_while() {
        let reports = Reports::default();
        let clock = TestClock::at(1);
        let second = Duration::from_secs(1);
        let stable = Duration::from_secs(10);
        let was_silent_after = |pause: Duration| {
            clock.advance(pause);
            let report = NodeReport {
                id: 2,
                ..NodeReport::default()
            };
            reports.record(report, Vec::new(), clock.instant());
            reports.was_silent_within(2, clock.instant(), stable)
        };
        assert!(!was_silent_after(second), "this is its first report");
        assert!(!was_silent_after(second));
        assert!(was_silent_after(4 * second));
        assert!(was_silent_after(second));
        for _ in 0..4 {
            was_silent_after(3 * second);
        }
        assert!(!was_silent_after(second));
    }

    #[test]
    fn clocks_are_compared_as_of_the_arrival_of_the_report() {
        let second = Duration::from_secs(1);
        assert_eq!(clock_offset_ms(9_000, Timestamp(10_000), second), 0);
        assert_eq!(clock_offset_ms(12_000, Timestamp(10_000), second), 3_000);
        assert_eq!(clock_offset_ms(2_000, Timestamp(10_000), second), -7_000);
    }
}
