//! Reaches the node that runs an import or a change of many users.

use std::time::Duration;

use portcullis_cluster::TypedRequest;

use super::service::BulkService;
use crate::admin::error::AdminError;

const NODE_TIMEOUT: Duration = Duration::from_secs(5);

impl BulkService {
    pub(in crate::admin) async fn ask_node_of_job<R: TypedRequest>(
        &self,
        node: u64,
        request: R,
    ) -> Result<R::Response, AdminError> {
        let mut results = self.context.ask_nodes(Some(node), request, NODE_TIMEOUT).await;
        let result = results.pop().map(|result| result.result);
        let result = result.ok_or_else(|| AdminError::not_found("node", &node.to_string()))?;
        result.map_err(|why| {
            AdminError::Precondition(format!(
                "the request to node {node}, which runs this, has failed: {why}"
            ))
        })
    }
}
