//! How a new node becomes a member: it forms a cluster with the other initial nodes, or it asks a member to admit it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use portcullis_client::pb::peer::v1 as pb;
use portcullis_client::pb::peer::v1::{JoinRequest, JoinResponse};
use portcullis_model::auth::BoxFuture;
use portcullis_store::disk::write_private;
use portcullis_store::{Actor, NEWEST_VERSION, check_version};
use tokio::time::{MissedTickBehavior, interval};
use tonic::Status;

use super::error::ClusterError;
use super::handle::{Cluster, Inner};
use super::join_secrets::{JoinSecret, ProofSide, TokenAuthor};
use crate::net::NodeKey;
use crate::raft::{Member, encode};

/// The members that a new node has heard of when it joined. It accepts their keys until it has caught up with the log.
pub(super) const INTRODUCED_FILE: &str = "members";
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
const JOIN_TIMEOUT: Duration = Duration::from_secs(5);
const CALL_BACK_TIMEOUT: Duration = Duration::from_secs(2);

/// How the join of this node has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JoinOutcome {
    /// It is a member, or its configuration names no cluster.
    Done,
    /// Its id is taken. It must start again with an empty journal and this id.
    NeedsId(u64),
}

impl Cluster {
    /// Creates a token with which one node can join through this one.
    pub fn create_join_token(&self, author: TokenAuthor, ttl: Duration) -> Result<String, ClusterError> {
        self.serving()?;
        let now = self.inner.clock.instant();
        self.inner
            .secrets
            .issue(author, ttl, now)
            .map_err(ClusterError::Refused)
    }

    /// Whether this node joins or forms a cluster without `cluster init`.
    pub fn joins_by_itself(&self) -> bool {
        self.inner.secrets.shared.is_some() || !self.inner.settings.join.is_empty()
    }

    /// Whether this is the initial node with the lowest id.
    pub fn is_founder(&self) -> bool {
        let Inner {
            settings,
            addresses,
            secrets,
            ..
        } = &*self.inner;
        let lowest = settings
            .initial_nodes
            .keys()
            .filter_map(|id| id.parse::<u64>().ok())
            .min();
        secrets.shared.is_some() && lowest.is_some() && lowest == settings.initial_id(&addresses.peer)
    }

