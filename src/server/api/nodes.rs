//! The `Nodes` service: nodes, membership and the settings of the cluster.

use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, TryStreamExt as _};
use portcullis_client::pb::v1 as pb;
use portcullis_client::pb::v1::nodes_server::Nodes;
use portcullis_cluster::{NodeReport, NodeStatus, TokenUse};
use tonic::Request;

use super::backend_status::authenticator_status;
use super::cluster_settings;
use super::convert::{MessageStream, RpcResult, optional_duration, required, revision_from, with_caller};
use super::guard::while_key_works;
use crate::admin::{
    AdminContext, AdminError, AdminServices, DiagnosisService, HistoryService, NodeList, NodeService, OperatorService,
    VersionService, WholeCluster, op,
};

pub(super) struct NodesApi {
    context: Arc<AdminContext>,
    diagnosis: Arc<DiagnosisService>,
    history: Arc<HistoryService>,
    nodes: Arc<NodeService>,
    operators: Arc<OperatorService>,
    versions: Arc<VersionService>,
}

impl NodesApi {
    pub(super) fn new(admin: &AdminServices) -> Self {
        Self {
            context: Arc::clone(&admin.context),
            diagnosis: Arc::clone(&admin.diagnosis),
            history: Arc::clone(&admin.history),
            nodes: Arc::clone(&admin.nodes),
            operators: Arc::clone(&admin.operators),
            versions: Arc::clone(&admin.versions),
        }
    }
}

#[tonic::async_trait]
impl Nodes for NodesApi {
    async fn init_cluster(&self, request: Request<pb::InitClusterRequest>) -> RpcResult<pb::InitClusterResponse> {
        Ok(self.nodes.init_cluster(&request.get_ref().init_key).await?.into())
    }

    async fn list_nodes(&self, request: Request<pb::ListNodesRequest>) -> RpcResult<pb::ListNodesResponse> {
        let (caller, _) = with_caller(request)?;
        let list = self
            .nodes
            .get_nodes(&self.context.call(op::ListNodes, caller, WholeCluster)?);
        Ok(members(list).into())
    }

    async fn get_cluster_status(&self, request: Request<pb::GetClusterStatusRequest>) -> RpcResult<pb::ClusterStatus> {
        let (caller, _) = with_caller(request)?;
        let status = self
            .diagnosis
            .get_cluster_status(&self.context.call(op::Diagnose, caller, WholeCluster)?)
            .await;
        let silent = status.members.nodes.iter().filter(|node| !node.answered);
        let authenticators = status
            .authenticators
            .into_iter()
            .map(|row| pb::NamedAuthenticatorStatus {
                chain: row.key.chain,
                id: row.key.id,
                status: Some(authenticator_status(row.status, row.users)),
            });
        let response = pb::ClusterStatus {
            silent_nodes: silent.map(|node| node.id).collect(),
            members: Some(members(status.members)),
            authenticators: authenticators.collect(),
            findings: status.findings,
            warnings: status.warnings,
        };
        Ok(response.into())
    }

    async fn get_node_status(&self, request: Request<pb::GetNodeStatusRequest>) -> RpcResult<pb::Node> {
        let (caller, request) = with_caller(request)?;
        let call = self.context.call(op::ListNodes, caller, WholeCluster)?;
        let member = self.nodes.get_node(&call, request.id)?;
        Ok(node(member.status, member.leader_log_index).into())
    }

    async fn diagnose(&self, request: Request<pb::DiagnoseRequest>) -> RpcResult<pb::DiagnoseResponse> {
        let (caller, _) = with_caller(request)?;
        let findings = self
            .diagnosis
            .get_findings(&self.context.call(op::Diagnose, caller, WholeCluster)?)
            .await;
        Ok(pb::DiagnoseResponse { findings }.into())
    }

    async fn create_join_token(&self, request: Request<pb::CreateJoinTokenRequest>) -> RpcResult<pb::JoinToken> {
        let (caller, request) = with_caller(request)?;
        let call = self.context.call(op::CreateJoinToken, caller, WholeCluster)?;
        let ttl = optional_duration(request.ttl, "ttl").map_err(AdminError::from)?;
        let usage = if request.learner {
            TokenUse::Learner
        } else {
            TokenUse::AnyNode
        };
        Ok(self.nodes.create_join_token(&call, usage, ttl).await?.into())
    }

    async fn add_node(&self, _request: Request<pb::AddNodeRequest>) -> RpcResult<pb::MembershipResponse> {
        let why = "a new node needs a join token: call `Nodes.CreateJoinToken`, and start the node with \
                   `portcullis serve --join ADDRESS --join-token-file FILE`";
        Err(AdminError::Precondition(why.into()).into())
    }

