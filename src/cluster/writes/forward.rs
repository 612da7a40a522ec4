//! Runs what only the leader can do: on this node if it leads, otherwise on the leader, to which the request is forwarded once.
#![warn(clippy::large_futures)]

use std::time::Duration;

use bytes::Bytes;
use portcullis_client::pb::peer::v1::ReadIndex;
use portcullis_client::pb::peer::v1::leader_request::Request;
use portcullis_client::pb::peer::v1::leader_response::Response;
use portcullis_model::auth::encoding::EncodingError;
use portcullis_model::auth::{BoxFuture, Clock as _, Feature};
use portcullis_store::{Actor, Command, Envelope, Outcome, WriteOptions, WriteResponse};
use tokio::time::{Instant, MissedTickBehavior};

use super::bulk_writes;
use crate::error::ClusterError;
use crate::handle::{Cluster, Inner};
use crate::raft::{decode, invalid_data};
use crate::wire::{PeerError, PeerNode};

/// After this time without a leader that has a quorum, a read fails, and a write asks whether it may wait as long again.
/// The travel time of distant voters is added.
const SEARCH_TIMEOUT: Duration = Duration::from_millis(900);
/// A membership change searches longer, because it can include an election: a leader that is to be removed first hands over leadership.
const MEMBERSHIP_SEARCH_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// The switch of a site gets this much more time than another write, which suffices for the largest copy.
const SWITCH_TIME: Duration = Duration::from_secs(300);

impl Cluster {
    /// Encrypts the secrets of a command, commits it, and returns the outcome of the leader.
    pub async fn write(&self, options: &WriteOptions, command: impl Into<Command>) -> Result<Outcome, ClusterError> {
        Ok(self.write_once(options, Box::new(command.into())).await?.outcome)
    }

    /// Works like [`Self::write`]. If an earlier request had the same request id, the response has the outcome and the command of
    /// that request, and the caller must compare the two commands.
    pub fn write_once<'a>(
        &'a self,
        options: &'a WriteOptions,
        command: Box<Command>,
    ) -> BoxFuture<'a, Result<WriteResponse, ClusterError>> {
        Box::pin(async move {
            let has_id = !options.request_id.is_empty();
            let EncodedWrite { encoded, timeout } = self.inner.encode_write(options, *command)?;
            let response = self.inner.forward_to_leader(Request::Write(encoded), timeout).await?;
            let Response::Written(written) = response else {
                return Err(unknown_response());
            };

            let mut response = WriteResponse::decode(&written).map_err(invalid_data)?;
            if !has_id {
                response.first_attempt = None;
            }
            Ok(response)
        })
    }
}

/// A write on its way to the leader.
struct EncodedWrite {
    encoded: Bytes,
    timeout: Duration,
}

impl Inner {
    fn encode_write(&self, options: &WriteOptions, command: Command) -> Result<EncodedWrite, ClusterError> {
        let mut options = options.clone();
        if options.request_id.is_empty() {
            // A write needs an id to be sent again after a broken connection.
            options.request_id = uuid::Uuid::new_v4().to_string();
        }
        self.initialized()?;
        let Some(command) = self.store.encrypt(command) else {
            self.open_keys()?;
            return Err(ClusterError::NotReady("it cannot encrypt secrets yet".to_owned()));
        };
        let envelope = self.envelope(options, command);
        let encoded = self.encode(&envelope)?;

        let mut timeout = self.settings.write_timeout();
        if bulk_writes::is_bulk(&envelope.command, encoded.len()) {
            timeout += bulk_writes::MAX_WAIT;
        }
        if envelope.command.is_switch() {
            timeout += SWITCH_TIME;
        }
        Ok(EncodedWrite { encoded, timeout })
    }

    /// Encodes in the newest format that all nodes read.
    pub(crate) fn encode(&self, envelope: &Envelope) -> Result<Bytes, ClusterError> {
        let encoded = envelope.encode(self.store.cluster_version()).map_err(not_encoded)?;
        Ok(encoded.into())
    }

