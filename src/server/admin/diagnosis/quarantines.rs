//! Finds members of a group that only denies who keep its topics. A later change of any rule can cause that.

use portcullis_client::pb::v1::Finding;
use portcullis_client::pb::v1::finding::Severity;
use portcullis_model::auth::RuleSetKey;

use super::service::DiagnosisService;

impl DiagnosisService {
    pub(super) fn check_quarantines(&self) -> Vec<Finding> {
        let groups = self.safeguards.quarantines(|_| true);
        groups
            .iter()
            .filter_map(|group| self.quarantine_finding(group))
            .collect()
    }

    fn quarantine_finding(&self, group: &RuleSetKey) -> Option<Finding> {
        let advice = self.safeguards.quarantine_warning(group)?;
        let mut found = format!("the group `{}` only denies, but not for all its members", group.name);
        if !group.namespace.is_empty() {
            found += &format!(" in the namespace `{}`", group.namespace);
        }
        Some(Finding::new(Severity::Warning, "rules", &group.chain, found, advice))
    }
}
