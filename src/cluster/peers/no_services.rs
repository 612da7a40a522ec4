//! The services of a node in tests, also those of other crates.

use portcullis_model::auth::{AuthenticatorReport, BoxFuture};

use crate::{BulkReport, Hashing, ImportReport, NodeRequest, NodeResponse, NodeServices};

/// Has no authenticators, and refuses all requests.
pub struct NoServices;

impl NodeServices for NoServices {
    fn activity(&self) -> portcullis_model::auth::LoginActivity {
        Default::default()
    }

    fn audit(&self) -> portcullis_client::pb::peer::v1::AuditStatus {
        Default::default()
    }

    fn has_caches(&self) -> bool {
        true
    }

    fn authenticators(&self) -> Vec<AuthenticatorReport> {
        Vec::new()
    }

    fn bulk_changes(&self) -> Vec<BulkReport> {
        Vec::new()
    }

    fn imports(&self) -> Vec<ImportReport> {
        Vec::new()
    }

    fn hashing(&self) -> Hashing {
        Hashing::default()
    }

    fn execute(&self, request: NodeRequest) -> BoxFuture<'_, Result<NodeResponse, String>> {
        Box::pin(std::future::ready(Err(format!("{request:?}"))))
    }
}
