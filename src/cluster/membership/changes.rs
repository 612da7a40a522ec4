//! Membership changes. The leader runs them. Each can be repeated after a failure in the middle.

use std::sync::Weak;
use std::time::Duration;

use portcullis_client::pb::peer::v1 as pb;
use portcullis_client::pb::peer::v1::leader_request::Request;
use portcullis_client::pb::peer::v1::leader_response::Response;
use portcullis_client::pb::peer::v1::membership_change::Change;
use portcullis_client::pb::peer::v1::{MembershipChange, RemoveNode, node_request, node_response};
use portcullis_client::pb::v1::NodeRole;
use portcullis_model::auth::{BoxFuture, Clock as _, Feature};
use portcullis_store::{Actor, WriteOptions, command};

use super::join::NO_ID;
use crate::background::ticks_every;
use crate::error::{ClusterError, require_accepted};
use crate::handle::{Cluster, Inner};
use crate::raft::{Member, Membership, VoterChange};
use crate::writes::forward::unknown_response;

/// Each member calls every other, so the traffic of an idle node grows with this number.
pub const MAX_MEMBERS: usize = 32;
const CHANGE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a removal waits for the removed node.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(2);
/// A node that was silent can become a voter after it has reported for this time.
pub(crate) const STABLE_TIME: Duration = Duration::from_secs(10);
/// This node learns of a change from the leader within a heartbeat.
const APPLY_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a change waits for another one. That can be its own first attempt, which the caller has given up while the leader was slow.
const LOCK_TIMEOUT: Duration = Duration::from_secs(5);
/// How often the leader looks for a change that is half done.
const COMPLETION_INTERVAL: Duration = Duration::from_secs(1);
/// How long the leader leaves the membership to the operator after it has failed to complete a change.
const COMPLETION_BACKOFF: Duration = Duration::from_secs(5);

impl Cluster {
    /// Adds a node as a learner.
    pub(crate) async fn add_node(&self, member: pb::Member) -> Result<(), ClusterError> {
        let id = member.id;
        let is_applied = |membership: &Membership| membership.members.contains_key(&id);
        self.change(Change::Add(member), CHANGE_TIMEOUT, is_applied).await
    }

    /// Lets a learner have a vote, and makes it a voter. Fails if the node lags or too few voters answer.
    pub async fn promote_node(&self, options: &WriteOptions, id: u64) -> Result<(), ClusterError> {
        if self.inner.raft.member(id).is_none() {
            self.inner.catch_up_with_leader().await?;
        }
        let member = self.inner.raft.member(id).ok_or(ClusterError::NoSuchNode(id))?;
        if self.inner.may_vote(id) {
            return self.ask_for_vote(id).await;
        }

        let admission = |may_vote| command::AdmitNode {
            id,
            incarnation: member.incarnation,
            may_vote,
        };
        self.record_admission(options, admission(true)).await?;
        let promotion = self.ask_for_vote(id).await;
        // With the admission, the learner would get the refused vote later by itself.
        if matches!(promotion, Err(ClusterError::Refused(_))) {
            self.record_admission(options, admission(false)).await?;
        }
        promotion
    }

    /// Makes a learner a voter, if it was admitted as one.
    pub(crate) async fn ask_for_vote(&self, id: u64) -> Result<(), ClusterError> {
        let is_applied = |membership: &Membership| membership.voters.contains(&id);
        self.change(Change::Promote(id), CHANGE_TIMEOUT, is_applied).await
    }

    /// Removes a node, whose id can never be used again. Fails if the voters that answer would be no majority afterwards.
    pub async fn remove_node(&self, id: u64, by: &str) -> Result<(), ClusterError> {
        let change = Change::Remove(RemoveNode { id, by: by.to_owned() });
        let is_applied = |membership: &Membership| !membership.members.contains_key(&id);
        self.change(change, CHANGE_TIMEOUT, is_applied).await
    }

    /// Hands leadership to a voter, or to any. Returns the new leader.
    pub async fn transfer_leadership(&self, to: Option<u64>) -> Result<u64, ClusterError> {
        let change = Change::TransferLeadership(to.unwrap_or(NO_ID));
        self.change_on_leader(change, CHANGE_TIMEOUT).await
    }

    /// Changes the membership, then waits until this node knows the result, so that a read that follows shows it.
    async fn change(
        &self,
        change: Change,
        timeout: Duration,
        is_applied: impl Fn(&Membership) -> bool,
    ) -> Result<(), ClusterError> {
        self.change_on_leader(change, timeout).await?;
        let mut changes = self.inner.raft.watch();
        let applied = async { while !is_applied(&self.membership()) && changes.changed().await.is_ok() {} };
        // A node that was itself removed never learns of it, and the change is done anyway.
        let _ = tokio::time::timeout(APPLY_TIMEOUT, applied).await;
        Ok(())
    }

    /// Returns the node that leads afterwards.
    fn change_on_leader(&self, change: Change, timeout: Duration) -> BoxFuture<'_, Result<u64, ClusterError>> {
        Box::pin(async move {
            let request = Request::Membership(MembershipChange { change: Some(change) });
            match self.inner.forward_to_leader(request, timeout).await? {
                Response::Leader(leader) => Ok(leader),
                _ => Err(unknown_response()),
            }
        })
    }
}

