//! What the leader does with a request of its own or of another node: it checks the request and commits it.
#![warn(clippy::large_futures)]

use std::time::Duration;

use bytes::Bytes;
use portcullis_client::pb::peer::v1::MembershipChange;
use portcullis_client::pb::peer::v1::leader_request::Request;
use portcullis_client::pb::peer::v1::leader_response::Response;
use portcullis_model::auth::Clock as _;
use portcullis_model::auth::encoding::EncodingError;
use portcullis_store::{Command, Envelope, FirstAttempt, NEWEST_VERSION, Outcome, WriteResponse, command};

use super::bulk_writes::is_bulk;
use super::forward::not_encoded;
use crate::error::ClusterError;
use crate::handle::Inner;
use crate::keys::ciphertexts::CiphertextUse;
use crate::raft::{CommittedProposal, invalid_data};
use crate::status::reports::SILENT_AFTER;

/// What decides when a command gets its turn.
struct AdmittedCommand {
    usage: CiphertextUse,
    is_bulk: bool,
}

impl Inner {
    /// Runs a request on this node, which leads. The boxes keep the future of a write small.
    pub(crate) async fn lead(&self, request: Request, timeout: Duration) -> Result<Response, ClusterError> {
        match request {
            Request::Write(envelope) => self.lead_write(envelope, timeout).await,
            Request::Membership(MembershipChange { change: Some(change) }) => {
                let leader = Box::pin(self.change_membership(change, timeout)).await?;
                Ok(Response::Leader(leader))
            }
            Request::Membership(_) => Err(ClusterError::refused("the leader does not know the change")),
            Request::ReadIndex(_) => Ok(Response::ReadIndex(Box::pin(self.raft.read_index(timeout)).await?)),
            Request::ReadFreshness(_) => Ok(Response::Freshness(self.lend_freshness()?)),
        }
    }

    async fn lead_write(&self, envelope: Bytes, timeout: Duration) -> Result<Response, ClusterError> {
        let CommittedProposal { revision, outcome } = self.commit(envelope.clone(), timeout).await?;
        let is_repeated = outcome.revision < revision;
        let first_attempt = if is_repeated {
            Box::pin(self.first_attempt(outcome.revision, &envelope)).await?
        } else {
            None
        };

        let response = WriteResponse { outcome, first_attempt };
        let encoded = response.encode(self.store.cluster_version()).map_err(not_encoded)?;
        Ok(Response::Written(encoded.into()))
    }

    /// Refuses a command that the cluster version does not know, and a new version that a member does not know. A silent
    /// learner does not count: if it runs an older release, it stops at this command and says why.
    fn check_cluster_version(&self, command: &Command) -> Result<(), ClusterError> {
        if command.since() > self.store.cluster_version() {
            return Err(ClusterError::refused(EncodingError::NeedsNewerVersion.to_string()));
        }
        let Command::SetClusterVersion(command::SetClusterVersion(version)) = *command else {
            return Ok(());
        };
        // A repeated request changes nothing, so it does not depend on the members.
        if version <= self.store.cluster_version() {
            return Ok(());
        }
        let membership = self.raft.status().membership;
        // Just after its start, this node has no reports yet.
        let knows_silent_nodes = self.clock.instant().since(self.started) > SILENT_AFTER;
        for id in membership.members.into_keys() {
            let newest = if id == self.node_id {
                Some(NEWEST_VERSION)
            } else {
                self.reports.newest_version(id, self.clock.instant())
            };
            let why = match newest {
                Some(newest) if newest >= version => continue,
                Some(_) => "runs an older release: upgrade it",
                None if knows_silent_nodes && !membership.voters.contains(&id) => continue,
                None => "does not answer: start it, or remove it",
            };
            return Err(ClusterError::Refused(format!("node {id} {why}")));
        }
        Ok(())
    }

    /// Commits an encoded [`Envelope`].
    pub(crate) async fn propose(&self, envelope: Bytes, timeout: Duration) -> Result<Outcome, ClusterError> {
        Ok(self.commit(envelope, timeout).await?.outcome)
    }

    /// Reads the request that was committed at `revision`. Returns `None` if that was this very envelope, which was sent again
    /// after a broken connection.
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

    /// The caller tries again if another node is about to lead.
    fn check_journal(&self) -> Result<(), ClusterError> {
        let Some(why) = self.raft.journal().displacement() else {
            return Ok(());
        };
        let why = format!("node {} confirms no write, because {why}", self.node_id);
        if self.better_leader(&self.raft.status().membership).is_some() {
            return Err(ClusterError::no_leader(why));
        }
        Err(ClusterError::Refused(format!(
            "{why}; `portcullis doctor` says how to save the data"
        )))
    }

    /// Fails unless the envelope may enter the log.
    fn check_envelope(&self, encoded: &mut Bytes) -> Result<AdmittedCommand, ClusterError> {
        // A command that cannot be decoded must not get into the log, because it would stop every node that applies it.
        let mut envelope = Envelope::decode(encoded).map_err(invalid_data)?;
        self.check_journal()?;
        self.check_disk_space(&envelope.command)?;
        self.check_cluster_version(&envelope.command)?;
        // The sender can have a wrong clock without knowing it. A refusal would keep operators from closing access.
        if self.clock.contradicts(envelope.at) {
            envelope.at = self.clock.now();
            envelope.has_doubtful_time = self.doubts_time();
            *encoded = self.encode(&envelope)?;
        }
        Ok(AdmittedCommand {
            usage: CiphertextUse::of(&envelope.command),
            is_bulk: is_bulk(&envelope.command, encoded.len()),
        })
    }

    async fn commit(&self, mut envelope: Bytes, timeout: Duration) -> Result<CommittedProposal, ClusterError> {
        let AdmittedCommand { usage, is_bulk } = self.check_envelope(&mut envelope)?;
        if !is_bulk {
            return self.commit_in_order(usage, envelope, timeout).await;
        }

        // A node of an earlier release leaves no time to wait.
        let patience = timeout.saturating_sub(self.settings.write_timeout());
        let admission = Box::pin(self.admit_bulk_write(envelope.len(), patience)).await;
        let committed = self.commit_in_order(usage, envelope, timeout - patience).await?;
        admission.committed(committed.revision);
        Ok(committed)
    }
}
