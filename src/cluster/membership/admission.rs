//! How a member admits a new node. `join.rs` is the other side.

use std::collections::BTreeMap;
use std::time::Duration;

use portcullis_client::pb::peer::v1::{JoinRequest, JoinResponse};
use portcullis_model::auth::{Clock as _, Feature};
use portcullis_store::{Actor, WriteOptions, check_version, command};
use tonic::Status;

use super::changes::check_room;
use super::join::{JoinOutcome, NO_ID};
use super::join_secrets::{ConnectionKeys, JoinSecret, ProofSide, TokenAuthor, TokenUse};
use crate::error::{ClusterError, LOST_MAJORITY_ADVICE};
use crate::handle::{Cluster, Inner};
use crate::net::NodeKey;
use crate::raft::Member;

const CALL_BACK_TIMEOUT: Duration = Duration::from_secs(2);

impl Cluster {
    /// Creates a token with which one node can join through this one.
    pub fn create_join_token(
        &self,
        author: TokenAuthor,
        usage: TokenUse,
        ttl: Duration,
    ) -> Result<String, ClusterError> {
        self.serving()?;
        if usage == TokenUse::Learner && !self.inner.store.has(Feature::Admissions) {
            return Err(ClusterError::refused(
                "a token for a learner needs a finalised cluster: upgrade all nodes, then run `portcullis cluster finalise`",
            ));
        }
        let now = self.inner.clock.instant();
        self.inner
            .secrets
            .issue(author, usage, ttl, now)
            .map_err(ClusterError::Refused)
    }

    /// Answers a node that is not a member. `key` is the key with which that node has connected.
    pub(crate) async fn answer_join(&self, key: NodeKey, request: JoinRequest) -> Result<JoinResponse, Status> {
        let inner = &self.inner;
        let id = request.member.as_ref().map_or(NO_ID, |member| member.id);
        let keys = ConnectionKeys {
            client: key,
            server: inner.peers.tls().key(),
        };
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
        let Some(member) = request.member else {
            // The caller only asks who this node is.
            return Ok(response);
        };

        check_version(inner.store.cluster_version(), request.newest_version).map_err(Status::failed_precondition)?;
        let member = Member {
            keys: vec![key],
            ..member.into()
        };
        let may_vote = !request.stays_learner && secret.usage == TokenUse::AnyNode;
        let outcome = self
            .admit(id, member, &secret, may_vote)
            .await
            .map_err(|error| Status::failed_precondition(error.to_string()))?;
        match outcome {
            JoinOutcome::NeedsId(free) => response.free_id = free,
            JoinOutcome::Done => {
                inner.secrets.record_join(&secret.token_id, id, now);
                response.cluster_id = self.cluster_id().unwrap_or_default();
                let members = self.membership().members;
                response.members = members.iter().map(|(id, member)| member.message(*id)).collect();
            }
        }
        Ok(response)
    }

    async fn admit(
        &self,
        id: u64,
        member: Member,
        secret: &JoinSecret,
        may_vote: bool,
    ) -> Result<JoinOutcome, ClusterError> {
        let inner = &self.inner;
        let members = self.membership().members;
        if members.is_empty() {
            return Err(ClusterError::refused("it belongs to no cluster yet"));
        }
        if members.get(&id) == Some(&member) && !inner.store.is_retired(id) {
            return Ok(JoinOutcome::Done);
        }

        // The secret or its author may have been revoked through another node.
        match inner.catch_up_with_leader().await {
            Err(error) if !self.has_quorum() => {
                return Err(ClusterError::Refused(format!(
                    "{}. {LOST_MAJORITY_ADVICE}",
                    error.why()
                )));
            }
            caught_up => caught_up?,
        }
        let members = self.membership().members;
        inner.check_not_revoked(secret)?;
        if id == NO_ID || members.contains_key(&id) || inner.store.is_retired(id) {
            return Ok(JoinOutcome::NeedsId(inner.free_id(&members)?));
        }

        if secret.is_shared() {
            // The list of initial nodes is in the configuration of this node.
            if !self.is_voter() {
                return Err(ClusterError::refused("a learner admits no node with the shared secret"));
            }
            inner.check_initial_node(id, &member, secret).await?;
            let address = &member.peer_address;
            if let Some((&lost, _)) = members.iter().find(|(_, old)| old.peer_address == *address) {
                tracing::warn!(node = lost, address, "node has lost its data and is replaced");
                self.remove_node(lost, Actor::SYSTEM_NAME).await?;
            }
        } else {
            inner.call_back(id, &member).await?;
        }

        check_room(self.membership().members.len(), id)?;
        let author = secret.author.as_ref().map_or(Actor::SYSTEM_NAME, TokenAuthor::name);
        let admission = command::AdmitNode {
            id,
            incarnation: member.incarnation,
            may_vote,
        };
        self.record_admission(&WriteOptions::by(author), admission).await?;
        self.add_node(member.message(id)).await?;
        tracing::info!(node = id, address = member.peer_address, "node joined");
        Ok(JoinOutcome::Done)
    }
}

impl Inner {
    fn check_not_revoked(&self, secret: &JoinSecret) -> Result<(), ClusterError> {
        if let Some(author) = &secret.author
            && !author.is_admin(&self.store, self.clock.now())
        {
            return Err(ClusterError::refused(
                "the API key or the account that has created this join token is no longer valid: create a new token",
            ));
        }
        if self.store.is_join_secret_revoked(&secret.hash()) {
            return Err(ClusterError::refused(
                "a compromised node has known this secret: replace `cluster.secret_file` on all nodes, or use a join token",
            ));
        }
        Ok(())
    }

    fn free_id(&self, members: &BTreeMap<u64, Member>) -> Result<u64, ClusterError> {
        // After a restore, initial nodes that have not joined yet keep their ids.
        let taken = self.settings.initial_ids().chain(members.keys().copied());
        let first = taken.max().unwrap_or(0).saturating_add(1);
        let free = (first..u64::MAX).find(|id| !self.store.is_retired(*id));
        free.ok_or_else(|| ClusterError::refused("no node id is free"))
    }

    /// Fails unless the new node answers at the address of an initial node. The shared secret admits no other node.
    async fn check_initial_node(&self, id: u64, member: &Member, secret: &JoinSecret) -> Result<(), ClusterError> {
        let address = &member.peer_address;
        if self.settings.initial_id(address).is_some() {
            let answer = self.probe(address, secret).await.map_err(ClusterError::Refused)?;
            if answer.responder == Some(member.message(id)) {
                return Ok(());
            }
        }
        Err(ClusterError::Refused(format!(
            "the caller is not the initial node at `{address}` for node {}: give all initial nodes the same \
             `cluster.initial_nodes`, or use a join token",
            self.node_id
        )))
    }

    /// Fails unless a new node answers at its address. The leader could not send it the log otherwise.
    async fn call_back(&self, id: u64, member: &Member) -> Result<(), ClusterError> {
        let why = match self.peers.key_at(&member.peer_node(id), CALL_BACK_TIMEOUT).await {
            Ok(key) if member.keys.contains(&key) => return Ok(()),
            Ok(_) => "another node answers there".to_owned(),
            Err(why) => why,
        };
        Err(ClusterError::Refused(format!(
            "cannot reach the new node at `{}` ({why}): correct its `peer.advertise`, and start it again; \
             every member must be able to call every other, so behind NAT it needs a forwarded port",
            member.peer_address
        )))
    }
}
