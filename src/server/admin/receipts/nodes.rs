//! Finds out on which nodes a change is in force, and until when the others can still decide without it.

use std::time::Duration;

use portcullis_client::pb::v1::{FastClock, GetReceiptRequest, Receipt, SilentNode};
use portcullis_client::pb::{millis, timestamp};
use portcullis_cluster::request;
use portcullis_model::auth::Timestamp;
use portcullis_store::{ChangedObject, Revoked, Version, VersionContent, VersionedObject};

use super::service::ReceiptService;
use crate::admin::access::{Call, op};
use crate::admin::context::handle::ReadFor;
use crate::admin::error::AdminError;
use crate::login::{OUTAGE_WINDOW, READMISSION_WINDOW};

/// A node has two seconds to apply the change, and then waits for its brokers.
const TIMEOUT: Duration = Duration::from_secs(2).saturating_add(READMISSION_WINDOW);
/// A removal has the time at which it was proposed. Nodes can be fresh without it until it is committed.
const COMMIT_MARGIN: Duration = Duration::from_secs(5);
/// Clock difference that is reported. It includes the time that the node's report took to arrive.
pub const CLOCK_WARNING: Duration = Duration::from_secs(2);

/// When a change stops applying, by the clock of each node.
#[derive(Clone, Copy)]
pub(in crate::admin) enum ChangeEnd {
    Never,
    At(Timestamp),
    /// The change has banned clients that were already banned for longer.
    Unknown,
}

impl ChangeEnd {
    /// If the change has already ended by a clock that is ahead, returns until when it should apply.
    pub(in crate::admin) fn missed_until(self, now: Timestamp, ahead: Duration) -> Option<Timestamp> {
        match self {
            Self::Never => None,
            Self::At(end) => (end <= now.plus(ahead)).then_some(end),
            Self::Unknown => Some(now.plus(ahead)),
        }
    }
}

impl ReceiptService {
    /// A node's staleness counts from a moment at which it had all committed changes. For a node that lacks this one, that moment
    /// is before its last confirmation. So it stops deciding within `max_staleness` from then, unless it gets the change.
    pub async fn receipt(
        &self,
        call: &Call<op::GetReceipt>,
        wanted: &GetReceiptRequest,
    ) -> Result<Receipt, AdminError> {
        let mut revision = wanted.revision;
        self.context
            .require_finalised("receipts need", ReadFor::Response)
            .await?;
        if self.context.revision() < revision || wanted.claim.is_some() {
            self.context.ensure_linearizable(ReadFor::Response).await?;
        }
        if revision == 0 || self.context.revision() < revision {
            return Err(AdminError::invalid("revision", "must be that of a change"));
        }
        if self.context.store.is_lost_revision(revision) {
            let why = "was lost when the cluster was restored from a backup: make the change again";
            return Err(AdminError::invalid("revision", why));
        }
        let mut receipt = Receipt {
            revision,
            ..Receipt::default()
        };
        if let Some(claim) = &wanted.claim {
            receipt.exceptions = self.safeguards.exceptions_to(call, claim)?;
            receipt.checked = true;
            // All nodes have the same state at a revision. So the claim holds on each that has what this node has just read.
            revision = self.context.store.applied().index;
        }
        if wanted.only_check {
            return Ok(receipt);
        }
        let mut silent = Vec::new();
        for answer in self
            .context
            .ask_nodes(None, request::AwaitRevision { revision }, TIMEOUT)
            .await
        {
            match answer.result {
                Ok(()) => receipt.confirmed_nodes.push(answer.node),
                Err(_) => silent.push(answer.node),
            }
        }
        self.add_silent_nodes(&mut receipt, &silent).await;
        self.add_cut_off_brokers(&mut receipt);
        self.check_clocks(&mut receipt);
        self.add_sites(&mut receipt, revision, &call.scope).await?;
        Ok(receipt)
    }

    /// Names the time until which a broker that reaches no node can admit devices. No node knows whether there is such a broker.
    fn add_cut_off_brokers(&self, receipt: &mut Receipt) {
        let Some(last_poll) = self.last_poll_with_outage_window(receipt) else {
            return;
        };
        let until = last_poll.plus(OUTAGE_WINDOW);
        if until > self.context.clock.now() {
            receipt.brokers_may_accept_until = Some(timestamp(until));
        }
    }

