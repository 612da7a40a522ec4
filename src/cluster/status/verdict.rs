//! The verdict on a node. Each node judges itself and reports the result, and no interface draws a conclusion of its own.

use portcullis_client::pb::v1::NodeVerdict;
use portcullis_model::auth::Clock as _;

use super::reports::NodeStatus;
use crate::handle::{Cluster, Inner};

/// Release 0.4.0 does not report its quorum. With older data, it has none.
const MAX_STALENESS_OF_0_4_MS: u64 = 5000;

impl Cluster {
    /// What this node does for its clients now. Reads memory only.
    pub fn verdict(&self) -> NodeVerdict {
        self.inner.verdict()
    }

    /// Why this node's site decides no login with its copy.
    pub fn site_copy_error(&self) -> Option<String> {
        self.inner.services.site_copy_error()
    }

    /// The verdict for a caller who knows better than this node that it has lost its quorum.
    pub fn verdict_without_quorum(&self) -> NodeVerdict {
        self.inner
            .verdict_unless_serving()
            .unwrap_or_else(|| self.inner.without_quorum())
    }
}

impl Inner {
    pub(crate) fn verdict(&self) -> NodeVerdict {
        match self.verdict_unless_serving() {
            Some(verdict) => verdict,
            None if self.has_quorum() => NodeVerdict::serving(),
            None => self.without_quorum(),
        }
    }

    /// Returns `None` if only a lost quorum could keep this node from serving.
    fn verdict_unless_serving(&self) -> Option<NodeVerdict> {
        let not_ready = self.not_ready_reason();
        if !not_ready.is_empty() && !self.answers_logins() {
            return Some(NodeVerdict::not_serving(not_ready));
        }
        if let Some(error) = self.services.site_copy_error() {
            return Some(NodeVerdict::not_serving(error));
        }
        (!not_ready.is_empty()).then(|| self.stale(not_ready))
    }

    fn without_quorum(&self) -> NodeVerdict {
        self.stale(match self.missing_changes() {
            0 => "it has no quorum".to_owned(),
            _ => "it is catching up with the leader".to_owned(),
        })
    }

    fn stale(&self, reason: String) -> NodeVerdict {
        let age = self.freshness().staleness.unwrap_or_default();
        let time_left = self.store.settings().max_staleness.saturating_sub(age);
        NodeVerdict::stale(reason, self.clock.now().plus(time_left))
    }
}

impl NodeStatus {
    /// What the node has just said of itself. Silence says nothing, because a node that is cut off still answers logins.
    pub fn verdict(&self) -> NodeVerdict {
        let Some(report) = self.recent_report() else {
            return NodeVerdict::unknown(self.error.clone());
        };
        report.verdict.clone().unwrap_or_else(|| {
            let is_fresh = report.staleness_ms.is_some_and(|age| age <= MAX_STALENESS_OF_0_4_MS);
            let has_quorum = report.has_quorum.unwrap_or(is_fresh);
            NodeVerdict::of_older_release((!report.ready).then_some(&report.not_ready), Some(has_quorum))
        })
    }
}
