//! The services of a node in tests, also those of other crates.

use super::{Hashing, ImportReport, NodeRequest, NodeResponse, NodeServices};
use crate::auth::{AuthenticatorReport, BoxFuture};

/// Has no authenticators, and refuses all requests.
pub struct NoServices;

impl NodeServices for NoServices {
    fn activity(&self) -> crate::auth::LoginActivity {
        Default::default()
    }

    fn audit(&self) -> crate::wire::pb::peer::v1::AuditStatus {
        Default::default()
    }

    fn has_caches(&self) -> bool {
        true
    }

    fn authenticators(&self) -> Vec<AuthenticatorReport> {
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