    async fn rotate_identity(
        &self,
        request: Request<pb::RotateIdentityRequest>,
    ) -> RpcResult<pb::RotateIdentityResponse> {
        let (caller, request) = with_caller(request)?;
        let call = self.context.call(op::RotateIdentity, caller, WholeCluster)?;
        let id = self.nodes.rotate_identity(&call, request.id).await?;
        Ok(pb::RotateIdentityResponse { id }.into())
    }

    async fn promote_node(&self, request: Request<pb::PromoteNodeRequest>) -> RpcResult<pb::MembershipResponse> {
        let (caller, request) = with_caller(request)?;
        let call = self.context.call(op::PromoteNode, caller, WholeCluster)?;
        Ok(self.nodes.promote_node(&call, request.id).await?.into())
    }

    async fn remove_node(&self, request: Request<pb::RemoveNodeRequest>) -> RpcResult<pb::MembershipResponse> {
        let (caller, request) = with_caller(request)?;
        let call = self.context.call(op::RemoveNode, caller, WholeCluster)?;
        if request.compromised {
            return Ok(self.nodes.remove_compromised_node(&call, request.id).await?.into());
        }
        Ok(self.nodes.remove_node(&call, request.id).await?.into())
    }

    async fn transfer_leadership(
        &self,
        request: Request<pb::TransferLeadershipRequest>,
    ) -> RpcResult<pb::TransferLeadershipResponse> {
        let (caller, request) = with_caller(request)?;
        let call = self.context.call(op::TransferLeadership, caller, WholeCluster)?;
        let leader = self.nodes.transfer_leadership(&call, request.to).await?;
        Ok(pb::TransferLeadershipResponse { leader }.into())
    }

    async fn take_snapshot(&self, request: Request<pb::TakeSnapshotRequest>) -> RpcResult<pb::TakeSnapshotResponse> {
        let (caller, _) = with_caller(request)?;
        let call = self.context.call(op::TakeSnapshot, caller, WholeCluster)?;
        Ok(self.nodes.take_snapshot(&call).await?.into())
    }

    type BackupStream = MessageStream<pb::BackupResponse>;

    async fn backup(&self, request: Request<pb::BackupRequest>) -> RpcResult<Self::BackupStream> {
        let (caller, _) = with_caller(request)?;
        let call = self.context.call(op::Backup, caller.clone(), WholeCluster)?;
        let messages = while_key_works(&self.operators, &caller, self.nodes.backup(&call).await?.err_into());
        Ok(messages.boxed().into())
    }

    async fn finalise(&self, request: Request<pb::FinaliseRequest>) -> RpcResult<pb::FinaliseResponse> {
        let (caller, _) = with_caller(request)?;
        let call = self.context.call(op::Finalise, caller, WholeCluster)?;
        Ok(self.nodes.finalise(&call).await?.into())
    }

    async fn rotate_root_key(
        &self,
        request: Request<pb::RotateRootKeyRequest>,
    ) -> RpcResult<pb::RotateRootKeyResponse> {
        let (caller, request) = with_caller(request)?;
        let call = self.context.call(op::RotateRootKey, caller, WholeCluster)?;
        Ok(self.nodes.rotate_root_key(&call, request.compromised).await?.into())
    }

    async fn export_root_key(&self, request: Request<pb::ExportRootKeyRequest>) -> RpcResult<pb::RootKey> {
        let (caller, _) = with_caller(request)?;
        let call = self.context.call(op::ExportRootKey, caller, WholeCluster)?;
        Ok(self.nodes.export_root_key(&call).await?.into())
    }

    async fn list_settings_versions(
        &self,
        request: Request<pb::ListSettingsVersionsRequest>,
    ) -> RpcResult<pb::ListVersionsResponse> {
        let (caller, request) = with_caller(request)?;
        let call = self.context.call(op::GetSettings, caller, WholeCluster)?;
        let versions = self
            .versions
            .list_settings_versions(&call, revision_from(request.compare_to))
            .await?;
        Ok(pb::ListVersionsResponse { versions }.into())
    }

    async fn restore_settings(&self, request: Request<pb::RestoreSettingsRequest>) -> RpcResult<pb::RestoreResponse> {
        let (caller, request) = with_caller(request)?;
        let call = self
            .context
            .call(op::UpdateSettings, caller, WholeCluster)?
            .request_id(request.request_id)
            .if_revision(revision_from(request.if_revision));
        Ok(self.versions.restore_settings(&call, request.revision).await?.into())
    }