    pub(crate) fn envelope(&self, mut options: WriteOptions, command: Command) -> Envelope {
        if options.by != Actor::System {
            options.origin.node = self.node_id;
        }
        Envelope {
            at: self.clock.now(),
            has_doubtful_time: self.doubts_time(),
            required_role: command.required_role(&options),
            options,
            command,
        }
    }

    pub(crate) fn doubts_time(&self) -> bool {
        self.store.has(Feature::WrongClocks) && self.clock.is_doubtful()
    }

    /// Runs a request on the leader, and tries again while the cluster elects one. The boxes keep the future of a write small.
    pub(crate) async fn forward_to_leader(
        &self,
        request: Request,
        timeout: Duration,
    ) -> Result<Response, ClusterError> {
        self.initialized()?;
        self.require_original()?;
        let search_timeout = match request {
            Request::Membership(_) => MEMBERSHIP_SEARCH_TIMEOUT,
            Request::Write(_) | Request::ReadIndex(_) | Request::ReadFreshness(_) => SEARCH_TIMEOUT,
        };
        let start = Instant::now();
        let deadline = start + timeout;
        let search_time = search_timeout + self.travel_time();
        let mut search_end = deadline.min(start + search_time);
        let mut place = None;
        let mut changes = self.raft.watch();
        let mut hint = None;
        let mut is_unknown = false;
        loop {
            changes.mark_unchanged();
            let attempt = self.attempt(request.clone(), hint, deadline, search_end);
            let (why, leader) = match attempt.await {
                // A new leader is not sure of its quorum yet. A repeated request is safe: it is applied once.
                Err(ClusterError::NoQuorum { why, unknown, leader }) => {
                    is_unknown |= unknown;
                    (why, leader)
                }
                // A leader that stops is soon replaced.
                Err(ClusterError::NotReady(why)) => {
                    is_unknown = true;
                    (why, None)
                }
                result => return result,
            };
            if let Request::Write(envelope) = &request
                && (search_end..deadline).contains(&Instant::now())
            {
                drop(place);
                place = Box::pin(self.place_to_wait(envelope.len())).await;
                if place.is_some() {
                    search_end = deadline.min(Instant::now() + search_time);
                }
            }
            let left = search_end.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return Err(ClusterError::NoQuorum {
                    why,
                    unknown: is_unknown,
                    leader: None,
                });
            }
            // A node that names the leader is believed at once, but two nodes can name each other.
            if leader.is_none() || hint.is_some() {
                // The wait is short, because the others can elect a leader without a change on this node.
                let _ = Box::pin(tokio::time::timeout(left.min(RETRY_INTERVAL), changes.changed())).await;
            }
            hint = leader;
        }
    }

    /// Sends a request once: to the node `hint`, which another node has named as the leader, or else to the known leader.
    pub(crate) fn attempt(
        &self,
        request: Request,
        hint: Option<u64>,
        deadline: Instant,
        search_end: Instant,
    ) -> BoxFuture<'_, Result<Response, ClusterError>> {
        Box::pin(async move {
            let timeout = deadline.saturating_duration_since(Instant::now());
            let Some(id) = hint.or_else(|| self.raft.leader()) else {
                return Err(ClusterError::no_leader("no leader is known"));
            };
            let mut result = if id == self.node_id {
                self.lead(request, timeout).await
            } else if let Some(member) = self.raft.status().membership.members.get(&id) {
                // The box keeps the future small for the leader's own requests.
                Box::pin(self.send_while_quorum_lasts(&member.peer_node(id), request, timeout, search_end)).await
            } else {
                let why = format!("the leader, node {id}, is no known member");
                Err(ClusterError::no_leader(why))
            };
            // A node that names itself, but does not lead, must not be asked again at once.
            if let Err(ClusterError::NoQuorum { leader, .. }) = &mut result
                && *leader == Some(id)
            {
                *leader = None;
            }
            result
        })
    }

    async fn send_while_quorum_lasts(
        &self,
        leader: &PeerNode,
        request: Request,
        timeout: Duration,
        search_end: Instant,
    ) -> Result<Response, ClusterError> {
        // A change of the members can itself replace the leader.
        let follows_election = !matches!(request, Request::Membership(_));
        tokio::select! {
            biased;
            response = self.send_to_leader(leader, request, timeout) => response,
            error = self.quorum_lost(leader, search_end) => Err(error),
            () = self.until_replaced(leader.id), if follows_election => {
                Err(ClusterError::unconfirmed("the leader has changed"))
            }
        }
    }

    /// Returns when this node learns of a new leader other than `id`.
    async fn until_replaced(&self, id: u64) {
        let mut changes = self.raft.watch();
        let known = self.raft.leader();
        while self
            .raft
            .leader()
            .is_none_or(|leader| leader == id || Some(leader) == known)
        {
            if changes.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
    }

    pub(crate) async fn send_to_leader(
        &self,
        leader: &PeerNode,
        request: Request,
        timeout: Duration,
    ) -> Result<Response, ClusterError> {
        match Box::pin(self.peers.forward(leader, request, timeout)).await {
            Ok(Some(Response::Error(error))) => Err(decode(&error)?),
            Ok(Some(response)) => Ok(response),
            Ok(None) => Err(unknown_response()),
            Err(error @ PeerError::Refused { .. }) => {
                let why = error.to_string();
                self.last_refusal.record(&why);
                Err(ClusterError::Refused(why))
            }
            Err(error) => Err(ClusterError::unconfirmed(error.to_string())),
        }
    }

    /// Returns an error when the leader does not answer or has no quorum, so that a request fails long before its deadline.
    async fn quorum_lost(&self, leader: &PeerNode, search_end: Instant) -> ClusterError {
        let QuorumCheck { interval, timeout } = quorum_check(search_end.saturating_duration_since(Instant::now()));
        let mut ticks = tokio::time::interval_at(Instant::now() + interval, interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            let read_index = Request::ReadIndex(ReadIndex {});
            let timeout = timeout + self.travel_time();
            if let Err(error) = self.send_to_leader(leader, read_index, timeout).await {
                return ClusterError::unconfirmed(error.why());
            }
        }
    }
}

