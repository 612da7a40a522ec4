//! Finds the rules through which a tenant gets the topics of others by naming a user, or would get them if its chain shared topics.

use std::collections::BTreeSet;

use portcullis_backends::listed_rules;
use portcullis_client::pb::v1::Finding;
use portcullis_client::pb::v1::finding::Severity;
use portcullis_model::auth::{AclRule, AuthenticatorFeed as _, Feature};

use super::service::DiagnosisService;

/// The check names this many rules of each chain.
const NAMED_RULES: usize = 20;

impl DiagnosisService {
    pub(super) fn check_tenant_topics(&self) -> Vec<Finding> {
        if self.context.store.namespaces().is_empty() {
            return Vec::new();
        }
        let records = self.context.store.authenticators();
        let chains: BTreeSet<_> = records.iter().map(|record| &record.key.chain).collect();
        let mut findings = Vec::new();
        for chain in chains {
            let stored = self.context.store.chain_rules(chain);
            let sources = records
                .iter()
                .filter(|record| record.enabled && record.key.chain == *chain);
            let mut rules = stored.acl.clone();
            rules.extend(sources.flat_map(listed_rules));

            let shares = stored.shares_tenant_topics || !self.context.store.has(Feature::TenantTopics);
            let trusting = rules
                .iter()
                .filter(|rule| rule.trusts_tenants_names())
                .take(NAMED_RULES);
            findings.extend(trusting.map(|rule| finding(chain, rule, shares)));
            if stored.client_id_prefix.is_empty() {
                findings.extend(
                    rules
                        .iter()
                        .find(|rule| shares_client_id(rule))
                        .map(|rule| shared(chain, rule)),
                );
            }
        }
        findings
    }
}

fn shares_client_id(rule: &AclRule) -> bool {
    let has = |text| rule.topic.contains(text);
    rule.allows()
        && has("${clientid}")
        && !has("${namespace}")
        && !has("${client_attrs.tns}")
        && !rule.trusts_tenants_names()
}

fn finding(chain: &str, rule: &AclRule, shares: bool) -> Finding {
    if shares {
        return shared(chain, rule);
    }
    let found = format!("`{rule}` does not apply to tenants, because they choose their names");
    let advice = "For tenants, add a rule that begins with `${namespace}/`; see docs/tenants.md.";
    Finding::new(Severity::Ok, "rules", chain, found, advice)
}

fn shared(chain: &str, rule: &AclRule) -> Finding {
    let found = format!("`{rule}` gives equal names of different namespaces the same topics");
    let advice = "Begin its topic with `${namespace}/`, unless each namespace has a broker or a mountpoint of its own.";
    Finding::new(Severity::Warning, "rules", chain, found, advice)
}
