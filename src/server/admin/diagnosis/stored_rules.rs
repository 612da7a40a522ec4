//! Finds stored rules that are turned off, and those in which a move of release 0.3.0 has mixed EMQX's file with its built-in rules.

use portcullis_client::pb::v1::Finding;
use portcullis_client::pb::v1::finding::Severity;
use portcullis_model::auth::{AuthenticatorFeed as _, Feature, GLOBAL_CHAIN, STORED_RULES};
use portcullis_store::{ChangeAction, VersionedObject};

use super::service::DiagnosisService;

impl DiagnosisService {
    pub(in crate::admin) fn check_stored_rules(&self) -> Vec<Finding> {
        let mut places = self.context.store.authenticators();
        places.retain(|record| record.is_rule_source() && record.backend == STORED_RULES);
        let mut findings = Vec::new();
        for record in places.iter().filter(|record| !record.enabled) {
            let found = "the rules of its names, its namespaces and the chain are turned off";
            let advice = format!("To turn them on, enable the source `{}`.", record.key.id);
            findings.push(Finding::new(
                Severity::Warning,
                "rules",
                &record.key.chain,
                found,
                advice,
            ));
        }
        if places.iter().all(|record| record.key.chain != GLOBAL_CHAIN) && self.has_denials_of_older_files() {
            let found = "if `migrate emqx` of release 0.3.0 has written its rules, a script for EMQX can erase the denials of acl.conf";
            let advice = "Move again with this release, or put acl.conf into a source `file`; see \"From 0.3.0\" in the page on upgrades.";
            findings.push(Finding::new(Severity::Warning, "rules", GLOBAL_CHAIN, found, advice));
        }
        findings
    }

    /// The store does not record where files have come from. But only `apply` loads a move, and scripts reach only `global`.
    fn has_denials_of_older_files(&self) -> bool {
        let applied_at = self
            .context
            .store
            .applied_at(&VersionedObject::Rules(GLOBAL_CHAIN.to_owned()));
        let has_denial = self
            .context
            .store
            .chain_rules(GLOBAL_CHAIN)
            .acl
            .iter()
            .any(|rule| !rule.allows());
        let has_name_rules = || {
            let mut tables = self.context.store.rule_set_tables().into_iter();
            tables.any(|table| table.chain == GLOBAL_CHAIN && !table.kind.is_declarable())
        };
        if applied_at == 0 || !(has_denial || has_name_rules()) {
            return false;
        }
        let texts = [ChangeAction::FinalisedVersion.text()];
        let mut upgrades = self.context.store.changes_containing(&texts);
        let is_finalised_since = upgrades
            .any(|change| ChangeAction::FinalisedVersion.is(&change.summary.action) && change.revision > applied_at);
        is_finalised_since || !self.context.store.has(Feature::EmqxSources)
    }
}
