//! The cluster settings: read and change.

use std::sync::Arc;

use portcullis_model::auth::encoding::{EncodingError, encode};
use portcullis_model::auth::{ClusterSettings, Feature, GuessLimit, GuessLimitChange};
use portcullis_model::fields::Violation;
use portcullis_store::{SettingsChange, command};

use super::service::NodeService;
use crate::admin::access::{Call, op};
use crate::admin::context::handle::already_applied;
use crate::admin::error::{AdminError, nothing_to_change};
use crate::cluster_settings::out_of_bounds;

/// The cluster settings, with a warning for each chain that lets every client in and each limit that is off.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SettingsView {
    pub settings: Arc<ClusterSettings>,
    pub warnings: Vec<String>,
}

impl NodeService {
    /// The cluster settings.
    pub(crate) fn settings(&self) -> SettingsView {
        SettingsView {
            settings: self.context.store.settings(),
            warnings: [
                self.chains.open_chain_warnings(),
                limit_warnings(&self.context.store.settings()),
            ]
            .concat(),
        }
    }

    /// Changes the cluster settings. Reports `violations`, which the interface has found, together with all others.
    pub async fn update_settings(
        &self,
        call: &Call<op::UpdateSettings>,
        mut change: SettingsChange,
        violations: Vec<Violation>,
    ) -> Result<SettingsView, AdminError> {
        let options = &call.options;
        check(&change, violations)?;
        // Until the cluster is finalised, the limits have their defaults. A program that sends back what it has read must not be refused.
        if !self.context.store.has(Feature::GuessLimits) {
            let defaults = GuessLimit::default();
            change.guess_limit = GuessLimitChange::between(defaults, change.guess_limit.applied_to(defaults));
        }
        let change = change.for_version(self.context.store.cluster_version());
        let outcome = self.context.write(options, command::UpdateSettings { change }).await?;
        let Some(settings) = outcome.reply else {
            return Err(already_applied(options, outcome.revision));
        };
        let mut warnings = self.chains.open_chain_warnings();
        for warning in &warnings {
            tracing::warn!(by = options.by.name(), warning, "settings let every client in");
        }
        warnings.extend(limit_warnings(&settings));
        Ok(SettingsView { settings, warnings })
    }
}

/// Returns a warning for each limit on guesses that is off.
pub(crate) fn limit_warnings(settings: &ClusterSettings) -> Vec<String> {
    let mut warnings = Vec::new();
    for (name, limit) in settings.guess_limit.named() {
        if limit == 0 {
            warnings.push(format!("`{name}` is 0: this limit on wrong passwords is off"));
        }
    }
    if let Some(everything) = settings
        .exempt_networks
        .iter()
        .find(|network| network.prefix_len() == 0)
    {
        warnings.push(format!(
            "`exempt_networks` has {everything}: the limit on wrong passwords from one address is off"
        ));
    }
    warnings
}

pub(crate) fn check(change: &SettingsChange, mut violations: Vec<Violation>) -> Result<(), AdminError> {
    violations.extend(out_of_bounds(change.clone()));
    if violations.is_empty() && *change == SettingsChange::default() {
        violations.push(nothing_to_change());
    }
    AdminError::unless_empty(violations)
}

/// Fails if a setting has a value that the cluster cannot store yet. A write finds that out by itself, but a dry run does not.
pub(crate) fn require_version(settings: &ClusterSettings, cluster_version: u32) -> Result<(), AdminError> {
    match encode(cluster_version, settings) {
        Err(error @ EncodingError::NeedsNewerVersion) => Err(AdminError::Precondition(error.to_string())),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn fields_at_fault(change: &SettingsChange, found: Vec<Violation>) -> Vec<String> {
        match check(change, found) {
            Ok(()) => Vec::new(),
            Err(AdminError::Invalid(violations)) => violations.into_iter().map(|violation| violation.field).collect(),
            Err(other) => panic!("{other}"),
        }
    }

    #[test]
    fn durations_have_bounds_and_all_violations_are_reported_together() {
        let change = |staleness, idle, lifetime| SettingsChange {
            max_staleness: Some(Duration::from_secs(staleness)),
            session_idle: Some(Duration::from_secs(idle)),
            session_lifetime: Some(Duration::from_secs(lifetime)),
            ..SettingsChange::default()
        };
        assert_eq!(fields_at_fault(&change(2, 60, 300), Vec::new()), [""; 0]);
        let found = vec![Violation::new("no_authenticator", "must be ALLOW or DENY")];
        let fields = ["no_authenticator", "max_staleness", "session_idle", "session_lifetime"];
        assert_eq!(fields_at_fault(&change(0, 59, 31 * 24 * 3600), found), fields);
    }

    #[test]
    fn a_change_of_nothing_is_refused() {
        assert_eq!(fields_at_fault(&SettingsChange::default(), Vec::new()), ["update_mask"]);
    }
}
