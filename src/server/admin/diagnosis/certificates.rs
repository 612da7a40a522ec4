//! Announces the expiry of the certificates of a node's ports.

use portcullis_client::pb::v1::Finding;
use portcullis_client::pb::v1::finding::Severity;
use portcullis_cluster::NodeReport;
use portcullis_model::auth::Timestamp;

/// ACME clients renew 30 days before the end, so an earlier warning would also come when all is well.
const WARNING_DAYS: u64 = 21;
const DAY_SECONDS: u64 = 24 * 3600;

pub(super) fn check_certificates(report: &NodeReport, now: Timestamp) -> Vec<Finding> {
    let about = format!("node {}", report.id);
    let mut findings = Vec::new();
    for (port, end) in &report.certificates {
        let days = end.saturating_sub(now.0 / 1000).div_ceil(DAY_SECONDS);
        let state = match days {
            0 => "has expired".to_owned(),
            1 => "expires within a day".to_owned(),
            2..=WARNING_DAYS => format!("expires within {days} days"),
            _ => continue,
        };
        let severity = if days == 0 {
            Severity::Failure
        } else {
            Severity::Warning
        };
        let found = format!("the certificate of its {port} port {state}");
        let mut advice = format!("Replace the files of `{port}.tls`. The node needs no restart.");
        if port == "peer" {
            advice += " A new key applies only while all voters are running.";
        }
        findings.push(Finding::new(severity, "tls", &about, found, advice));
    }
    findings
}
