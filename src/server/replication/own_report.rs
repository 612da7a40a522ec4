//! What each poll of a site says about its machine and its health.

use std::time::Duration;

use portcullis_client::pb::v1::Finding;
use portcullis_client::pb::v1::finding::Severity;
use portcullis_model::tasks::run_blocking;
use tokio::time::Instant;

use super::services::FollowerService;
use crate::admin::own_copy::state::CHECK as COPY_CHECK;
use crate::admin::sites::health::{as_finding, kept_findings};

/// After a start or a switch, the authenticators have shown within this time whether they work.
const SETTLING: Duration = Duration::from_secs(5);
/// During a series of changes, the checks run at most this often.
const MIN_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct OwnReport {
    findings: Vec<Finding>,
    checked_at: Instant,
    settled_at: Instant,
}

impl OwnReport {
    pub(super) fn new() -> Self {
        let now = Instant::now();
        Self {
            findings: Vec::new(),
            checked_at: now,
            settled_at: now + SETTLING,
        }
    }

    pub(super) fn expect_change(&mut self) {
        self.settled_at = Instant::now() + SETTLING;
    }

    /// The time after which the centre should hear of the last change. `None` if it has.
    pub(super) fn time_to_next(&self) -> Option<Duration> {
        let left = self.settled_at.saturating_duration_since(Instant::now());
        (self.checked_at < self.settled_at).then_some(left.max(MIN_INTERVAL))
    }

    pub(super) async fn findings(&mut self, service: &FollowerService) -> Vec<Finding> {
        if self.checked_at.elapsed() >= MIN_INTERVAL {
            let service = service.clone();
            self.findings = run_blocking(move || service.findings_for_centre()).await;
            self.checked_at = Instant::now();
        }
        self.findings.clone()
    }
}

/// Most sites have one node, and their settings come from the centre or from whoever has set them up. Such warnings would never end.
fn is_by_choice(finding: &Finding) -> bool {
    finding.severity() == Severity::Warning && ["quorum", "settings"].contains(&finding.check.as_str())
}

impl FollowerService {
    /// The findings that a site sends. The centre checks the copy and the clock by itself. Blocking.
    pub(super) fn findings_for_centre(&self) -> Vec<Finding> {
        let mut all = self.diagnosis.diagnose();
        all.retain(|finding| finding.check != COPY_CHECK && !is_by_choice(finding));
        kept_findings(&all).iter().map(as_finding).collect()
    }
}