/// Refuses a further node in a cluster that has this many members.
pub(crate) fn check_room(members: usize, id: u64) -> Result<(), ClusterError> {
    if members < MAX_MEMBERS {
        return Ok(());
    }
    Err(ClusterError::Refused(format!(
        "node {id} is not admitted, because a cluster has at most {MAX_MEMBERS} members: remove one first"
    )))
}

/// Completes the changes that a lost leader or a lost quorum has left half done, until the cluster is dropped.
pub(crate) async fn keep_completing(inner: Weak<Inner>) {
    let mut ticks = ticks_every(COMPLETION_INTERVAL);
    let mut logged = None;
    loop {
        ticks.tick().await;
        let Some(inner) = inner.upgrade() else { return };
        let error = Box::pin(inner.complete_change()).await.err();
        if let Some(error) = &error {
            if logged.as_ref() != Some(error) {
                tracing::warn!(%error, "interrupted change of the members not completed");
            }
            ticks.reset_after(COMPLETION_BACKOFF);
        }
        logged = error;
    }
}

impl Inner {
    async fn complete_change(&self) -> Result<(), ClusterError> {
        let status = self.raft.status();
        let Membership {
            voter_groups, members, ..
        } = status.membership;
        let retired = members.into_keys().find(|id| self.store.is_retired(*id));
        let is_half_done = voter_groups.len() > 1 || retired.is_some();
        if status.role != NodeRole::Leader || !is_half_done {
            return Ok(());
        }
        // A change that holds the lock is still running.
        let Ok(lock) = self.voter_change.try_lock() else {
            return Ok(());
        };
        self.raft.complete_change(CHANGE_TIMEOUT).await?;
        drop(lock);
        if let Some(id) = retired {
            self.remove(id, Actor::SYSTEM_NAME, CHANGE_TIMEOUT).await?;
        }
        tracing::info!("interrupted change of the members completed");
        Ok(())
    }

    /// Changes the membership as the leader. Returns the node that leads afterwards.
    pub(crate) async fn change_membership(&self, change: Change, timeout: Duration) -> Result<u64, ClusterError> {
        match change {
            Change::Add(member) => self.add(member.id, member.into(), timeout).await?,
            Change::Update(member) => self.update(member.id, member.into(), timeout).await?,
            Change::Promote(id) => self.promote(id, timeout).await?,
            Change::Remove(RemoveNode { id, by }) => self.remove(id, &by, timeout).await?,
            Change::TransferLeadership(NO_ID) => return self.transfer(None, timeout).await,
            Change::TransferLeadership(to) => return self.transfer(Some(to), timeout).await,
        }
        Ok(self.node_id)
    }

    async fn add(&self, id: u64, member: Member, timeout: Duration) -> Result<(), ClusterError> {
        let _lock = self.lock_voters().await?;
        match self.check_unique(id, &member)? {
            None => {
                check_room(self.raft.status().membership.members.len(), id)?;
                Ok(self.raft.add_learner(id, member, timeout).await?)
            }
            Some(stored) if stored == member => Ok(()),
            Some(_) => Err(ClusterError::Refused(format!("another node has the id {id}"))),
        }
    }

    async fn update(&self, id: u64, member: Member, timeout: Duration) -> Result<(), ClusterError> {
        let lock = self.lock_voters().await?;
        let stored = self.check_unique(id, &member)?.ok_or(ClusterError::NoSuchNode(id))?;
        if stored != member {
            self.raft.update_member(id, member, timeout).await?;
        }
        // A node repeats this request while a voter is down. The operator must be able to remove that voter meanwhile.
        drop(lock);
        let now = self.clock.instant();
        self.require_keys_known(|learner| self.reports.is_answering(learner, now))
            .await
    }

    /// Fails unless the voters and the chosen learners know the keys of all members. Other learners ask for them later.
    async fn require_keys_known(&self, is_awaited: impl Fn(u64) -> bool) -> Result<(), ClusterError> {
        let Membership { voters, members, .. } = self.raft.status().membership;
        let can_ask = self.store.has(Feature::DistantLearners);
        let awaited = members
            .into_keys()
            .filter(|id| !can_ask || voters.contains(id) || is_awaited(*id));
        Ok(self.raft.require_membership_at(&awaited.collect()).await?)
    }

    /// Refuses a removed id, and the address or key of another member. Returns the member that has this id now.
    fn check_unique(&self, id: u64, member: &Member) -> Result<Option<Member>, ClusterError> {
        let mut members = self.raft.status().membership.members;
        let stored = members.remove(&id);
        let clashes = |other: &Member| {
            other.peer_address == member.peer_address || other.keys.iter().any(|key| member.keys.contains(key))
        };
        if self.store.is_retired(id) {
            return Err(ClusterError::Refused(format!(
                "node {id} was removed and its id is never accepted again"
            )));
        }
        if let Some((other, _)) = members.iter().find(|(_, other)| clashes(other)) {
            return Err(ClusterError::Refused(format!(
                "node {other} has the same address or key; if it is lost, run `portcullis cluster remove {other}`"
            )));
        }
        Ok(stored)
    }