    /// Tries to become a member until that succeeds.
    pub fn join(&self) -> BoxFuture<'_, JoinOutcome> {
        Box::pin(async move {
            let inner = &self.inner;
            let mut ticks = interval(RETRY_INTERVAL);
            let mut logged = String::new();
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            while self.joins_by_itself() && !inner.raft.journal().has_log() && inner.introduced.load().is_empty() {
                ticks.tick().await;
                match self.try_to_join().await {
                    Ok(outcome) => return outcome,
                    Err(why) if why != logged => {
                        tracing::info!(why, "node waits for its cluster");
                        logged = why;
                    }
                    Err(_) => {}
                }
            }
            JoinOutcome::Done
        })
    }

    async fn try_to_join(&self) -> Result<JoinOutcome, String> {
        let inner = &self.inner;
        if let Some(token) = &inner.secrets.own_token {
            return inner.ask_to_join(&inner.settings.join, token).await;
        }
        let own = &inner.addresses.peer;
        let Some(secret) = inner
            .secrets
            .shared
            .as_ref()
            .filter(|_| inner.settings.initial_id(own).is_some())
        else {
            return Err(format!(
                "`{own}` is not in `cluster.initial_nodes`: start this node with a join token"
            ));
        };
        let others: Vec<_> = inner
            .settings
            .initial_nodes
            .values()
            .filter(|address| *address != own)
            .collect();
        if self.is_founder() {
            // All must answer, so that a founder that has lost its disk cannot form a second cluster.
            let answers = try_join_all(others.iter().map(|address| inner.call(address, secret, None))).await;
            if let Ok(answers) = answers
                && answers.iter().all(|answer| answer.cluster_id.is_empty())
            {
                let members = answers.into_iter().filter_map(|answer| answer.responder).collect();
                return inner
                    .form(members)
                    .await
                    .map(|()| JoinOutcome::Done)
                    .map_err(ClusterError::why);
            }
        }
        let mut errors = Vec::new();
        for address in others {
            match inner.ask_to_join(address, secret).await {
                Err(why) => errors.push(why),
                joined => return joined,
            }
        }
        Err(errors.join("; "))
    }

    /// Answers a node that is not a member. `key` is that of its connection.
    pub(super) async fn answer_join(&self, key: NodeKey, request: JoinRequest) -> Result<JoinResponse, Status> {
        let inner = &self.inner;
        let id = request.member.as_ref().map_or(0, |member| member.id);
        let keys = [key, inner.peers.tls().key()];
        let now = inner.clock.instant();
        let secret = inner
            .secrets
            .verify(&request.token_id, &request.proof, keys, id, now)
            .map_err(Status::permission_denied)?;
        let mut response = JoinResponse {
            proof: secret.proof(ProofSide::Server, keys).into(),
            responder: Some(inner.own_member().message(inner.node_id)),
            cluster_id: self.cluster_id().unwrap_or_default(),
            ..JoinResponse::default()
        };
        if let Some(member) = request.member {
            check_version(inner.store.cluster_version(), request.newest_version)
                .map_err(Status::failed_precondition)?;
            let member = Member {
                keys: vec![key],
                ..member.into()
            };
            match self
                .admit(id, member, &secret)
                .await
                .map_err(|error| Status::failed_precondition(error.to_string()))?
            {
                JoinOutcome::NeedsId(free) => response.free_id = free,
                JoinOutcome::Done => {
                    inner.secrets.record_join(&secret.token_id, id, now);
                    response.cluster_id = self.cluster_id().unwrap_or_default();
                    response.members = self
                        .membership()
                        .members
                        .iter()
                        .map(|(id, member)| member.message(*id))
                        .collect();
                }
            }
        }
        Ok(response)
    }

    async fn admit(&self, id: u64, member: Member, secret: &JoinSecret) -> Result<JoinOutcome, ClusterError> {
        let inner = &self.inner;
        let members = self.membership().members;
        if members.is_empty() {
            return Err(ClusterError::refused("it belongs to no cluster yet"));
        }
        if members.get(&id) == Some(&member) && !inner.store.is_retired(id) {
            return Ok(JoinOutcome::Done);
        }
        // The secret or its author may have been revoked through another node.
        inner.catch_up_with_leader().await?;
        let members = self.membership().members;
        let is_revoked = |author: &TokenAuthor| !author.is_admin(&inner.store, inner.clock.now());
        if secret.author.as_ref().is_some_and(is_revoked) {
            return Err(ClusterError::refused(
                "the API key or the account that has created this join token is no longer valid: create a new token",
            ));
        }
        if inner.store.is_join_secret_revoked(&secret.hash()) {
            return Err(ClusterError::refused(
                "a compromised node has known this secret: replace `cluster.secret_file` on all nodes, or use a join token",
            ));
        }
        if id == 0 || members.contains_key(&id) || inner.store.is_retired(id) {
            // After a restore, initial nodes that have not joined yet keep their ids.
            let highest = inner
                .settings
                .initial_nodes
                .keys()
                .filter_map(|id| id.parse().ok())
                .chain(members.keys().copied())
                .fold(0, u64::max);
            let free = (highest..u64::MAX).skip(1).find(|id| !inner.store.is_retired(*id));
            return free
                .map(JoinOutcome::NeedsId)
                .ok_or_else(|| ClusterError::refused("no node id is free"));
        }
        if secret.token_id.is_empty() {
            // The shared secret admits only the node that has taken the place of an initial node.
            let address = &member.peer_address;
            let refused = || {
                ClusterError::Refused(format!(
                    "the caller is not the initial node at `{address}`: use a join token"
                ))
            };
            inner.settings.initial_id(address).ok_or_else(refused)?;
            let answer = inner.call(address, secret, None).await.map_err(ClusterError::Refused)?;
            answer
                .responder
                .filter(|responder| *responder == member.message(id))
                .ok_or_else(refused)?;
            if let Some((&lost, _)) = members.iter().find(|(_, old)| old.peer_address == *address) {
                tracing::warn!(node = lost, address, "node has lost its data and is replaced");
                self.remove_node(lost, Actor::SYSTEM_NAME).await?;
            }
        } else {
            inner.call_back(id, &member).await?;
        }
        self.add_node(member.message(id)).await?;
        tracing::info!(node = id, address = member.peer_address, "node joined");
        Ok(JoinOutcome::Done)
    }
}

