//! What the leader lets a learner do by itself.
//!
//! A learner often stands where the voters would not. A thief with its folder and the unchanged program must get no admin key, no
//! vote and no further member. A changed program can still claim to act for an operator, so each such write names the learner.

use portcullis_client::pb::peer::v1::leader_request::Request;
use portcullis_client::pb::peer::v1::membership_change::Change;
use portcullis_model::auth::Feature;
use portcullis_store::{Actor, Command, Envelope, WriteOptions, command};

use crate::error::{ClusterError, require_accepted};
use crate::handle::{Cluster, Inner};
use crate::raft::invalid_data;

/// Whether a command only records what logins and calls have left behind.
const fn is_routine(command: &Command) -> bool {
    matches!(
        command,
        Command::RecordLogins(_)
            | Command::UpgradePasswords(_)
            | Command::RecordKeyUse(_)
            | Command::AnnounceEndOfTickets(_)
    )
}

impl Cluster {
    pub fn is_voter(&self) -> bool {
        self.inner.raft.is_voter(self.node_id())
    }

    /// Records the admission of a node, if the cluster version knows such records.
    pub(crate) async fn record_admission(
        &self,
        options: &WriteOptions,
        admission: command::AdmitNode,
    ) -> Result<(), ClusterError> {
        let store = &self.inner.store;
        if !store.has(Feature::Admissions)
            || store.may_vote(admission.id, admission.incarnation) == Some(admission.may_vote)
        {
            return Ok(());
        }
        require_accepted(self.write(options, admission).await?)
    }
}

impl Inner {
    /// Whether a member has joined as a voter, or an operator has promoted it.
    pub(crate) fn may_vote(&self, id: u64) -> bool {
        if !self.store.has(Feature::Admissions) || self.raft.is_voter(id) {
            return true;
        }
        let member = self.raft.member(id);
        member.is_some_and(|member| self.store.may_vote(id, member.incarnation) == Some(true))
    }

    /// Refuses a request that the node `caller` may not send to the leader.
    pub(crate) fn check_learner_request(&self, caller: u64, request: &Request) -> Result<(), ClusterError> {
        if self.raft.is_voter(caller) || !self.store.has(Feature::Admissions) {
            return Ok(());
        }
        let is_allowed = match request {
            Request::Write(envelope) => {
                let Envelope { options, command, .. } = Envelope::decode(envelope).map_err(invalid_data)?;
                match options.by {
                    Actor::System => is_routine(&command),
                    Actor::Operator(_) => options.origin.node == caller,
                }
            }
            Request::Membership(request) => match &request.change {
                Some(Change::Add(member)) => self.store.may_vote(member.id, member.incarnation).is_some(),
                Some(Change::Update(member)) => member.id == caller,
                Some(Change::Remove(removal)) => removal.by != Actor::SYSTEM_NAME,
                // A promotion needs an admission, whichever node asks for it.
                Some(Change::Promote(_) | Change::TransferLeadership(_)) | None => true,
            },
            Request::ReadIndex(_) | Request::ReadFreshness(_) => true,
        };
        if is_allowed {
            return Ok(());
        }
        tracing::warn!(node = caller, "request of a learner refused");
        Err(ClusterError::Refused(format!(
            "node {caller} is a learner, and may not make this change by itself: use a voter"
        )))
    }
}
