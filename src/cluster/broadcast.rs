//! Requests that each node executes for itself. An operator sends them to one node or to all.

use std::io;
use std::time::Duration;

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};

use super::handle::Cluster;
use crate::auth::{
    AuthenticatorKey, AuthenticatorRecord, AuthenticatorReport, BoxFuture, CachePages, ClusterKey, Health,
    LoginActivity, LoginTest, LoginTestResult,
};
use crate::raft::{Member, decode, encode};
use crate::wire::pb::peer::v1::node_request::Request;
use crate::wire::pb::peer::v1::{
    AuditCheckpoints, AuditQuery, AuditStatus, Authenticator, CacheCursor, ImportReport, node_response,
};
use crate::wire::pb::v1::Hashing;

/// Provided by the authenticators and the password hashing of this node.
pub trait NodeServices: Send + Sync {
    fn authenticators(&self) -> Vec<AuthenticatorReport>;
    fn hashing(&self) -> Hashing;

    fn activity(&self) -> LoginActivity;

    fn audit(&self) -> AuditStatus;

    /// Keys of the configuration that weaken the protection.
    fn weak_settings(&self) -> Vec<String> {
        Vec::new()
    }

    /// Scheme and listen address of the port for brokers; empty if it is off.
    fn adapters_url(&self) -> String {
        String::new()
    }

    /// Whether the node has copied the caches of the others. It is not ready before.
    fn has_caches(&self) -> bool;
    /// Imports that were started in the dashboard of this node.
    fn imports(&self) -> Vec<ImportReport>;
    /// Executes a request that an operator sent to this node or to another one.
    fn execute(&self, request: NodeRequest) -> BoxFuture<'_, Result<NodeResponse, String>>;
}

/// A request that each node executes for itself.
#[derive(Clone, Debug, PartialEq)]
pub enum NodeRequest {
    ResetMetrics(AuthenticatorKey),
    PurgeCache(AuthenticatorKey),
    /// Connects to the backend of an authenticator that need not be stored.
    TestAuthenticator(Box<AuthenticatorRecord>),
    /// Decides a login without counting or logging it.
    TestLogin(Box<LoginTest>),
    /// Stops the import of this id.
    StopImport(String),
    /// Asks for the bad rows of the import of this id.
    ImportBadRows(String),
    /// Asks for verified passwords and for rules from logins.
    ReadCaches(CacheCursor),
    /// Replaces the key with which the node identifies itself.
    RotateIdentity,
    /// Checks that the node has the root key with this id. For `auto`, it gets the key.
    PrepareRootKey(String, Option<ClusterKey>),
    /// Asks for the `auto` root key with this id.
    ReadRootKey(String),
    ReadAudit(Box<AuditQuery>),
    VerifyAudit(AuditCheckpoints),
}

/// Nodes send it to each other: variants are only added at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodeResponse {
    /// Metrics or cache are reset, or the import stops.
    Done,
    /// The state of the tested backend, and how long the test took.
    AuthenticatorTested {
        health: Health,
        took: Duration,
    },
    LoginTested(Box<LoginTestResult>),
    /// The bad rows of an import, as CSV.
    ImportBadRows(Vec<u8>),
    Caches(CachePages),
    RootKey(ClusterKey),
    /// Lines of the audit files, and the sequence number up to which the files were read.
    AuditLines(Vec<String>, u64),
    /// The number of events, and what is wrong with them.
    AuditVerified(u64, Vec<String>),
}

/// The response of each node, or why it failed.
type NodeResponses = Vec<(u64, Result<NodeResponse, String>)>;

impl Cluster {
    /// Sends a request to all members at once, this node included. A node that does not answer within `timeout` has failed.
    pub async fn broadcast(&self, request: NodeRequest, timeout: Duration) -> NodeResponses {
        self.send_to(None, request, timeout).await
    }

    /// As [`Self::broadcast`], but only to the node `only`, if one is given.
    pub async fn send_to(&self, only: Option<u64>, request: NodeRequest, timeout: Duration) -> NodeResponses {
        let members = self.membership().members;
        // A stale node does not know whether the operator was deleted.
        let stale = self.check_fresh().err().filter(|_| request.reveals_data());
        let stale = &stale.map(|error| format!("node {} cannot check your access: {}", self.node_id(), error.why));
        let chosen = members.iter().filter(|(id, _)| only.is_none_or(|only| only == **id));
        let responses = chosen.map(|(&id, member)| {
            let request = request.clone();
            async move {
                match stale {
                    Some(why) => (id, Err(why.clone())),
                    None => (id, self.request(id, member, request, timeout).await),
                }
            }
        });
        join_all(responses).await
    }

