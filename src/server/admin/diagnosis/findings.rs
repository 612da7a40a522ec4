//! All health checks of a cluster. `portcullis doctor` and the dashboard print what they find.

use std::time::Duration;

use portcullis_client::pb::v1::Finding;
use portcullis_client::pb::v1::finding::Severity;
use portcullis_cluster::NodeReport;
use portcullis_model::auth::NoAuthenticator;

use crate::admin::diagnosis::backends::check_backends;
use crate::admin::diagnosis::nodes::{CLUSTER, check_cluster, check_members, check_node};
use crate::admin::handle::Admin;

/// Operators are warned this long before an API key expires.
pub const KEY_WARNING: Duration = Duration::from_secs(30 * 24 * 3600);

impl Admin {
    /// Runs all health checks. They read memory only, so they work without a quorum.
    pub(crate) fn diagnose(&self) -> Vec<Finding> {
        let list = self.list_nodes();
        let health = self.cluster_health();
        let settings = self.store.settings();
        let mut findings = check_cluster(health.quorum, &list.nodes);
        findings.extend(check_members(&self.cluster.membership().voter_groups, &list.nodes));
        for node in &list.nodes {
            findings.extend(check_node(node, list.leader_log_index, settings.max_staleness));
        }
        let known = list
            .nodes
            .iter()
            .map(|node| node.report.as_ref().map(|report| report.newest_version));
        if known.min().flatten() > Some(self.store.cluster_version()) {
            let advice = "Run `portcullis cluster finalise` when you no longer want to go back.";
            findings.push(Finding::new(
                Severity::Warning,
                "version",
                CLUSTER,
                "the upgrade is not finalised",
                advice,
            ));
        }
        let open_warnings = self.open_chain_warnings();
        if open_warnings.is_empty() {
            findings.push(Finding::ok("chains", CLUSTER, "no chain lets every client in"));
        }
        for warning in &open_warnings {
            let advice = "Enable an authenticator, or run `portcullis settings set --no-authenticator deny`.";
            findings.push(Finding::new(Severity::Warning, "chains", CLUSTER, warning, advice));
        }
        if open_warnings.is_empty() && settings.no_authenticator == NoAuthenticator::Allow {
            let found =
                "`no_authenticator` is `allow`: a chain lets every client in once it has no enabled authenticator";
            let advice = "Run `portcullis settings set --no-authenticator deny`.";
            findings.push(Finding::new(Severity::Ok, "security", CLUSTER, found, advice));
        }
        findings.extend(self.check_client_ids());
        findings.extend(self.check_shared_topics());
        findings.extend(self.check_shared_client_ids());
        findings.extend(self.check_forgotten_clients());
        findings.extend(self.check_limited_addresses());
        for warning in crate::admin::nodes::settings::limit_warnings(&settings) {
            let advice = "Set it again; see `portcullis settings set --help`.";
            findings.push(Finding::new(Severity::Warning, "settings", CLUSTER, &warning, advice));
        }
        if settings.detailed_reasons {
            let found = "clients get the exact reason of a denial, which shows attackers which users exist";
            let advice = "Run `portcullis settings set --detailed-reasons false`.";
            findings.push(Finding::new(Severity::Warning, "settings", CLUSTER, found, advice));
        }
        if let Some(keys) = self.store.wrapped_keys() {
            let is_stored = list
                .nodes
                .iter()
                .filter_map(|node| node.report.as_ref())
                .any(|report| report.stores_root_key);
            let (place, advice) = match is_stored {
                true => (
                    "stored beside the data",
                    "A stolen disk reveals all secrets. See “Protect the root key” in docs/security.md.",
                ),
                false => ("stored outside the data folders", ""),
            };
            let progress = if keys.has_old_records {
                "; records are being encrypted with a new data key"
            } else {
                ""
            };
            findings.push(Finding::new(
                Severity::Ok,
                "security",
                "root key",
                format!("{place} (id {}){progress}", keys.root_id),
                advice,
            ));
        }
        findings.extend(
            list.nodes
                .iter()
                .filter_map(|node| node.report.as_ref())
                .flat_map(weaknesses),
        );
        let now = self.clock.now();
        for key in self
            .operators()
            .iter()
            .filter(|key| key.scope.has_expired(now.plus(KEY_WARNING)))
        {
            let found = if key.scope.has_expired(now) {
                "it has expired"
            } else {
                "it expires within 30 days"
            };
            let advice = format!("Run `portcullis operator rotate {}`, or delete the key.", key.id);
            findings.push(Finding::new(
                Severity::Warning,
                "keys",
                &format!("API key {}", key.name),
                found,
                advice,
            ));
        }
        let rows = self.chain_status("");
        findings.extend(check_backends(&rows));
        for (view, _) in &rows {
            let warnings = view.warnings.iter();
            for warning in warnings.filter(|warning| !open_warnings.contains(warning)) {
                let advice = format!("Change it: `portcullis authenticator update {}`.", view.record.key.id);
                findings.push(Finding::new(
                    Severity::Warning,
                    "settings",
                    &view.name(),
                    warning,
                    advice,
                ));
            }
        }
        findings
    }
}

/// The operator may have chosen these, so they are no warnings.
fn weaknesses(report: &NodeReport) -> impl Iterator<Item = Finding> {
    let settings = (!report.weak_settings.is_empty()).then(|| {
        (
            format!("weakened by `{}`", report.weak_settings.join("`, `")),
            "Use the defaults, unless you have accepted the risk.",
        )
    });
    let key = report.stores_admin_key.then(|| {
        (
            "the first admin key is in the data folder".to_owned(),
            "Move `first-admin.key` to a safe place.",
        )
    });
    let node = format!("node {}", report.id);
    settings
        .into_iter()
        .chain(key)
        .map(move |(found, advice)| Finding::new(Severity::Ok, "security", &node, found, advice))
}
