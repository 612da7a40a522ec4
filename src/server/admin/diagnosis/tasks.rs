//! The health check of the background tasks of a node.

use std::time::Duration;

use portcullis_client::pb::v1::Finding;
use portcullis_client::pb::v1::finding::Severity;
use portcullis_cluster::NodeReport;

/// A task that has run for this time since its last failure is healthy again.
const REPORTED_FOR: Duration = Duration::from_secs(3600);

pub(super) fn check_tasks(report: &NodeReport, about: &str) -> Vec<Finding> {
    let tasks = report.failed_tasks.iter();
    let recent = tasks.filter(|task| Duration::from_millis(task.age_ms) < REPORTED_FOR);
    let findings = recent.map(|task| {
        let name = &task.name;
        let seconds = task.age_ms / 1000;
        let found = format!(
            "the task `{name}` failed {seconds} s ago ({} in all): {}",
            task.failures, task.error
        );
        let advice = "The node restarts it. Look for `background task failed` in its log.";
        Finding::new(Severity::Warning, "tasks", about, found, advice)
    });
    findings.collect()
}

#[cfg(test)]
mod tests {
    use portcullis_client::pb::peer::v1::FailedTask;

    use super::*;

    #[test]
    fn a_failure_is_reported_for_an_hour() {
        let task = |name: &str, age_ms| FailedTask {
            name: name.into(),
            failures: 3,
            error: "panicked".into(),
            age_ms,
        };
        let report = NodeReport {
            failed_tasks: vec![task("nats", 3_600_000), task("rehash", 3_599_999)],
            ..NodeReport::default()
        };
        let found: Vec<_> = check_tasks(&report, "node 1")
            .into_iter()
            .map(|finding| finding.found)
            .collect();
        assert_eq!(found, ["the task `rehash` failed 3599 s ago (3 in all): panicked"]);
    }
}
