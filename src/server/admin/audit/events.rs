//! The audit events of all nodes: list, watch, verify.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use portcullis_client::pb::peer::v1::AuditQuery;
use portcullis_client::pb::v1::{AuditEvents, AuditVerification};
use portcullis_cluster::{ClonedNode, NodeStatus, request};
use portcullis_store::Actor;

use super::service::AuditService;
use crate::admin::access::{Call, op};
use crate::admin::context::handle::NodeResult;
use crate::audit::{AuditEvent, AuditFilter, AuditOutcome, parse_event};

const READ_TIMEOUT: Duration = Duration::from_secs(8);
const VERIFY_TIMEOUT: Duration = Duration::from_secs(60);
/// The method of events that record the last MAC of another node.
const CHECKPOINT: &str = "Checkpoint";
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(3600);

impl AuditService {
    /// The newest events of all nodes.
    pub async fn audit_events(&self, call: &Call<op::ReadAudit>, filter: &AuditFilter) -> AuditEvents {
        let mut found = self.audit_events_after(call, filter, &mut BTreeMap::new()).await;
        found.events.reverse();
        found.events.truncate(filter.max_events());
        found
    }

    /// The events behind the sequence number that `cursor` has for each node, oldest first. Advances the cursor.
    pub async fn audit_events_after(
        &self,
        _: &Call<op::ReadAudit>,
        filter: &AuditFilter,
        cursor: &mut BTreeMap<u64, u64>,
    ) -> AuditEvents {
        let query = AuditQuery {
            filter: Some(filter.clone()),
            after: cursor.clone(),
        };
        let mut found = AuditEvents::default();
        let request = request::ReadAudit { query: query.into() };
        for NodeResult { node, result } in self.context.ask_nodes(None, request, READ_TIMEOUT).await {
            match result {
                Ok((lines, end)) => {
                    found.events.extend(lines.iter().filter_map(|line| parse_event(line)));
                    cursor.insert(node, end);
                }
                Err(error) => {
                    found.silent_nodes.insert(node, error);
                }
            }
        }
        found
            .events
            .sort_by_key(|event| (event.at(), event.node, event.sequence));
        found
    }

    /// Lets each node check its files, also against what the others have recorded of them.
    pub async fn verify_audit(&self, call: &Call<op::ReadAudit>) -> Vec<AuditVerification> {
        let filter = AuditFilter {
            method: CHECKPOINT.into(),
            routine: true,
            limit: u32::MAX,
            ..AuditFilter::default()
        };
        let recorded = self.audit_events_after(call, &filter, &mut BTreeMap::new()).await;
        let heads = recorded.events.into_iter().map(|event| event.detail).collect();
        let results = self
            .context
            .ask_nodes(None, request::VerifyAudit { heads }, VERIFY_TIMEOUT)
            .await;
        let verification = |NodeResult { node, result }| {
            let result = match recorded.silent_nodes.get(&node) {
                Some(error) => Err(error.clone()),
                None => result,
            };
            let (events, problems) = result.unwrap_or_else(|error| (0, vec![format!("not checked: {error}")]));
            AuditVerification { node, events, problems }
        };
        results.into_iter().map(verification).collect()
    }

    /// Records the last MAC of each other node hourly, and when that node stops. The leader also records new members, and
    /// each node the copies of running nodes that it refuses.
    pub async fn audit_other_nodes(self: Arc<Self>) {
        self.context.cluster.caught_up().await;
        let mut ticks = tokio::time::interval(Duration::from_secs(1));
        let mut before = self.context.cluster.nodes();
        let mut known_clones = Vec::new();
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let record = |method: &str, node: u64, detail: &str| {
            self.context.audit.record(AuditEvent {
                method: method.into(),
                name: node.to_string(),
                detail: detail.into(),
                outcome: AuditOutcome::Ok.into(),
                routine: method == CHECKPOINT,
                ..self.history.event_by(Actor::SYSTEM_NAME)
            });
        };
        let mut hour_began = self.context.clock.instant();
        loop {
            ticks.tick().await;
            let nodes = self.context.cluster.nodes();
            let is_hour_over = self.context.clock.instant().since(hour_began) >= CHECKPOINT_INTERVAL;
            if is_hour_over {
                hour_began = self.context.clock.instant();
            }
            for node in nodes.iter().filter(|node| node.id != self.context.cluster.node_id()) {
                let earlier = before.iter().find(|earlier| earlier.id == node.id);
                if earlier.is_none() && self.context.cluster.is_leader() {
                    record("Join", node.id, &node.member.peer_address);
                }
                if let Some(earlier) = earlier
                    && let Some(head) = head_to_record(earlier, node, is_hour_over)
                {
                    record(CHECKPOINT, node.id, head);
                }
            }
            let clones = self.context.cluster.clones();
            for clone in clones.iter().filter(|clone| !known_clones.contains(*clone)) {
                self.context.audit.record(self.clone_event(clone));
            }
            known_clones = clones;
            before = nodes;
        }
    }

    fn clone_event(&self, clone: &ClonedNode) -> AuditEvent {
        AuditEvent {
            method: "Clone".into(),
            name: clone.id.to_string(),
            address: clone.source_address.clone(),
            detail: format!(
                "a copy of the running node, with the peer address {}",
                clone.peer_address
            ),
            outcome: AuditOutcome::Denied.into(),
            reason: "CLONED_NODE".into(),
            ..self.history.event_by(Actor::SYSTEM_NAME)
        }
    }
}

/// The end of a node's files in its earlier report, if the node has stopped since or the hour is over.
fn head_to_record<'a>(earlier: &'a NodeStatus, current: &NodeStatus, is_hour_over: bool) -> Option<&'a str> {
    if !earlier.answered {
        return None;
    }
    let earlier_report = earlier.report.as_ref()?;
    let has_restarted = current.report.as_ref()?.uptime_ms < earlier_report.uptime_ms;
    let has_stopped = !current.answered || has_restarted;
    if !has_stopped && !is_hour_over {
        return None;
    }
    Some(&earlier_report.audit.as_ref()?.head)
}
