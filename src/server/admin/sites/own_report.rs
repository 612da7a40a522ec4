//! What each poll of a site says about its machine and its health.

use std::time::Duration;

use portcullis_client::pb::v1::{self as pb, Finding};
use portcullis_model::tasks::run_blocking;
use tokio::time::Instant;

use crate::admin::handle::Admin;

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

    pub(super) async fn findings(&mut self, admin: &Admin) -> Vec<Finding> {
        if self.checked_at.elapsed() >= MIN_INTERVAL {
            let admin = admin.clone();
            self.findings = run_blocking(move || admin.findings_for_centre()).await;
            self.checked_at = Instant::now();
        }
        self.findings.clone()
    }
}

impl Admin {
    pub(super) fn own_run(&self, revision: u64) -> Option<pb::SiteRun> {
        let id = self.store.site_runs()?.present;
        Some(pb::SiteRun { id, revision })
    }

    /// The fields of a poll that do not concern the copy.
    pub(super) fn poll_of_this_machine(&self) -> pb::PollSiteRequest {
        let earlier = self.store.site_runs().unwrap_or_default().earlier.into_iter();
        pb::PollSiteRequest {
            cluster_id: self.own_cluster_id(),
            release: env!("CARGO_PKG_VERSION").to_owned(),
            time_ms: self.clock.now().0,
            earlier_runs: earlier
                .map(|run| pb::SiteRun {
                    id: run.id,
                    revision: run.revision,
                })
                .collect(),
            ..pb::PollSiteRequest::default()
        }
    }
}
