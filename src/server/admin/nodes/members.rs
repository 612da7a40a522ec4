//! The members of the cluster: list nodes, add and remove them, and move leadership.

use std::time::Duration;

use portcullis_client::pb::v1::{FinaliseResponse, JoinToken, MembershipResponse, TakeSnapshotResponse};
use portcullis_cluster::{NodeStatus, TokenAuthor, TokenUse, VoterCount, request};
use portcullis_store::{NEWEST_VERSION, command};

use super::service::NodeService;
use crate::admin::access::{Call, op};
use crate::admin::context::handle::ReadFor;
use crate::admin::error::AdminError;

const DEFAULT_TOKEN_TTL: Duration = Duration::from_secs(600);
const MAX_TOKEN_TTL: Duration = Duration::from_secs(24 * 3600);
const ROTATION_TIMEOUT: Duration = Duration::from_secs(30);
const WITNESS_DELAY: Duration = Duration::from_secs(7);

/// All members with their latest reports.
#[derive(Clone, Debug, PartialEq)]
pub struct NodeList {
    /// The ID is empty before `init`.
    pub cluster_id: String,
    /// This node.
    pub node: u64,
    /// This node reaches no majority, or not the leader of that majority. The silent nodes may be healthy.
    pub is_cut_off: bool,
    /// The ID of the leader, or 0 if this node knows none.
    pub leader: u64,
    /// The last known entry of the leader's log. The lag of a node is measured against it.
    pub leader_log_index: u64,
    pub voters: VoterCount,
    pub nodes: Vec<NodeStatus>,
}

impl NodeList {
    /// A node that reaches this silent one, which therefore runs.
    pub(crate) fn witness_of(&self, silent: &NodeStatus) -> Option<u64> {
        // The others still name a stopped node for a few seconds.
        if silent.age.is_some_and(|age| age < WITNESS_DELAY) {
            return None;
        }
        let mut others = self.nodes.iter().filter_map(NodeStatus::recent_report);
        let witness = others.find(|report| report.reached_nodes.contains(&silent.id))?;
        Some(witness.id)
    }
}

/// One member with its latest report.
#[derive(Debug)]
pub struct MemberStatus {
    pub status: NodeStatus,
    /// See [`NodeList::leader_log_index`].
    pub leader_log_index: u64,
}

impl NodeService {
    /// One member, and the end of the leader's log. 0 means this node.
    pub(crate) fn node_status(&self, id: u64) -> Result<MemberStatus, AdminError> {
        let id = if id == 0 { self.context.cluster.node_id() } else { id };
        let list = self.list_nodes();
        let status = list.nodes.into_iter().find(|node| node.id == id);
        let status = status.ok_or_else(|| AdminError::not_found("node", &id.to_string()))?;
        Ok(MemberStatus {
            status,
            leader_log_index: list.leader_log_index,
        })
    }

    /// Creates a token with which one node can join through this one. `None`: valid for ten minutes. The token works until the
    /// account loses its role or changes its password; a quorum confirms that when a node uses it.
    ///
    /// A caller with an API key needs a quorum.
    pub async fn create_join_token(
        &self,
        call: &Call<op::CreateJoinToken>,
        usage: TokenUse,
        ttl: Option<Duration>,
    ) -> Result<JoinToken, AdminError> {
        let by = call.options.by.name();
        let author = if let Some(secret_hash) = call.key_hash {
            self.context.ensure_linearizable(ReadFor::Change).await?;
            TokenAuthor::Key {
                id: by.to_owned(),
                secret_hash,
            }
        } else {
            let account = self.context.store.account(by);
            let account = account.ok_or_else(|| AdminError::not_found("account", by))?;
            TokenAuthor::Account {
                name: account.name.clone(),
                password_revision: account.password_revision,
            }
        };
        self.issue_join_token(by, author, usage, ttl)
    }

    fn issue_join_token(
        &self,
        by: &str,
        author: TokenAuthor,
        usage: TokenUse,
        ttl: Option<Duration>,
    ) -> Result<JoinToken, AdminError> {
        let ttl = ttl.unwrap_or(DEFAULT_TOKEN_TTL);
        if ttl.is_zero() || ttl > MAX_TOKEN_TTL {
            return Err(AdminError::invalid(
                "ttl",
                "must be more than zero and at most 24 hours",
            ));
        }
        let token = self.context.cluster.create_join_token(author, usage, ttl)?;
        let peer_address = self.context.cluster.peer_address().to_owned();
        tracing::info!(by, ?ttl, "join token created");
        Ok(JoinToken {
            token,
            peer_address,
            ttl: Some(ttl.into()),
        })
    }