    pub(super) async fn execute_here(&self, request: NodeRequest) -> Result<NodeResponse, String> {
        match request {
            NodeRequest::RotateIdentity => Box::pin(self.rotate_identity()).await.map(|()| NodeResponse::Done),
            NodeRequest::PrepareRootKey(id, key) => self.prepare_root_key(&id, key).await,
            NodeRequest::ReadRootKey(id) => self.stored_root_key(&id).await.map(NodeResponse::RootKey),
            _ => self.inner.services.execute(request).await,
        }
    }

    async fn request(
        &self,
        id: u64,
        member: &Member,
        request: NodeRequest,
        timeout: Duration,
    ) -> Result<NodeResponse, String> {
        if id == self.node_id() {
            return self.execute_here(request).await;
        }
        let invalid = |error: io::Error| error.to_string();
        let request = request.encode().map_err(invalid)?;
        let response = self.inner.peers.execute(&member.peer_node(id), request, timeout).await;
        match response.map_err(|error| error.to_string())? {
            Some(node_response::Response::Result(response)) => decode(&response).map_err(invalid),
            Some(node_response::Response::Error(why)) => Err(why),
            None => Err("the node runs another version, whose response this node does not know".to_owned()),
        }
    }
}

impl NodeRequest {
    /// Whether it shows audit events or imported rows to an operator, or tests passwords and secrets.
    fn reveals_data(&self) -> bool {
        matches!(
            self,
            Self::TestAuthenticator(_)
                | Self::TestLogin(_)
                | Self::ImportBadRows(_)
                | Self::ReadAudit(_)
                | Self::VerifyAudit(_)
        )
    }

    fn encode(&self) -> io::Result<Request> {
        let authenticator = |AuthenticatorKey { chain, id }: &AuthenticatorKey| Authenticator {
            chain: chain.clone(),
            id: id.clone(),
        };
        Ok(match self {
            Self::ResetMetrics(key) => Request::ResetMetrics(authenticator(key)),
            Self::PurgeCache(key) => Request::PurgeCache(authenticator(key)),
            Self::TestAuthenticator(record) => Request::TestAuthenticator(encode(record)?),
            Self::TestLogin(test) => Request::TestLogin(encode(test)?),
            Self::StopImport(id) => Request::StopImport(id.clone()),
            Self::ImportBadRows(id) => Request::ImportBadRows(id.clone()),
            Self::ReadCaches(cursor) => Request::ReadCaches(*cursor),
            Self::RotateIdentity => Request::RotateIdentity(true),
            Self::PrepareRootKey(id, key) => Request::PrepareRootKey(encode(&(id, key))?),
            Self::ReadRootKey(id) => Request::ReadRootKey(id.clone()),
            Self::ReadAudit(query) => Request::ReadAudit(AuditQuery::clone(query)),
            Self::VerifyAudit(checkpoints) => Request::VerifyAudit(checkpoints.clone()),
        })
    }

    pub(super) fn decode(request: Request) -> io::Result<Self> {
        let key = |Authenticator { chain, id }| AuthenticatorKey { chain, id };
        Ok(match request {
            Request::ResetMetrics(authenticator) => Self::ResetMetrics(key(authenticator)),
            Request::PurgeCache(authenticator) => Self::PurgeCache(key(authenticator)),
            Request::TestAuthenticator(record) => Self::TestAuthenticator(decode(&record)?),
            Request::TestLogin(test) => Self::TestLogin(decode(&test)?),
            Request::StopImport(id) => Self::StopImport(id),
            Request::ImportBadRows(id) => Self::ImportBadRows(id),
            Request::ReadCaches(cursor) => Self::ReadCaches(cursor),
            Request::RotateIdentity(_) => Self::RotateIdentity,
            Request::PrepareRootKey(bytes) => decode(&bytes).map(|(id, key)| Self::PrepareRootKey(id, key))?,
            Request::ReadRootKey(id) => Self::ReadRootKey(id),
            Request::ReadAudit(query) => Self::ReadAudit(Box::new(query)),
            Request::VerifyAudit(checkpoints) => Self::VerifyAudit(checkpoints),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::{AuthenticatorKey, NodeRequest};
    use crate::auth::LoginTest;

    #[test]
    fn requests_survive_encoding() {
        let key = AuthenticatorKey {
            chain: "global".to_owned(),
            id: "jwt".to_owned(),
        };
        let test = LoginTest {
            username: "ann".to_owned(),
            ..LoginTest::default()
        };
        for request in [
            NodeRequest::ResetMetrics(key.clone()),
            NodeRequest::PurgeCache(key),
            NodeRequest::TestLogin(Box::new(test)),
        ] {
            assert_eq!(NodeRequest::decode(request.encode().unwrap()).unwrap(), request);
        }
    }
}
