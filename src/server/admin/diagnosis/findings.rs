//! All health checks of a cluster. `portcullis doctor` and the dashboard print what they find.

use std::time::Duration;

use portcullis_backends::anonymous_rights;
use portcullis_client::pb::v1::Finding;
use portcullis_client::pb::v1::finding::Severity;
use portcullis_cluster::{NodeReport, NodeStatus};
use portcullis_model::auth::{AnonymousRights, ClusterSettings, GLOBAL_CHAIN, NoAuthenticator};

use super::backends::check_backends;
use super::certificates::check_certificates;
use super::clones::{check_clones, own_clone_finding};
use super::links::check_links;
use super::nodes::{CLUSTER, check_agreement, check_members, check_node};
use super::quorum::check_quorum_and_leader;
use super::service::DiagnosisService;
use crate::admin::access::{Call, op};
use crate::admin::nodes::members::NodeList;
use crate::admin::nodes::settings::limit_warnings;

/// Operators are warned this long before an API key expires.
pub const KEY_WARNING: Duration = Duration::from_secs(30 * 24 * 3600);

impl DiagnosisService {
    /// Runs all health checks. They read memory only, so they work without a quorum.
    pub(crate) fn diagnose(&self) -> Vec<Finding> {
        self.diagnose_nodes(&self.nodes.list_nodes())
    }

    pub(in crate::admin) fn diagnose_nodes(&self, list: &NodeList) -> Vec<Finding> {
        if let Some(original) = self.context.cluster.original() {
            return vec![own_clone_finding(original)];
        }
        let settings = self.context.store.settings();
        let voter_groups = self.context.cluster.membership().voter_groups;
        let mut findings = Vec::from(check_quorum_and_leader(list));
        if !list.is_cut_off {
            findings.extend(check_agreement(&list.nodes));
        }
        findings.extend(check_members(&voter_groups, &list.nodes));
        findings.extend(check_clones(&list.nodes));
        findings.extend(check_links(list));
        for node in &list.nodes {
            findings.extend(check_node(node, list, settings.max_staleness));
        }
        findings.extend(self.check_finalised(&list.nodes));
        findings.extend(self.own_copy.check_copy());
        findings.extend(self.own_copy.check_former_site());
        findings.extend(self.sites.check_sites());

        let open_warnings = self.chains.open_chain_warnings();
        findings.extend(check_open_chains(&open_warnings, &settings));
        findings.extend(self.check_client_ids());
        findings.extend(self.check_tenant_topics());
        findings.extend(self.check_group_order());
        findings.extend(self.check_quarantines());
        findings.extend(self.check_stored_rules());
        let reports: Vec<_> = list.nodes.iter().filter_map(|node| node.report.as_ref()).collect();
        let has_brokers = self.has_brokers(&reports);
        if has_brokers || self.has_tenants_in_names() {
            findings.extend(self.check_shared_client_ids());
        }
        if has_brokers {
            findings.extend(self.check_forgotten_clients());
        }
        findings.extend(self.check_limited_addresses());
        findings.extend(check_cluster_settings(&settings));

        findings.extend(self.check_brokers(&reports));
        findings.extend(self.check_login_tables(&reports));
        findings.extend(
            reports
                .iter()
                .flat_map(|report| check_certificates(report, self.context.clock.now())),
        );
        findings.extend(self.check_cold_start(&reports));
        findings.extend(self.check_root_key(&reports));
        findings.extend(reports.into_iter().flat_map(weaknesses));
        findings.extend(self.check_refused_keys(&list.nodes));
        findings.extend(self.check_key_expiry());
        findings.extend(self.operators.check_exposed_secrets());
        findings.extend(self.check_sign_in());
        findings.extend(self.check_authenticators(&list.nodes, &open_warnings));
        findings
    }

    /// Warns if all nodes know a newer version than the cluster uses.
    fn check_finalised(&self, nodes: &[NodeStatus]) -> Option<Finding> {
        let versions = nodes
            .iter()
            .filter(|node| node.voter || node.answered)
            .map(|node| node.report.as_ref().map_or(0, |report| report.newest_version));
        if versions.min()? <= self.context.store.cluster_version() {
            return None;
        }
        let found = "the upgrade is not finalised";
        let advice = "Run `portcullis cluster finalise` when you no longer want to go back.";
        Some(Finding::new(Severity::Warning, "version", CLUSTER, found, advice))
    }

    fn check_root_key(&self, reports: &[&NodeReport]) -> Option<Finding> {
        let keys = self.context.store.wrapped_keys()?;
        // A data folder that is gone says nothing about the place of the key.
        if reports.iter().any(|report| !report.journal_error.is_empty()) {
            return None;
        }
        let progress = if keys.has_old_records {
            "; records are being encrypted with a new data key"
        } else {
            ""
        };
        let finding = |place: &str, advice: &str| {
            let found = format!("{place} (id {}){progress}", keys.root_id);
            Finding::new(Severity::Ok, "security", "root key", found, advice)
        };
        if reports.iter().any(|report| report.stores_root_key) {
            let advice = "A stolen disk reveals all secrets. See “Protect the root key” in docs/security.md.";
            return Some(finding("stored beside the data", advice));
        }
        Some(finding("stored outside the data folders", ""))
    }

