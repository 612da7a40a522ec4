//! The `Audit` service.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use portcullis_client::pb::v1 as pb;
use portcullis_client::pb::v1::audit_server::Audit;
use portcullis_model::auth::Timestamp;
use tokio::time::MissedTickBehavior;
use tonic::Request;

use super::convert::{MessageStream, RpcResult, timestamp, with_caller};
use super::guard::while_key_works;
use crate::admin::{AdminContext, AdminServices, AuditService, OperatorService, VersionService, WholeCluster, op};

/// How often a watch asks the nodes.
const WATCH_INTERVAL: Duration = Duration::from_millis(500);
/// The clock of another node may be behind by this many milliseconds.
const CLOCK_TOLERANCE_MS: u64 = 60_000;

pub(super) struct AuditApi {
    context: Arc<AdminContext>,
    audit: Arc<AuditService>,
    operators: Arc<OperatorService>,
    versions: Arc<VersionService>,
}

impl AuditApi {
    pub(super) fn new(admin: &AdminServices) -> Self {
        Self {
            context: Arc::clone(&admin.context),
            audit: Arc::clone(&admin.audit),
            operators: Arc::clone(&admin.operators),
            versions: Arc::clone(&admin.versions),
        }
    }
}

#[tonic::async_trait]
impl Audit for AuditApi {
    async fn list(&self, request: Request<pb::AuditFilter>) -> RpcResult<pb::AuditEvents> {
        let (caller, filter) = with_caller(request)?;
        let call = self.context.call(op::ReadAudit, caller, WholeCluster)?;
        Ok(self.audit.audit_events(&call, &filter).await.into())
    }

    type WatchStream = MessageStream<pb::AuditEvents>;

    async fn watch(&self, request: Request<pb::AuditFilter>) -> RpcResult<Self::WatchStream> {
        let (caller, mut filter) = with_caller(request)?;
        let call = self.context.call(op::ReadAudit, caller.clone(), WholeCluster)?;
        // A node that answers only later has no cursor, and must not send all its old events.
        let Timestamp(now) = self.context.clock.now();
        filter.since = Some(timestamp(Timestamp(now.saturating_sub(CLOCK_TOLERANCE_MS))));
        // The first read only moves the cursor behind the events that exist.
        let mut cursor = BTreeMap::new();
        let mut first = self.audit.audit_events_after(&call, &filter, &mut cursor).await;
        first.events.clear();

        let mut ticks = tokio::time::interval(WATCH_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let later = stream::try_unfold(
            (Arc::clone(&self.audit), call, filter, cursor, ticks),
            async |mut state| {
                let (audit, call, filter, cursor, ticks) = &mut state;
                ticks.tick().await;
                Ok(Some((audit.audit_events_after(call, filter, cursor).await, state)))
            },
        );
        let messages = while_key_works(&self.operators, &caller, stream::iter([Ok(first)]).chain(later));
        Ok(messages.boxed().into())
    }

    async fn verify(&self, request: Request<pb::VerifyAuditRequest>) -> RpcResult<pb::VerifyAuditResponse> {
        let (caller, _) = with_caller(request)?;
        let call = self.context.call(op::ReadAudit, caller, WholeCluster)?;
        let nodes = self.audit.verify_audit(&call).await;
        Ok(pb::VerifyAuditResponse { nodes }.into())
    }

    async fn list_changes(&self, request: Request<pb::AuditFilter>) -> RpcResult<pb::AuditEvents> {
        let (caller, filter) = with_caller(request)?;
        let call = self.context.call(op::ListChanges, caller, WholeCluster)?;
        let response = pb::AuditEvents {
            events: self.versions.list_changes(&call, &filter).await?,
            ..Default::default()
        };
        Ok(response.into())
    }
}