    async fn promote(&self, id: u64, timeout: Duration) -> Result<(), ClusterError> {
        let _lock = self.lock_voters().await?;
        if !self.raft.status().membership.members.contains_key(&id) {
            return Err(ClusterError::NoSuchNode(id));
        }
        if self.store.is_retired(id) {
            return Err(ClusterError::Refused(format!("node {id} is being removed")));
        }
        if !self.may_vote(id) {
            return Err(ClusterError::Refused(format!(
                "node {id} has joined as a learner, so only `portcullis cluster promote {id}` gives it a vote"
            )));
        }
        let now = self.clock.instant();
        if self.reports.was_silent_within(id, now, STABLE_TIME) {
            return Err(ClusterError::Refused(format!(
                "node {id} cannot become a voter yet, because it did not answer a moment ago; try again in {} s",
                STABLE_TIME.as_secs()
            )));
        }
        // A voter is promoted again: an attempt that ended half way leaves a joint membership, which this completes.
        let checked = self.raft.check_change(VoterChange::Add(id)).await?;
        // The present voters must know the key of the new one, because the learners ask them for it.
        if !self.raft.status().membership.voters.contains(&id) {
            self.require_keys_known(|_| false).await?;
        }
        Ok(self.raft.change_voters(checked, timeout).await?)
    }

    async fn remove(&self, id: u64, by: &str, timeout: Duration) -> Result<(), ClusterError> {
        let _lock = self.lock_voters().await?;
        let raft = &self.raft;
        let Membership { voters, members, .. } = raft.status().membership;
        let Some(member) = members.get(&id) else {
            return if self.store.is_retired(id) {
                Ok(())
            } else {
                Err(ClusterError::NoSuchNode(id))
            };
        };
        if voters.len() == 1 && voters.contains(&id) {
            return Err(ClusterError::Refused(format!("node {id} is the last voter")));
        }
        // The check precedes all changes, because a retired node cannot stay.
        let checked = if voters.contains(&id) {
            Some(raft.check_change(VoterChange::Remove(id)).await?)
        } else {
            None
        };
        if id == self.node_id {
            let leader = raft.transfer_leadership(None, timeout).await?;
            return Err(ClusterError::NoQuorum {
                why: format!("node {leader} leads now and has to remove this one"),
                unknown: false,
                leader: Some(leader),
            });
        }
        // The node is retired first: after a failure it is still a member, which learns that it was removed, and the command can be repeated.
        // In the other order its id could be used again.
        self.retire(id, member.incarnation, by, timeout).await?;
        self.confirm_removal(id, member).await?;
        if let Some(checked) = checked {
            raft.change_voters(checked, timeout).await?;
        }
        Ok(raft.remove_learner(id, timeout).await?)
    }

    /// Each change is checked against the voters that the previous one leaves, so only one can run at a time.
    async fn lock_voters(&self) -> Result<tokio::sync::MutexGuard<'_, ()>, ClusterError> {
        let busy = "another change of the members is in progress: try again when it is done";
        let locked = tokio::time::timeout(LOCK_TIMEOUT, self.voter_change.lock()).await;
        locked.map_err(|_| ClusterError::refused(busy))
    }

    async fn retire(&self, id: u64, incarnation: u64, by: &str, timeout: Duration) -> Result<(), ClusterError> {
        if self.store.is_retired(id) {
            return Ok(());
        }
        let options = WriteOptions {
            request_id: format!("retire-node:{id}"),
            ..WriteOptions::by(by)
        };
        let envelope = self.envelope(options, command::RetireNode { id, incarnation }.into());
        require_accepted(self.propose(self.encode(&envelope)?, timeout).await?)
    }

    /// Asks a retired node whether it knows of its removal. Otherwise receipts name it for as long as it can decide logins.
    async fn confirm_removal(&self, id: u64, member: &Member) -> Result<(), ClusterError> {
        if self.store.unconfirmed_removals().iter().all(|(other, _)| *other != id) {
            return Ok(());
        }
        let question = node_request::Request::AwaitRevision(self.store.applied().index);
        let response = self
            .peers
            .execute(&member.peer_node(id), question, CONFIRMATION_TIMEOUT)
            .await;
        if matches!(response, Ok(Some(node_response::Response::Result(_)))) {
            self.end_removal(id).await?;
        }
        Ok(())
    }

    async fn transfer(&self, to: Option<u64>, timeout: Duration) -> Result<u64, ClusterError> {
        if let Some(to) = to {
            if to == self.node_id {
                return Ok(to);
            }
            let Membership { voters, members, .. } = self.raft.status().membership;
            if !members.contains_key(&to) {
                return Err(ClusterError::NoSuchNode(to));
            }
            if !voters.contains(&to) {
                return Err(ClusterError::Refused(format!("node {to} does not vote")));
            }
        }
        // Without a quorum no other node can take over, and the transfer would wait until its timeout.
        self.raft.read_index(timeout).await?;
        Ok(self.raft.transfer_leadership(to, timeout).await?)
    }
}
