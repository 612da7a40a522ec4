//! Calls that ask who another node is.

use std::time::Duration;

use tonic::Code;

use super::channel::{PeerClient, Traffic};
use super::pb::peer::v1 as pb;
use super::pb::peer::v1::compare_clusters_response::Relation;
use super::peer::{PeerError, PeerNode, Peers, receive};
use crate::net::NodeKey;

/// The process of a node that runs release 0.5.0 or an earlier one.
const UNNAMED_PROCESS: u64 = 0;

impl Peers {
    /// The process that has the key of a node and answers at its address. `None` if there is none.
    pub async fn process_of(&self, to: &PeerNode, timeout: Duration) -> Option<u64> {
        let request = pb::GetProcessRequest {
            caller: self.caller(to),
        };
        let mut client = self.new_client(to);
        match tokio::time::timeout(timeout, client.get_process(request)).await.ok()? {
            Ok(response) => Some(response.into_inner().process),
            Err(status) if status.code() == Code::Unimplemented => Some(UNNAMED_PROCESS),
            Err(_) => None,
        }
    }

    /// Returns the address at which a member finds another process of this node. A known copy sends its `clone_address`.
    pub(crate) async fn find_original(
        &self,
        to: &PeerNode,
        clone_address: Option<String>,
        timeout: Duration,
    ) -> Result<Option<String>, PeerError> {
        let request = pb::FindOriginalRequest {
            caller: self.caller(to),
            clone_address,
        };
        let mut client = self.new_client(to);
        Ok(receive(to, timeout, client.find_original(request))
            .await?
            .original_address)
    }

    /// Asks the node that has this key at an address. Returns `None` if it does not answer. The caller must limit the wait.
    pub(crate) async fn compare_clusters(
        &self,
        address: &str,
        key: NodeKey,
        cluster_id: &str,
    ) -> Option<pb::CompareClustersResponse> {
        let request = pb::CompareClustersRequest {
            cluster_id: cluster_id.to_owned(),
        };
        let mut client = self.channels.connect(address.to_owned(), vec![key], Traffic::Identity);
        // An earlier release refuses every key that its cluster does not have, and only then finds the call unknown.
        let relation = match client.compare_clusters(request).await {
            Ok(response) => return Some(response.into_inner()),
            Err(status) if status.code() == Code::Unimplemented => Relation::Same,
            Err(status) if status.code() == Code::PermissionDenied => Relation::Other,
            Err(_) => return None,
        };
        Some(pb::CompareClustersResponse {
            relation: relation.into(),
            ..Default::default()
        })
    }

    /// From now on, only the calls of this file reach another node.
    pub(crate) fn silence(&self) {
        self.channels.silence();
    }

    fn new_client(&self, to: &PeerNode) -> PeerClient {
        let to = self.current(to);
        let address = self.channels.route(to.id).map_or(to.address, str::to_owned);
        self.channels.connect(address, to.keys, Traffic::Identity)
    }
}