/// How often to ask whether the leader still has a quorum, and how long to wait for its response.
struct QuorumCheck {
    interval: Duration,
    timeout: Duration,
}

/// Attempts that begin late in the search check sooner, so that a search always ends within a second.
fn quorum_check(search_time_left: Duration) -> QuorumCheck {
    const SHORTEST: Duration = Duration::from_millis(50);
    const MAX_INTERVAL: Duration = Duration::from_millis(300);
    const MAX_TIMEOUT: Duration = Duration::from_millis(600);
    QuorumCheck {
        interval: (search_time_left / 3).clamp(SHORTEST, MAX_INTERVAL),
        timeout: (search_time_left * 2 / 3).clamp(SHORTEST, MAX_TIMEOUT),
    }
}

pub(crate) fn not_encoded(error: EncodingError) -> ClusterError {
    ClusterError::refused(error.to_string())
}

pub(crate) fn unknown_response() -> ClusterError {
    ClusterError::refused("the leader runs another version, whose response this node does not know")
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{ClusterError, QuorumCheck, SEARCH_TIMEOUT, quorum_check};
    use crate::raft::ProposeError;

    #[test]
    fn a_proposal_without_a_quorum_can_still_be_applied() {
        for error in [ProposeError::NoQuorum, ProposeError::NotLeader { leader: None }] {
            let error = ClusterError::from(error);
            assert!(matches!(error, ClusterError::NoQuorum { unknown: true, .. }));
        }
    }

    #[test]
    fn every_attempt_finds_out_within_a_second_that_there_is_no_quorum() {
        for start in (0..=SEARCH_TIMEOUT.as_millis()).step_by(50) {
            let start = Duration::from_millis(u64::try_from(start).unwrap());
            let QuorumCheck { interval, timeout } = quorum_check(SEARCH_TIMEOUT - start);
            let end = start + interval + timeout;
            assert!(
                end <= Duration::from_secs(1),
                "begun after {start:?}, it ends after {end:?}"
            );
        }
    }
}