    /// The latest time at which a node that lacks the change can tell a broker to admit devices during an outage.
    fn last_poll_with_outage_window(&self, receipt: &Receipt) -> Option<Timestamp> {
        let settings = self.context.store.settings();
        if settings.admit_during_outage {
            // A silent node still answers the polls of its brokers.
            let of_silent_nodes = receipt.silent_nodes.iter().filter_map(|node| node.may_accept_until);
            return Some(
                of_silent_nodes
                    .map(millis)
                    .fold(self.context.clock.now(), Timestamp::max),
            );
        }

        let is_on = |version: &Version| matches!(&version.content, Some(VersionContent::Settings(old)) if old.admit_during_outage);
        let newest_first = self.context.store.versions(&VersionedObject::Settings);
        let last_on = newest_first.iter().position(is_on)?;
        let turned_off = newest_first.get(last_on.checked_sub(1)?)?;
        // A node that has missed that change answers polls until it is too stale.
        Some(turned_off.at.plus(settings.max_staleness))
    }

    /// Adds these members, and the removed nodes that may not know of their removal.
    async fn add_silent_nodes(&self, receipt: &mut Receipt, silent: &[u64]) {
        let members = self.context.cluster.membership().members;
        let mut removals = self.context.store.unconfirmed_removals();
        removals.retain(|(node, _)| !members.contains_key(node));
        if silent.is_empty() && removals.is_empty() {
            return;
        }
        let known = self.context.cluster.silences().await;
        let silences = known.clone().unwrap_or_default();
        let now = self.context.clock.now();
        let silent_node = |node, until, is_removed| SilentNode {
            node,
            may_accept_until: Some(timestamp(until)),
            is_removed,
            clock_ahead: None,
        };

        for &node in silent {
            match self.context.cluster.time_left(node, &silences) {
                Duration::ZERO => receipt.stopped_nodes.push(node),
                left => receipt.silent_nodes.push(silent_node(node, now.plus(left), false)),
            }
        }
        for (node, removed_at) in removals {
            // A leader of an earlier release ends no removal, so without its answer only the wall clocks are left.
            let start = if known.is_some() {
                now
            } else {
                removed_at.plus(COMMIT_MARGIN)
            };
            let end = start.plus(self.context.cluster.time_left(node, &silences));
            if now < end {
                receipt.silent_nodes.push(silent_node(node, end, true));
            }
        }
    }

    /// A node confirms nothing if a ban has already ended by its clock.
    fn check_clocks(&self, receipt: &mut Receipt) {
        let end = self.end_of_change(receipt.revision);
        if matches!(end, ChangeEnd::Never) {
            return;
        }
        let now = self.context.clock.now();
        for node in self.context.cluster.nodes() {
            let correction = node.report.as_ref().map_or(0, |report| report.clock_correction_ms);
            let ahead = node
                .clock_offset_ms
                .and_then(|millis| u64::try_from(millis.saturating_add(correction)).ok());
            let ahead = Duration::from_millis(ahead.unwrap_or(0));
            if ahead <= CLOCK_WARNING || !receipt.confirmed_nodes.contains(&node.id) {
                continue;
            }
            let Some(until) = end.missed_until(now, ahead) else {
                receipt.fast_clocks.push(FastClock {
                    node: node.id,
                    ahead: Some(ahead.into()),
                });
                continue;
            };
            receipt.confirmed_nodes.retain(|id| *id != node.id);
            receipt.silent_nodes.push(SilentNode {
                node: node.id,
                may_accept_until: Some(timestamp(until)),
                is_removed: false,
                clock_ahead: Some(ahead.into()),
            });
        }
    }

    /// Only bans have an end. Of several, the first end counts.
    pub(in crate::admin) fn end_of_change(&self, revision: u64) -> ChangeEnd {
        let mut bans = Vec::new();
        for revocation in self.context.store.revocations_after(revision - 1, 1).revocations {
            if revocation.revision == revision
                && let Revoked::Ban { namespace, subject } = &revocation.revoked
            {
                bans.extend(self.context.store.ban(namespace, subject));
            }
        }
        if !bans.is_empty() {
            let first_end = bans.iter().filter_map(|ban| ban.until).min();
            return first_end.map_or(ChangeEnd::Never, ChangeEnd::At);
        }
        let change = self.context.store.changes().find(|change| change.revision <= revision);
        match change {
            Some(change)
                if change.revision == revision
                    && ChangedObject::of(&change.summary.action) == ChangedObject::NewBan =>
            {
                ChangeEnd::Unknown
            }
            _ => ChangeEnd::Never,
        }
    }
}
