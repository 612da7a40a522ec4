//! Confirms regularly that this node misses no write. Without a quorum nothing is confirmed, so staleness grows.

use std::sync::Weak;
use std::sync::atomic::Ordering;
use std::time::Duration;

use portcullis_client::pb::peer::v1::leader_request::Request;
use portcullis_client::pb::peer::v1::leader_response::Response;
use portcullis_client::pb::peer::v1::{LeaderFreshness, ReadFreshness};
use portcullis_model::auth::{Clock as _, Feature};
use tokio::sync::mpsc;

use crate::background::ticks_every;
use crate::error::ClusterError;
use crate::handle::Inner;
use crate::status::reports::millis;

/// Answers that wait until their revision is applied. Further ones are dropped.
const MAX_WAITING: usize = 16;
/// The probe of a learner can wait behind other data on a thin link.
const LEARNER_TIMEOUT: Duration = Duration::from_secs(3);

/// With `revision`, a node has every write that was acknowledged before `as_of`.
struct Confirmation {
    revision: u64,
    /// The time since the start of this node.
    as_of: Duration,
}

/// Runs until the cluster is dropped.
pub(crate) async fn keep_confirming(inner: Weak<Inner>) {
    let (sender, receiver) = mpsc::channel(MAX_WAITING);
    tokio::select! {
        () = keep_probing(&inner, sender) => {}
        () = confirm_when_applied(&inner, receiver) => {}
    }
}

async fn keep_probing(inner: &Weak<Inner>, confirmations: mpsc::Sender<Confirmation>) {
    let Some(period) = inner.upgrade().map(|inner| inner.settings.freshness_probe()) else {
        return;
    };
    let mut ticks = ticks_every(period);
    loop {
        ticks.tick().await;
        let Some(inner) = inner.upgrade() else { return };
        if inner.cluster_id.get().is_none() {
            continue;
        }
        let answer = inner.probe_freshness().await;
        inner.note_probe(answer.is_ok());
        let revision = answer.as_ref().map_or(0, |answer| answer.revision);
        inner.reads.leaders_revision.store(revision, Ordering::Relaxed);
        match answer {
            Ok(confirmation) => drop(confirmations.try_send(confirmation)),
            Err(error) => tracing::debug!(%error, "freshness not confirmed"),
        }
    }
}

async fn confirm_when_applied(inner: &Weak<Inner>, mut confirmations: mpsc::Receiver<Confirmation>) {
    // Applying can take long, and must not keep the node alive.
    let Some(mut applied) = inner.upgrade().map(|inner| inner.reads.applied.clone()) else {
        return;
    };
    while let Some(Confirmation { revision, as_of }) = confirmations.recv().await {
        if applied.wait_for(|applied| *applied >= revision).await.is_err() {
            return;
        }
        let Some(inner) = inner.upgrade() else { return };
        inner.confirm(as_of);
    }
}

impl Inner {
    /// The staleness that this node reaches between two probes while all is well.
    pub(crate) fn usual_staleness(&self) -> Duration {
        let probes = if self.borrows_freshness() { 2 } else { 1 };
        self.settings.freshness_probe() * probes + self.travel_time()
    }

    /// A read index costs a heartbeat to every member. So a learner asks for one only after its start.
    fn borrows_freshness(&self) -> bool {
        self.reads.confirmed_at.exists()
            && !self.raft.is_voter(self.node_id)
            && self.store.has(Feature::DistantLearners)
    }

    async fn probe_freshness(&self) -> Result<Confirmation, String> {
        // The time is taken before the request: the answer covers writes that were acknowledged until then, not later ones.
        let began = self.clock.instant().since(self.started);
        if self.borrows_freshness()
            && let Some(leaders) = self.borrow_freshness().await
        {
            return Ok(Confirmation {
                revision: leaders.revision,
                as_of: began.saturating_sub(Duration::from_millis(leaders.staleness_ms)),
            });
        }
        Ok(Confirmation {
            revision: self.read_index().await?,
            as_of: began,
        })
    }

    /// Returns `None` if the leader does not answer, or has not confirmed its quorum lately.
    async fn borrow_freshness(&self) -> Option<LeaderFreshness> {
        let id = self.raft.leader()?;
        let leader = self.raft.member(id)?.peer_node(id);
        let request = Request::ReadFreshness(ReadFreshness {});
        let Ok(Response::Freshness(leaders)) = self.send_to_leader(&leader, request, LEARNER_TIMEOUT).await else {
            return None;
        };
        let is_current = Duration::from_millis(leaders.staleness_ms) <= self.usual_staleness();
        is_current.then_some(leaders)
    }

    pub(crate) fn lend_freshness(&self) -> Result<LeaderFreshness, ClusterError> {
        let own = self.freshness();
        let Some(staleness) = own.staleness else {
            return Err(ClusterError::no_leader("the leader has not confirmed its quorum yet"));
        };
        Ok(LeaderFreshness {
            revision: own.revision,
            // The staleness is a promise, so it is rounded up.
            staleness_ms: millis(staleness).saturating_add(1),
        })
    }
}
