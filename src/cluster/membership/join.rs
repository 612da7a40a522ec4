//! How a new node becomes a member: it forms a cluster with the other initial nodes, or it asks a member to admit it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use portcullis_client::pb::peer::v1 as pb;
use portcullis_client::pb::peer::v1::{JoinRequest, JoinResponse};
use portcullis_model::auth::BoxFuture;
use portcullis_store::NEWEST_VERSION;
use portcullis_store::disk::write_private;

use super::join_secrets::{ConnectionKeys, JoinSecret, ProofSide};
use crate::background::ticks_every;
use crate::error::ClusterError;
use crate::handle::{Cluster, Inner};
use crate::raft::{Member, encode};
use crate::status::obstacles::Step;

/// The members that a new node has heard of when it joined. The node accepts their keys until it has caught up with the log.
pub(crate) const INTRODUCED_FILE: &str = "members";
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
const JOIN_TIMEOUT: Duration = Duration::from_secs(5);
/// Messages between nodes have this in place of a missing node id.
pub(crate) const NO_ID: u64 = 0;

/// How the join of this node has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JoinOutcome {
    /// The node is a member, or its configuration names no cluster.
    Done,
    /// The id of the node is taken. The node must start again with an empty journal and this id.
    NeedsId(u64),
}

impl Cluster {
    /// Whether this node joins or forms a cluster without `cluster init`.
    pub fn joins_by_itself(&self) -> bool {
        self.inner.secrets.shared.is_some() || !self.inner.settings.join.is_empty()
    }

    /// Whether this is the initial node with the lowest id.
    pub fn is_founder(&self) -> bool {
        let inner = &self.inner;
        let Some(own_id) = inner.settings.initial_id(&inner.addresses.peer) else {
            return false;
        };
        inner.secrets.shared.is_some() && inner.settings.initial_ids().min() == Some(own_id)
    }

    /// Tries to become a member until that succeeds.
    pub fn join(&self) -> BoxFuture<'_, JoinOutcome> {
        Box::pin(async move {
            let inner = &self.inner;
            let mut ticks = ticks_every(RETRY_INTERVAL);
            let mut outcome = JoinOutcome::Done;
            while self.joins_by_itself() && !inner.raft.journal().has_log() && inner.introduced.load().is_empty() {
                ticks.tick().await;
                match self.try_to_join().await {
                    Ok(end) => {
                        outcome = end;
                        break;
                    }
                    Err(why) if inner.obstacles.set(Step::Form, &why) => {
                        tracing::info!(why, "node waits for its cluster")
                    }
                    Err(_) => {}
                }
            }
            inner.obstacles.clear(Step::Form);
            inner.obstacles.clear(Step::Join);
            outcome
        })
    }

    async fn try_to_join(&self) -> Result<JoinOutcome, String> {
        let inner = &self.inner;
        if let Some(token) = &inner.secrets.own_token {
            return inner.ask_member(&inner.settings.join, token).await;
        }
        let own = &inner.addresses.peer;
        inner.settings.check_listed(own)?;
        let secret = inner
            .secrets
            .shared
            .as_ref()
            .ok_or("`cluster.secret_file` is not set")?;

        let others: Vec<_> = inner
            .settings
            .initial_nodes
            .values()
            .filter(|address| *address != own)
            .collect();
        if self.is_founder() {
            // All must answer, so that a founder that has lost its disk cannot form a second cluster.
            let answers = try_join_all(others.iter().map(|address| inner.probe(address, secret))).await;
            if let Ok(answers) = answers
                && answers.iter().all(|answer| answer.cluster_id.is_empty())
            {
                let members = answers.into_iter().filter_map(|answer| answer.responder).collect();
                inner.form(members).await.map_err(ClusterError::why)?;
                return Ok(JoinOutcome::Done);
            }
        }

        let mut errors = Vec::new();
        for address in others {
            match inner.ask_initial_node(address, secret).await {
                Err(why) => errors.push(why),
                joined => return joined,
            }
        }
        Err(format!(
            "all of `cluster.initial_nodes` must run and reach each other, and the one with the lowest id then forms the cluster ({})",
            errors.join("; ")
        ))
    }
}

