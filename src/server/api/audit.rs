//! The `Audit` service.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use tokio::time::MissedTickBehavior;
use tonic::Request;

use super::convert::{RpcResult, timestamp, with_caller};
use super::guard::while_key_works;
use super::user_files::ResponseStream;
use crate::admin::Admin;
use crate::wire::pb::v1 as pb;
use crate::wire::pb::v1::audit_server::Audit;

/// How often a watch asks the nodes.
const WATCH_INTERVAL: Duration = Duration::from_millis(500);

#[tonic::async_trait]
impl Audit for Admin {
    async fn list(&self, request: Request<pb::AuditFilter>) -> RpcResult<pb::AuditEvents> {
        Ok(self.audit_events(request.get_ref()).await.into())
    }

    type WatchStream = ResponseStream<pb::AuditEvents>;

    async fn watch(&self, request: Request<pb::AuditFilter>) -> RpcResult<Self::WatchStream> {
        let ((caller, mut filter), mut cursor) = (with_caller(request)?, BTreeMap::new());
        // A node that answers only later has no cursor, and must not send all its old events. Its clock can differ a little.
        filter.since = Some(timestamp(crate::auth::Timestamp(
            self.clock.now().0.saturating_sub(60_000),
        )));
        let mut first = self.audit_events_after(&filter, &mut cursor).await;
        first.events.clear();
        let mut ticks = tokio::time::interval(WATCH_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let later = stream::try_unfold((self.clone(), filter, cursor, ticks), async |mut state| {
            let (admin, filter, cursor, ticks) = &mut state;
            ticks.tick().await;
            Ok(Some((admin.audit_events_after(filter, cursor).await, state)))
        });
        Ok(while_key_works(self, &caller, stream::iter([Ok(first)]).chain(later))
            .boxed()
            .into())
    }

    async fn verify(&self, _request: Request<pb::VerifyAuditRequest>) -> RpcResult<pb::VerifyAuditResponse> {
        Ok(pb::VerifyAuditResponse {
            nodes: self.verify_audit().await,
        }
        .into())
    }

    async fn list_changes(&self, request: Request<pb::AuditFilter>) -> RpcResult<pb::AuditEvents> {
        let (caller, filter) = with_caller(request)?;
        self.ensure_linearizable().await?;
        Ok(pb::AuditEvents {
            events: self.changes(caller.role, &filter),
            ..Default::default()
        }
        .into())
    }
}