    fn check_sign_in(&self) -> Option<Finding> {
        let found = "passwords are off, so only the provider lets people into the dashboard";
        let advice = "`portcullis operator sign-in test` checks the provider.";
        let finding = Finding::new(Severity::Ok, "security", CLUSTER, found, advice);
        self.context.store.sign_in().refuses_passwords.then_some(finding)
    }

    fn check_key_expiry(&self) -> Vec<Finding> {
        let now = self.context.clock.now();
        let mut findings = Vec::new();
        for key in self.operators.operators() {
            let found = if key.scope.has_expired(now) {
                "it has expired"
            } else if key.scope.has_expired(now.plus(KEY_WARNING)) {
                "it expires within 30 days"
            } else {
                continue;
            };
            let about = format!("API key {}", key.name);
            let advice = format!("Run `portcullis operator rotate {}`, or delete the key.", key.id);
            findings.push(Finding::new(Severity::Warning, "keys", &about, found, advice));
        }
        findings
    }

    /// Checks the backend and the settings of each authenticator. Leaves out the warnings that are `reported` already.
    fn check_authenticators(&self, nodes: &[NodeStatus], reported: &[String]) -> Vec<Finding> {
        let mut rows = self.chains.chain_status_on(nodes, "");
        // A site lacks these on purpose, and has a finding of its own for them.
        rows.retain(|(view, _)| !self.own_copy.is_withheld(&view.record.key));
        let mut findings = check_backends(&rows);
        for (view, _) in &rows {
            let about = view.name();
            if view.record.enabled
                && let Some(rights) = anonymous_rights(&view.record)
            {
                findings.push(anonymous_finding(&view.record.key.chain, rights));
            }
            for warning in view.warnings.iter().filter(|warning| !reported.contains(warning)) {
                let key = &view.record.key;
                let chain_flag = if key.chain == GLOBAL_CHAIN {
                    String::new()
                } else {
                    format!(" --chain {}", key.chain)
                };
                let advice = format!("Change it: `portcullis authenticator update {}{chain_flag}`.", key.id);
                findings.push(Finding::new(Severity::Warning, "settings", &about, warning, advice));
            }
        }
        findings
    }

    pub async fn get_findings(&self, _: &Call<op::Diagnose>) -> Vec<Finding> {
        let mut findings = self.diagnose();
        self.add_open_services(&mut findings).await;
        findings
    }
}

fn anonymous_finding(chain: &str, rights: AnonymousRights) -> Finding {
    let found = match rights {
        AnonymousRights::OwnRules => "anonymous clients are admitted, with the rules of the group `anonymous`",
        AnonymousRights::AllRules => "anonymous clients are admitted, and also get the rules of the chain",
    };
    let advice = format!("Check their rights: `portcullis authorize --listener {chain} publish TOPIC`.");
    Finding::new(Severity::Ok, "security", chain, found, advice)
}

fn check_open_chains(open_warnings: &[String], settings: &ClusterSettings) -> Vec<Finding> {
    let mut findings = Vec::new();
    if open_warnings.is_empty() {
        findings.push(Finding::ok("chains", CLUSTER, "no chain lets every client in"));
    }
    for warning in open_warnings {
        let advice = "Enable an authenticator, or run `portcullis settings set --no-authenticator deny`.";
        findings.push(Finding::new(Severity::Warning, "chains", CLUSTER, warning, advice));
    }
    if open_warnings.is_empty() && settings.no_authenticator == NoAuthenticator::Allow {
        let found = "`no_authenticator` is `allow`: a chain lets every client in once it has no enabled authenticator";
        let advice = "Run `portcullis settings set --no-authenticator deny`.";
        findings.push(Finding::new(Severity::Ok, "security", CLUSTER, found, advice));
    }
    findings
}

fn check_cluster_settings(settings: &ClusterSettings) -> Vec<Finding> {
    let mut findings = Vec::new();
    for warning in limit_warnings(settings) {
        let advice = "Set it again; see `portcullis settings set --help`.";
        findings.push(Finding::new(Severity::Warning, "settings", CLUSTER, &warning, advice));
    }
    if settings.detailed_reasons {
        let found = "clients get the exact reason of a denial, which shows attackers which users exist";
        let advice = "Run `portcullis settings set --detailed-reasons false`.";
        findings.push(Finding::new(Severity::Warning, "settings", CLUSTER, found, advice));
    }
    findings
}

/// Lists what weakens a node. The operator may have chosen it, so these findings are no warnings.
fn weaknesses(report: &NodeReport) -> Vec<Finding> {
    let node = format!("node {}", report.id);
    let mut findings = Vec::new();
    if !report.weak_settings.is_empty() {
        let found = format!("weakened by `{}`", report.weak_settings.join("`, `"));
        let advice = "Use the defaults, unless you have accepted the risk.";
        findings.push(Finding::new(Severity::Ok, "security", &node, found, advice));
    }
    if report.stores_admin_key {
        let found = "the first admin key is in the data folder";
        let advice = "Move `first-admin.key` to a safe place.";
        findings.push(Finding::new(Severity::Ok, "security", &node, found, advice));
    }
    findings
}