    /// Replaces the key of a node; 0 means this node. Returns its id.
    pub async fn rotate_identity(&self, _: &Call<op::RotateIdentity>, id: u64) -> Result<u64, AdminError> {
        let id = self.node_status(id)?.status.id;
        let responses = self
            .context
            .cluster
            .send_to(Some(id), request::RotateIdentity {}, ROTATION_TIMEOUT)
            .await;
        match responses.into_iter().find_map(|(_, response)| response.err()) {
            Some(why) => Err(AdminError::Precondition(format!(
                "node {id} has not replaced its key yet: {why}"
            ))),
            None => Ok(id),
        }
    }

    /// Makes a learner a voter.
    pub async fn promote_node(&self, call: &Call<op::PromoteNode>, id: u64) -> Result<MembershipResponse, AdminError> {
        check_node_id(id)?;
        self.context.cluster.promote_node(&call.options, id).await?;
        Ok(self.membership())
    }

    /// Removes a node. Its id is never accepted again.
    pub async fn remove_node(&self, call: &Call<op::RemoveNode>, id: u64) -> Result<MembershipResponse, AdminError> {
        check_node_id(id)?;
        self.context.cluster.remove_node(id, call.options.by.name()).await?;
        Ok(self.membership())
    }

    /// Moves leadership away from this node. Refused if another node leads by now.
    pub async fn hand_over(&self, call: &Call<op::TransferLeadership>, from: u64) -> Result<u64, AdminError> {
        match self.context.cluster.report().leader {
            leader if leader == from => self.transfer_leadership(call, 0).await,
            0 => Err(AdminError::Precondition(format!(
                "node {from} does not lead: the cluster is electing a leader"
            ))),
            leader => Err(AdminError::Precondition(format!(
                "node {from} does not lead any more: node {leader} does"
            ))),
        }
    }

    /// Moves leadership to a node; 0 means the most up-to-date voter. Returns the new leader.
    pub async fn transfer_leadership(&self, _: &Call<op::TransferLeadership>, to: u64) -> Result<u64, AdminError> {
        Ok(self
            .context
            .cluster
            .transfer_leadership((to != 0).then_some(to))
            .await?)
    }

    /// Takes a snapshot on this node.
    pub async fn take_snapshot(&self, _: &Call<op::TakeSnapshot>) -> Result<TakeSnapshotResponse, AdminError> {
        let taken = self.context.cluster.take_snapshot().await?;
        Ok(TakeSnapshotResponse {
            index: taken.index,
            bytes: taken.bytes,
        })
    }

    /// Raises the cluster version to the newest one that a member knows. The leader refuses unless all know it, apart from silent
    /// learners.
    pub async fn finalise(&self, call: &Call<op::Finalise>) -> Result<FinaliseResponse, AdminError> {
        let reports = self.context.cluster.nodes().into_iter().filter_map(|node| node.report);
        let newest = reports
            .map(|report| report.newest_version)
            .fold(NEWEST_VERSION, u32::max);
        self.context
            .write(&call.options, command::SetClusterVersion(newest))
            .await?;
        let absent = self.context.cluster.nodes().into_iter().filter(|node| !node.answered);
        Ok(FinaliseResponse {
            cluster_version: newest,
            absent_nodes: absent.map(|node| node.id).collect(),
        })
    }

    fn membership(&self) -> MembershipResponse {
        let known = self.context.cluster.membership();
        let learners = known.members.keys().filter(|id| !known.voters.contains(id));
        MembershipResponse {
            learners: learners.copied().collect(),
            voters: known.voters.iter().copied().collect(),
            revision: self.context.revision(),
            ..MembershipResponse::default()
        }
    }
}

/// The end of the leader's log; while the leader is silent, of the longest known log.
pub(super) fn log_end(nodes: &[NodeStatus], leader: u64) -> u64 {
    let end = |node: &NodeStatus| node.report.as_ref().map_or(0, |report| report.last_log_index);
    match nodes.iter().find(|node| node.id == leader && node.answered) {
        Some(node) => end(node),
        None => nodes.iter().map(end).max().unwrap_or(0),
    }
}

/// Refuses the ID 0, and names the node in the audit event.
pub(super) fn check_node_id(id: u64) -> Result<(), AdminError> {
    crate::audit::annotate(|event| event.name = id.to_string());
    if id == 0 {
        return Err(AdminError::invalid("id", "must be at least 1"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use portcullis_cluster::NodeReport;

    use super::{NodeStatus, log_end};

    #[test]
    fn lag_is_measured_against_the_leader_unless_it_is_silent() {
        let node = |id, answered, last_log_index| NodeStatus {
            id,
            member: Default::default(),
            voter: true,
            answered,
            report: Some(NodeReport {
                last_log_index,
                ..NodeReport::default()
            }),
            authenticators: Vec::new(),
            age: None,
            error: String::new(),
            clock_offset_ms: None,
        };
        let nodes = [node(1, true, 50), node(2, true, 70)];
        assert_eq!(log_end(&nodes, 1), 50);
        assert_eq!(log_end(&nodes, 0), 70);
        assert_eq!(log_end(&[node(1, false, 50), node(2, true, 70)], 1), 70);
    }
}