impl Inner {
    /// This node as it is now.
    pub(super) fn own_member(&self) -> Member {
        Member {
            peer_address: self.addresses.peer.clone(),
            api_address: self.addresses.api.clone(),
            incarnation: self.incarnation,
            keys: vec![self.peers.tls().key()],
        }
    }

    /// Makes this node and the others the voters of a new cluster. Can be repeated after a failure.
    pub(super) async fn form(&self, others: Vec<pb::Member>) -> Result<(), ClusterError> {
        let mut members = BTreeMap::from([(self.node_id, self.own_member())]);
        for other in others {
            let id = other.id;
            let other = Member::from(other);
            if members.values().any(|member| member.keys == other.keys) || members.insert(id, other).is_some() {
                return Err(ClusterError::Refused(format!(
                    "node {id} has the id or the key of another initial node"
                )));
            }
        }
        let cluster_id = self
            .cluster_id
            .get()
            .cloned()
            .unwrap_or_else(|| uuid::Uuid::new_v4().to_string());
        self.set_cluster_id(&cluster_id).await.map_err(ClusterError::Refused)?;
        Ok(self.raft.initialize(members).await?)
    }

    pub(super) async fn ask_to_join(&self, address: &str, secret: &JoinSecret) -> Result<JoinOutcome, String> {
        let response = self
            .call(address, secret, Some(self.own_member().message(self.node_id)))
            .await?;
        if response.free_id != 0 {
            return Ok(JoinOutcome::NeedsId(response.free_id));
        }
        self.set_cluster_id(&response.cluster_id).await?;
        let members: BTreeMap<u64, Member> = response
            .members
            .into_iter()
            .map(|member| (member.id, member.into()))
            .collect();
        let written =
            encode(&members).and_then(|bytes| write_private(&self.peers.tls().folder().join(INTRODUCED_FILE), &bytes));
        written.map_err(|error| format!("cannot store the keys of the members: {error}"))?;
        self.introduced.store(Arc::new(members));
        Ok(JoinOutcome::Done)
    }

    /// Fails unless a new node answers at its address. The leader could not send it the log otherwise.
    async fn call_back(&self, id: u64, member: &Member) -> Result<(), ClusterError> {
        let why = match self.peers.key_at(&member.peer_node(id), CALL_BACK_TIMEOUT).await {
            Ok(key) if member.keys.contains(&key) => return Ok(()),
            Ok(_) => "another node answers there".to_owned(),
            Err(why) => why,
        };
        Err(ClusterError::Refused(format!(
            "cannot reach the new node at `{}` ({why}): correct its `peer.advertise`, and start it again",
            member.peer_address
        )))
    }

    /// Calls the node at an address. Both sides prove that they know the secret.
    pub(super) async fn call(
        &self,
        address: &str,
        secret: &JoinSecret,
        member: Option<pb::Member>,
    ) -> Result<JoinResponse, String> {
        let own = self.peers.tls().key();
        let request = |key| JoinRequest {
            newest_version: NEWEST_VERSION,
            token_id: secret.token_id.clone(),
            proof: secret.proof(ProofSide::Client, [own, key]).into(),
            member,
        };
        match self.peers.join(address, request, JOIN_TIMEOUT).await {
            Ok((key, response)) if secret.accepts(&response.proof, ProofSide::Server, [own, key]) => Ok(response),
            Ok(_) => Err(format!("`{address}` does not know the secret")),
            Err(why) => Err(format!("`{address}`: {why}")),
        }
    }
}
