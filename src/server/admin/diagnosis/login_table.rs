//! Reports a full table of remembered logins, and the API keys that it has affected.

use portcullis_client::pb::v1::Finding;
use portcullis_client::pb::v1::finding::Severity;
use portcullis_cluster::NodeReport;

use super::nodes::node_list;
use super::service::DiagnosisService;

impl DiagnosisService {
    pub(super) fn check_login_tables(&self, reports: &[&NodeReport]) -> Vec<Finding> {
        let mut findings = Vec::new();
        let full: Vec<_> = reports
            .iter()
            .filter(|report| report.has_full_login_table)
            .map(|report| report.id)
            .collect();
        if !full.is_empty() {
            let found = "the table of login records is full, so the records of idle clients are dropped early";
            let advice = "Raise `node.remembered_logins_mib` on all nodes, or give the clients fixed client IDs.";
            findings.push(Finding::new(
                Severity::Warning,
                "memory",
                &node_list(&full),
                found,
                advice,
            ));
        }
        let caches = &self.context.login_caches;
        for key in self.operators.operators() {
            if caches.memory.table.has_dropped_limits_of(&key.id) {
                let found = "its clients without a login record are denied, because a full table has dropped a record with deny rules, groups or an expiry";
                let advice = "They must log in again. If its broker admits clients by itself, give it a new API key and restart it.";
                findings.push(Finding::new(
                    Severity::Ok,
                    "security",
                    &format!("API key {}", key.name),
                    found,
                    advice,
                ));
            }
        }
        findings
    }
}
