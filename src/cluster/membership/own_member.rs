//! Keeps this node's entry in the membership up to date: its addresses, its key and its vote.

use std::sync::Arc;
use std::time::Duration;

use portcullis_client::pb::peer::v1::MembershipChange;
use portcullis_client::pb::peer::v1::leader_request::Request;
use portcullis_client::pb::peer::v1::membership_change::Change;
use portcullis_model::auth::BoxFuture;
use tokio::time::{Instant, sleep, timeout};

use super::changes::STABLE_TIME;
use super::join::INTRODUCED_FILE;
use crate::background::blocking_io;
use crate::error::ClusterError;
use crate::handle::Cluster;
use crate::net::ReloadTimer;
use crate::raft::Member;
use crate::status::obstacles::Step;

const RETRY_INTERVAL: Duration = Duration::from_secs(1);
const UPDATE_TIMEOUT: Duration = Duration::from_secs(10);
/// A new node that the leader has not reached for this time announces its address again.
const UNREACHED_AFTER: Duration = Duration::from_secs(2);
/// After a change of the key, calls on connections with the old one get this time to arrive.
const OVERLAP: Duration = Duration::from_secs(1);

impl Cluster {
    /// Keeps the entry of this node current, and asks for its vote. Runs until the future is dropped.
    pub fn maintain_membership(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            tokio::join!(self.keep_entry_current(), self.become_voter());
        })
    }

    /// Replaces the key of this node. If this fails because a voter is down, the node completes it later.
    pub(crate) async fn rotate_identity(&self) -> Result<(), String> {
        let tls = self.tls();
        let lock = self.inner.entry_update.lock().await;
        blocking_io(move || tls.begin_rotation()).await?;
        drop(lock);
        self.update_entry().await
    }

    async fn keep_entry_current(&self) {
        let mut timer = ReloadTimer::start();
        let obstacles = &self.inner.obstacles;
        self.wait_for_own_entry().await;
        loop {
            match self.update_entry().await {
                Ok(()) => {
                    obstacles.clear(Step::Announce);
                    timer.tick().await;
                }
                Err(error) => {
                    if obstacles.set(Step::Announce, &error) {
                        tracing::warn!(error, "address or certificate of this node not updated");
                    }
                    let _elapsed = timeout(RETRY_INTERVAL, timer.tick()).await;
                }
            }
        }
    }

    /// Returns when the log of this node names it as a member. The leader cannot send that log to an address that has changed
    /// since the node joined.
    async fn wait_for_own_entry(&self) {
        let mut changes = self.inner.raft.watch();
        let has_entry = || self.inner.raft.member(self.node_id()).is_some();
        loop {
            let received = async { while !has_entry() && changes.changed().await.is_ok() {} };
            if timeout(UNREACHED_AFTER, received).await.is_ok() {
                return;
            }
            match self.announce_to_introduced().await {
                Ok(()) => self.inner.obstacles.clear(Step::Announce),
                Err(error) if self.inner.obstacles.set(Step::Announce, &error) => {
                    let address = &self.inner.addresses.peer;
                    tracing::warn!(address, error, "node has joined, but has not received the log yet");
                }
                Err(_) => {}
            }
        }
    }

    /// Sends the entry of this node to the members that it has heard of when it joined, until it finds the leader.
    async fn announce_to_introduced(&self) -> Result<(), String> {
        let inner = &self.inner;
        let mut result = Ok(());
        let members = inner.introduced.load_full();
        let own = inner.own_member().message(inner.node_id);
        for (id, member) in members.iter() {
            if *id == inner.node_id {
                continue;
            }
            let change = Some(Change::Update(own.clone()));
            let request = Request::Membership(MembershipChange { change });
            match inner
                .send_to_leader(&member.peer_node(*id), request, UPDATE_TIMEOUT)
                .await
            {
                Err(ClusterError::NoQuorum { why, .. }) => result = Err(why),
                answered => return answered.map(drop).map_err(ClusterError::why),
            }
        }
        result
    }

    /// A new key is announced beside the old one, used when all members know it, and then announced alone.
    async fn update_entry(&self) -> Result<(), String> {
        let inner = &self.inner;
        let tls = self.tls();
        let _lock = inner.entry_update.lock().await;
        let wanted = blocking_io(move || tls.wanted()).await?;

        let tls = self.tls();
        let is_rotation = wanted.key != tls.key();
        if is_rotation {
            let mut with_both_keys = inner.own_member();
            with_both_keys.keys.push(wanted.key);
            self.announce(&with_both_keys).await?;
        }
        blocking_io(move || tls.switch_to(wanted)).await?;
        if is_rotation {
            #[expect(clippy::disallowed_methods, reason = "calls on their way cannot be observed")]
            sleep(OVERLAP).await;
        }

        let stored = inner.raft.member(inner.node_id);
        if stored.is_some_and(|stored| stored != inner.own_member()) {
            self.announce(&inner.own_member()).await?;
        }
        Ok(())
    }

    /// Succeeds when all voters have this entry, and all learners that answer. Asks each voter, because a node with a new address does not hear of the leader.
    async fn announce(&self, member: &Member) -> Result<(), String> {
        // A copy of the data folder must not take the entry of the node that still runs.
        self.inner.own_process.is_checked.wait().await;
        self.inner.require_original().map_err(ClusterError::why)?;
        self.inner.raft.require_complete_log()?;
        let change = Some(Change::Update(member.message(self.node_id())));
        for voter in self.membership().voters {
            let request = Request::Membership(MembershipChange { change: change.clone() });
            let deadline = Instant::now() + UPDATE_TIMEOUT;
            if voter != self.node_id() || self.is_leader() {
                match self.inner.attempt(request, Some(voter), deadline, deadline).await {
                    Err(ClusterError::NoQuorum { .. }) => {}
                    result => return result.map(drop).map_err(ClusterError::why),
                }
            }
        }
        Err("no leader with a quorum has answered".to_owned())
    }

    async fn become_voter(&self) {
        let inner = &self.inner;
        self.caught_up().await;
        // The log now has the current keys.
        let _missing = tokio::fs::remove_file(self.tls().folder().join(INTRODUCED_FILE)).await;
        inner.introduced.store(Arc::default());
        let is_learner = || !self.membership().voters.contains(&inner.node_id);
        let mut has_said_why = false;
        while !inner.settings.learner && is_learner() {
            #[expect(clippy::disallowed_methods, reason = "a node must run for a while before it votes")]
            sleep(STABLE_TIME).await;
            if self.serving().is_ok()
                && let Err(error) = self.ask_for_vote(inner.node_id).await
            {
                if !inner.may_vote(inner.node_id) {
                    if !has_said_why {
                        tracing::info!(why = %error, "node stays a learner");
                    }
                    has_said_why = true;
                    inner.obstacles.clear(Step::Vote);
                } else if inner.obstacles.set(Step::Vote, &error.to_string()) {
                    tracing::warn!(%error, "node not promoted yet");
                }
            }
        }
        inner.obstacles.clear(Step::Vote);
    }
}
