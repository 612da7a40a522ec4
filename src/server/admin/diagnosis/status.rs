//! The nodes, the authenticators and the findings about the nodes, in one response.

use portcullis_client::pb::v1::Finding;
use portcullis_model::auth::AuthenticatorKey;

use super::service::DiagnosisService;
use crate::admin::access::{Call, op};
use crate::admin::chains::status::AuthenticatorStatus;
use crate::admin::nodes::members::NodeList;

/// All parts come from the same reports.
pub struct ClusterStatus {
    pub members: NodeList,
    pub authenticators: Vec<StatusRow>,
    pub findings: Vec<Finding>,
    pub warnings: Vec<String>,
}

pub struct StatusRow {
    pub key: AuthenticatorKey,
    pub status: AuthenticatorStatus,
    /// The number of its built-in users.
    pub users: u64,
}

impl DiagnosisService {
    /// Asks all nodes, and takes less than a second. Needs no quorum.
    pub async fn get_cluster_status(&self, _: &Call<op::Diagnose>) -> ClusterStatus {
        let nodes = self.context.cluster.ask_for_status().await;
        // A voter has just asked the others, which is newer than its last proof of a quorum.
        let is_voter = self
            .context
            .cluster
            .membership()
            .voters
            .contains(&self.context.cluster.node_id());
        let members = self
            .nodes
            .node_list(nodes, !is_voter && self.context.cluster.has_quorum());
        let rows = self
            .chains
            .chain_status_on(&members.nodes, "")
            .into_iter()
            .map(|(view, status)| StatusRow {
                users: self.directory.count_users(&view.record.key),
                key: view.record.key,
                status,
            });
        ClusterStatus {
            authenticators: rows.collect(),
            findings: self.diagnose_nodes(&members),
            warnings: self.nodes.settings().warnings,
            members,
        }
    }
}
