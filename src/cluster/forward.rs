//! Runs what only the leader can do: on this node if it leads, otherwise on the leader, to which the request is forwarded once.

use std::time::Duration;

use bytes::Bytes;
use portcullis_client::pb::peer::v1::leader_request::Request;
use portcullis_client::pb::peer::v1::leader_response::Response;
use portcullis_client::pb::peer::v1::{MembershipChange, ReadIndex};
use portcullis_model::auth::BoxFuture;
use portcullis_model::auth::encoding::EncodingError;
use portcullis_store::{
    Command, Envelope, FirstAttempt, NEWEST_VERSION, Outcome, WriteOptions, WriteResponse, command,
};
use tokio::time::{Instant, MissedTickBehavior};

use super::error::ClusterError;
use super::handle::{Cluster, Inner};
use crate::raft::{decode, invalid_data};
use crate::wire::{PeerError, PeerNode};

/// After this time without a leader that has a quorum, a read or a write fails …
const SEARCH_TIMEOUT: Duration = Duration::from_millis(900);
/// … and a membership change. It can include an election: a leader that is to be removed first hands over leadership.
const MEMBERSHIP_SEARCH_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

impl Cluster {
    /// Encrypts the secrets of a command, commits it, and returns the outcome of the leader.
    pub async fn write(&self, options: &WriteOptions, command: impl Into<Command>) -> Result<Outcome, ClusterError> {
        Ok(self.write_once(options, command.into()).await?.outcome)
    }

    /// Like [`Self::write`]. If an earlier request had the caller's request id, the outcome is its outcome, and the caller must compare
    /// both.
    pub fn write_once<'a>(
        &'a self,
        options: &'a WriteOptions,
        command: Command,
    ) -> BoxFuture<'a, Result<WriteResponse, ClusterError>> {
        Box::pin(async move {
            let (mut options, has_id) = (options.clone(), !options.request_id.is_empty());
            if !has_id {
                // With an id, a write can be sent again after a broken connection.
                options.request_id = uuid::Uuid::new_v4().to_string();
            }
            self.inner.initialized()?;
            let Some(command) = self.inner.store.encrypt(command) else {
                self.inner.open_keys()?;
                return Err(ClusterError::NotReady("it cannot encrypt secrets yet".to_owned()));
            };
            let envelope = self.inner.encode(&self.inner.envelope(options, command))?;
            let timeout = self.inner.settings.write_timeout();
            match self.inner.forward_to_leader(Request::Write(envelope), timeout).await? {
                Response::Written(written) => {
                    let mut response = WriteResponse::decode(&written).map_err(invalid_data)?;
                    if !has_id {
                        response.first_attempt = None;
                    }
                    Ok(response)
                }
                _ => Err(unknown_response()),
            }
        })
    }
}

impl Inner {
    /// Encodes in the newest format that all nodes read.
    pub(super) fn encode(&self, envelope: &Envelope) -> Result<Bytes, ClusterError> {
        let encoded = envelope.encode(self.store.cluster_version()).map_err(not_encoded)?;
        Ok(encoded.into())
    }

    pub(super) fn envelope(&self, options: WriteOptions, command: Command) -> Envelope {
        Envelope {
            at: self.clock.now(),
            required_role: command.required_role(&options),
            options,
            command,
        }
    }