impl Inner {
    /// The entry that this node should have in the membership.
    pub(crate) fn own_member(&self) -> Member {
        Member {
            peer_address: self.addresses.peer.clone(),
            api_address: self.addresses.api.clone(),
            incarnation: self.incarnation,
            keys: vec![self.peers.tls().key()],
        }
    }

    /// Makes this node and the others the voters of a new cluster. Can be repeated after a failure.
    pub(crate) async fn form(&self, others: Vec<pb::Member>) -> Result<(), ClusterError> {
        let mut members = BTreeMap::from([(self.node_id, self.own_member())]);
        for other in others {
            let id = other.id;
            let other = Member::from(other);
            if members.contains_key(&id) || members.values().any(|member| member.keys == other.keys) {
                return Err(ClusterError::Refused(format!(
                    "node {id} has the id or the key of another initial node: check `node.id` and `peer.advertise` at `{}`",
                    other.peer_address
                )));
            }
            members.insert(id, other);
        }
        let cluster_id = self
            .cluster_id
            .get()
            .cloned()
            .unwrap_or_else(|| uuid::Uuid::new_v4().to_string());
        self.set_cluster_id(&cluster_id).await.map_err(ClusterError::Refused)?;
        Ok(self.raft.initialize(members).await?)
    }

    async fn ask_initial_node(&self, address: &str, secret: &JoinSecret) -> Result<JoinOutcome, String> {
        if self.probe(address, secret).await?.cluster_id.is_empty() {
            return Err(format!("`{address}`: it belongs to no cluster yet"));
        }
        self.ask_member(address, secret).await
    }

    /// The cluster exists, so this node reports the reason of a failure, and not the advice to form one.
    async fn ask_member(&self, address: &str, secret: &JoinSecret) -> Result<JoinOutcome, String> {
        let outcome = self.ask_to_join(address, secret).await;
        if let Err(error) = &outcome {
            self.obstacles.set(Step::Join, error);
        }
        outcome
    }

    pub(crate) async fn ask_to_join(&self, address: &str, secret: &JoinSecret) -> Result<JoinOutcome, String> {
        let response = self
            .call(address, secret, Some(self.own_member().message(self.node_id)))
            .await?;
        if response.free_id != NO_ID {
            return Ok(JoinOutcome::NeedsId(response.free_id));
        }
        self.set_cluster_id(&response.cluster_id).await?;
        let members: BTreeMap<u64, Member> = response
            .members
            .into_iter()
            .map(|member| (member.id, member.into()))
            .collect();
        let file = self.peers.tls().folder().join(INTRODUCED_FILE);
        let written = encode(&members).and_then(|bytes| write_private(&file, &bytes));
        written.map_err(|error| format!("cannot store the keys of the members: {error}"))?;
        self.introduced.store(Arc::new(members));
        Ok(JoinOutcome::Done)
    }

    /// Asks the node at an address who it is and to which cluster it belongs.
    pub(crate) async fn probe(&self, address: &str, secret: &JoinSecret) -> Result<JoinResponse, String> {
        self.call(address, secret, None).await
    }

    /// Calls the node at an address. Both sides prove that they know the secret.
    async fn call(
        &self,
        address: &str,
        secret: &JoinSecret,
        member: Option<pb::Member>,
    ) -> Result<JoinResponse, String> {
        let client = self.peers.tls().key();
        let keys = |server| ConnectionKeys { client, server };
        let request = |key| JoinRequest {
            newest_version: NEWEST_VERSION,
            token_id: secret.token_id.clone(),
            proof: secret.proof(ProofSide::Client, keys(key)).into(),
            member,
            stays_learner: self.settings.learner,
        };
        match self.peers.join(address, request, JOIN_TIMEOUT).await {
            Ok((key, response)) if secret.accepts(&response.proof, ProofSide::Server, keys(key)) => Ok(response),
            Ok(_) => Err(format!("`{address}` does not know the secret")),
            Err(why) => Err(format!("`{address}`: {why}")),
        }
    }
}