    async fn get_settings(&self, request: Request<pb::GetSettingsRequest>) -> RpcResult<pb::ClusterSettings> {
        let (caller, _) = with_caller(request)?;
        let call = self.context.call(op::GetSettings, caller, WholeCluster)?;
        Ok(cluster_settings::with_author(&self.history, self.nodes.get_settings(&call).await?).into())
    }

    async fn update_settings(&self, request: Request<pb::UpdateSettingsRequest>) -> RpcResult<pb::ClusterSettings> {
        let (caller, request) = with_caller(request)?;
        let call = self
            .context
            .call(op::UpdateSettings, caller, WholeCluster)?
            .request_id(request.request_id)
            .if_revision(revision_from(request.if_revision));
        let (change, violations) = cluster_settings::change(
            &required(request.settings, "settings").map_err(AdminError::from)?,
            &request.update_mask,
        );
        Ok(cluster_settings::with_author(
            &self.history,
            self.nodes.update_settings(&call, change, violations).await?,
        )
        .into())
    }
}

fn node(status: NodeStatus, leader_log_index: u64) -> pb::Node {
    let node = pb::Node {
        verdict: Some(status.verdict()),
        id: status.id,
        peer_address: status.member.peer_address,
        api_address: status.member.api_address,
        voter: status.voter,
        answered: status.answered,
        age: status.age.map(Into::into),
        error: status.error,
        clock_offset: status.clock_offset_ms.map(signed_duration),
        ..Default::default()
    };
    match status.report {
        Some(report) => with_report(node, report, leader_log_index),
        None => node,
    }
}

fn members(list: NodeList) -> pb::ListNodesResponse {
    let nodes = list.nodes.into_iter();
    pb::ListNodesResponse {
        cluster_id: list.cluster_id,
        leader: list.leader,
        nodes: nodes.map(|status| node(status, list.leader_log_index)).collect(),
        responding_node: list.node,
        cut_off: list.is_cut_off,
        spare_voters: u32::try_from(list.voters.spare).ok(),
    }
}

fn with_report(node: pb::Node, report: NodeReport, leader_log_index: u64) -> pb::Node {
    pb::Node {
        error: if node.answered { report.not_ready } else { node.error },
        role: report.role,
        joining: report.joining,
        snapshot_transfer: report.snapshot_transfer,
        // An old report does not prove that the node is still ready.
        ready: report.ready && node.answered,
        has_quorum: if node.answered { report.has_quorum } else { None },
        term: report.term,
        leader: report.leader,
        last_log_index: report.last_log_index,
        applied_index: report.applied_index,
        snapshot_index: report.snapshot_index,
        purged_index: report.purged_index,
        lag: leader_log_index.saturating_sub(report.applied_index),
        staleness: report.staleness_ms.map(|millis| Duration::from_millis(millis).into()),
        version: report.version,
        uptime: Some(Duration::from_millis(report.uptime_ms).into()),
        state_hash: format!("{:016x}", report.state_hash),
        users: report.users,
        disk_bytes: report.disk_bytes,
        hash_queue: report.hashing.as_ref().map_or(0, |hashing| hashing.waiting),
        hashing: report.hashing,
        disk_free_bytes: report.disk_free_bytes,
        max_files: report.max_files,
        http_address: report.http_address,
        disk_low: report.disk_low,
        snapshot_error: report.snapshot_error,
        ..node
    }
}

/// Seconds and nanoseconds of a negative duration are both negative.
fn signed_duration(millis: i64) -> pbjson_types::Duration {
    pbjson_types::Duration {
        seconds: millis / 1000,
        nanos: i32::try_from(millis % 1000 * 1_000_000).unwrap_or(0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(answered: bool) -> NodeStatus {
        let report = NodeReport {
            id: 2,
            ready: true,
            role: pb::NodeRole::Follower.into(),
            applied_index: 40,
            ..NodeReport::default()
        };
        NodeStatus {
            id: 2,
            member: Default::default(),
            voter: true,
            answered,
            report: Some(report),
            authenticators: Vec::new(),
            age: Some(Duration::from_secs(3)),
            error: String::new(),
            clock_offset_ms: Some(-1500),
        }
    }

    #[test]
    fn a_node_shows_how_far_it_is_behind_the_leader() {
        let node = node(status(true), 50);
        assert_eq!((node.lag, node.role(), node.ready), (10, pb::NodeRole::Follower, true));
        let offset = node.clock_offset.unwrap();
        assert_eq!((offset.seconds, offset.nanos), (-1, -500_000_000));
    }

    #[test]
    fn a_node_that_does_not_answer_is_not_ready() {
        let node = node(status(false), 50);
        assert_eq!((node.answered, node.ready, node.applied_index), (false, false, 40));
    }
}