    /// Runs a request on the leader, and tries again while the cluster elects one.
    pub(super) async fn forward_to_leader(
        &self,
        request: Request,
        timeout: Duration,
    ) -> Result<Response, ClusterError> {
        self.initialized()?;
        let search_timeout = match request {
            Request::Membership(_) => MEMBERSHIP_SEARCH_TIMEOUT,
            Request::Write(_) | Request::ReadIndex(_) => SEARCH_TIMEOUT,
        };
        let start = Instant::now();
        let deadline = start + timeout;
        let search_end = start + timeout.min(search_timeout);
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
            let left = search_end.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return Err(ClusterError::no_quorum(why, is_unknown));
            }
            // A node that names the leader is believed at once, but two nodes can name each other.
            if leader.is_none() || hint.is_some() {
                // Only for a moment: the others can elect a leader without a change on this node.
                let _ = tokio::time::timeout(left.min(RETRY_INTERVAL), changes.changed()).await;
            }
            hint = leader;
        }
    }

    /// `hint`: the leader that another node has named.
    pub(super) fn attempt(
        &self,
        request: Request,
        hint: Option<u64>,
        deadline: Instant,
        search_end: Instant,
    ) -> BoxFuture<'_, Result<Response, ClusterError>> {
        Box::pin(async move {
            let timeout = deadline.saturating_duration_since(Instant::now());
            let Some(id) = hint.or_else(|| self.raft.leader()) else {
                return Err(ClusterError::no_quorum("no leader is known", false));
            };
            let mut result = if id == self.node_id {
                self.lead(request, timeout).await
            } else if let Some(member) = self.raft.status().membership.members.get(&id) {
                let leader = member.peer_node(id);
                tokio::select! {
                    biased;
                    response = self.send_to_leader(&leader, request, timeout) => response,
                    error = self.quorum_lost(&leader, search_end) => Err(error),
                }
            } else {
                let why = format!("the leader, node {id}, is no known member");
                Err(ClusterError::no_quorum(why, false))
            };
            // A node that names itself, but does not lead, must not be asked again at once.
            if let Err(ClusterError::NoQuorum { leader, .. }) = &mut result {
                *leader = leader.filter(|leader| *leader != id);
            }
            result
        })
    }

    pub(super) async fn send_to_leader(
        &self,
        leader: &PeerNode,
        request: Request,
        timeout: Duration,
    ) -> Result<Response, ClusterError> {
        match self.peers.forward(leader, request, timeout).await {
            Ok(Some(Response::Error(error))) => Err(decode(&error)?),
            Ok(Some(response)) => Ok(response),
            Ok(None) => Err(unknown_response()),
            Err(error @ PeerError::Refused { .. }) => {
                let why = error.to_string();
                self.last_refusal.record(&why);
                Err(ClusterError::Refused(why))
            }
            Err(error) => Err(ClusterError::no_quorum(error.to_string(), true)),
        }
    }

    /// Returns an error when the leader does not answer or has no quorum, so that a request fails long before its deadline.
    async fn quorum_lost(&self, leader: &PeerNode, search_end: Instant) -> ClusterError {
        let (interval, timeout) = quorum_check(search_end.saturating_duration_since(Instant::now()));
        let mut ticks = tokio::time::interval_at(Instant::now() + interval, interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            let read_index = Request::ReadIndex(ReadIndex {});
            if let Err(error) = self.send_to_leader(leader, read_index, timeout).await {
                return ClusterError::no_quorum(error.why(), true);
            }
        }
    }

    /// Runs a request on this node, which leads.
    pub(super) async fn lead(&self, request: Request, timeout: Duration) -> Result<Response, ClusterError> {
        match request {
            Request::Write(envelope) => {
                let (revision, outcome) = self.commit(envelope.clone(), timeout).await?;
                let first_attempt = match outcome.revision {
                    earlier if earlier < revision => self.first_attempt(earlier, &envelope).await?,
                    _ => None,
                };
                let response = WriteResponse { outcome, first_attempt };
                let encoded = response.encode(self.store.cluster_version()).map_err(not_encoded)?;
                Ok(Response::Written(encoded.into()))
            }
            Request::Membership(MembershipChange { change: Some(change) }) => {
                let leader = self.change_membership(change, timeout).await?;
                Ok(Response::Leader(leader))
            }
            Request::Membership(_) => Err(ClusterError::refused("the leader does not know the change")),
            Request::ReadIndex(_) => Ok(Response::ReadIndex(self.raft.read_index(timeout).await?)),
        }
    }

    fn check_cluster_version(&self, command: &Command) -> Result<(), ClusterError> {
        if command.since() > self.store.cluster_version() {
            return Err(ClusterError::refused(EncodingError::NeedsNewerVersion.to_string()));
        }
        let Command::SetClusterVersion(command::SetClusterVersion(version)) = *command else {
            return Ok(());
        };
        for id in self.raft.status().membership.members.into_keys() {
            let newest = if id == self.node_id {
                Some(NEWEST_VERSION)
            } else {
                self.reports.newest_version(id, self.clock.instant())
            };
            if newest < Some(version) {
                let why = if newest.is_some() {
                    "runs an older release: upgrade it"
                } else {
                    "does not answer: start it, or remove it"
                };
                return Err(ClusterError::Refused(format!("node {id} {why}")));
            }
        }
        Ok(())
    }

    /// Commits an encoded [`Envelope`].
    pub(super) async fn propose(&self, envelope: Bytes, timeout: Duration) -> Result<Outcome, ClusterError> {
        Ok(self.commit(envelope, timeout).await?.1)
    }

    /// `None` if it is this very envelope, which was sent again after a broken connection.
    async fn first_attempt(&self, revision: u64, envelope: &Bytes) -> Result<Option<FirstAttempt>, ClusterError> {
        Ok(match self.raft.envelope_at(revision).await {
            Some(first) if first == envelope => None,
            Some(first) => {
                let first = Envelope::decode(&first).map_err(invalid_data)?;
                Some(FirstAttempt::Known(Box::new(first.command)))
            }
            None => Some(FirstAttempt::Purged),
        })
    }

    async fn commit(&self, envelope: Bytes, timeout: Duration) -> Result<(u64, Outcome), ClusterError> {
        // A command that cannot be decoded must not get into the log, because it would stop every node that applies it.
        let Envelope { command, .. } = Envelope::decode(&envelope).map_err(invalid_data)?;
        self.check_disk_space(&command)?;
        self.check_cluster_version(&command)?;
        Ok(self.raft.commit(envelope, timeout).await?)
    }
}

/// When to check whether the leader still has a quorum, and how long to wait for its response. Attempts that begin late in the search check
/// sooner, so that a request without a quorum always fails within a second.
fn quorum_check(left: Duration) -> (Duration, Duration) {
    let least = Duration::from_millis(50);
    let interval = (left / 3).clamp(least, Duration::from_millis(300));
    (interval, (left * 2 / 3).clamp(least, Duration::from_millis(600)))
}

fn not_encoded(error: EncodingError) -> ClusterError {
    ClusterError::refused(error.to_string())
}

pub(super) fn unknown_response() -> ClusterError {
    ClusterError::refused("the leader runs another version, whose response this node does not know")
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{ClusterError, SEARCH_TIMEOUT, quorum_check};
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
            let (interval, timeout) = quorum_check(SEARCH_TIMEOUT - start);
            let end = start + interval + timeout;
            assert!(
                end <= Duration::from_secs(1),
                "begun after {start:?}, it ends after {end:?}"
            );
        }
    }
}
