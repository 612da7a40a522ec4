//! Sends a request to one node or to all, and has each execute it for itself.

use std::time::Duration;

use futures_util::future::join_all;
use portcullis_client::pb::peer::v1::{
    AuditStatus, BulkReport, ImportReport, MemoryUse, RefusedKey, UndecidedRequests, node_response,
};
use portcullis_client::pb::v1::Hashing;
use portcullis_model::auth::{AuthenticatorReport, BoxFuture, LoginActivity};

use crate::handle::Cluster;
use crate::raft::Member;
use crate::request::{NodeRequest, NodeResponse, TypedRequest};

/// What the cluster needs from the other parts of this node: their status, and the execution of requests.
pub trait NodeServices: Send + Sync {
    fn authenticators(&self) -> Vec<AuthenticatorReport>;
    fn hashing(&self) -> Hashing;

    fn activity(&self) -> LoginActivity;

    fn audit(&self) -> AuditStatus;

    fn undecided(&self) -> Vec<UndecidedRequests> {
        Vec::new()
    }

    fn refused_keys(&self) -> Vec<RefusedKey> {
        Vec::new()
    }

    /// The slow password hashes that the node can compute; 0 if that is not known.
    fn hashes_per_minute(&self) -> u64 {
        0
    }

    fn memory(&self) -> Option<MemoryUse> {
        None
    }

    /// Whether a broker or proxy has called since the start.
    fn has_brokers(&self) -> bool {
        false
    }

    fn has_full_login_table(&self) -> bool {
        false
    }

    /// When the certificate of each port for clients expires, in seconds since 1970.
    fn certificates(&self) -> Vec<(String, u64)> {
        Vec::new()
    }

    fn missing_secrets(&self) -> Vec<String> {
        Vec::new()
    }

    /// Keys of the configuration that weaken the protection.
    fn weak_settings(&self) -> Vec<String> {
        Vec::new()
    }

    /// Scheme and listen address of the port for brokers; empty if it is off.
    fn adapters_url(&self) -> String {
        String::new()
    }

    /// Why a site decides no login with its copy.
    fn site_copy_error(&self) -> Option<String> {
        None
    }

    /// Whether the node has copied the caches of the others. It is not ready before.
    fn has_caches(&self) -> bool;
    /// Imports that were started in the dashboard of this node.
    fn imports(&self) -> Vec<ImportReport>;
    /// Changes of many users that were started in the dashboard of this node.
    fn bulk_changes(&self) -> Vec<BulkReport>;
    /// Executes a request that an operator sent to this node or to another one.
    fn execute(&self, request: NodeRequest) -> BoxFuture<'_, Result<NodeResponse, String>>;
}

/// Why a node has not executed a request.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RequestError {
    #[error("{0}")]
    Silent(String),
    #[error("{0}")]
    Failed(String),
}

/// The id of each node, with its response or with the reason why it has failed.
type NodeResponses<T> = Vec<(u64, Result<T, String>)>;

impl Cluster {
    /// Sends a request to all members at once, this node included. A node that does not answer within `timeout` has failed.
    pub async fn broadcast<R: TypedRequest>(&self, request: R, timeout: Duration) -> NodeResponses<R::Response> {
        self.send_to(None, request, timeout).await
    }

    /// Sends a request to the node `only`, or to all members if that is `None`.
    pub async fn send_to<R: TypedRequest>(
        &self,
        only: Option<u64>,
        request: R,
        timeout: Duration,
    ) -> NodeResponses<R::Response> {
        let responses = self.request_each(only, request.into(), timeout).await.into_iter();
        responses
            .map(|(id, response)| (id, response.and_then(|response| response.read::<R>())))
            .collect()
    }

    fn request_each(
        &self,
        only: Option<u64>,
        request: NodeRequest,
        timeout: Duration,
    ) -> BoxFuture<'_, NodeResponses<NodeResponse>> {
        Box::pin(async move {
            let members = self.membership().members;
            let chosen = members.iter().filter(|(id, _)| only.is_none_or(|only| only == **id));

            // A stale node does not know whether the operator was deleted.
            if request.reveals_data()
                && let Err(stale) = self.check_fresh()
            {
                let why = format!("node {} cannot check your access: {}", self.node_id(), stale.why);
                return chosen.map(|(&id, _)| (id, Err(why.clone()))).collect();
            }

            let responses = chosen.map(|(&id, member)| {
                let request = request.clone();
                async move {
                    let response = self.request(id, member, request, timeout).await;
                    (id, response.map_err(|error| error.to_string()))
                }
            });
            join_all(responses).await
        })
    }

    pub(crate) async fn execute_here(&self, request: NodeRequest) -> Result<NodeResponse, String> {
        match request {
            NodeRequest::RotateIdentity(request) => {
                Box::pin(self.rotate_identity()).await?;
                request.respond(())
            }
            NodeRequest::PrepareRootKey(request) => {
                self.prepare_root_key(&request.id, request.key.clone()).await?;
                request.respond(())
            }
            NodeRequest::ReadRootKey(request) => request.respond(self.stored_root_key(&request.id).await?),
            NodeRequest::ReadSilences(request) => {
                request.respond(self.inner.read_silences().await.map_err(|error| error.to_string())?)
            }
            _ => self.inner.services.execute(request).await,
        }
    }

    /// Sends a request to one member, which can be this node.
    pub(crate) async fn request(
        &self,
        id: u64,
        member: &Member,
        request: NodeRequest,
        timeout: Duration,
    ) -> Result<NodeResponse, RequestError> {
        if id == self.node_id() {
            return self.execute_here(request).await.map_err(RequestError::Failed);
        }
        let request = request
            .encode()
            .map_err(|error| RequestError::Failed(error.to_string()))?;
        let why = match self.inner.peers.execute(&member.peer_node(id), request, timeout).await {
            Ok(Some(node_response::Response::Result(response))) => return Ok(NodeResponse(response)),
            Err(error) if error.is_silence() => return Err(RequestError::Silent(error.to_string())),
            Err(error) => error.to_string(),
            Ok(Some(node_response::Response::Error(why))) => why,
            Ok(None) => "the node runs another version, whose response this node does not know".to_owned(),
        };
        Err(RequestError::Failed(why))
    }
}
