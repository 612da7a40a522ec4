//! The cluster settings: read and change.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use ipnet::IpNet;
use portcullis_model::auth::{ClusterSettings, GuessLimit, GuessLimitChange, parse_network};
use portcullis_model::fields::Violation;
use portcullis_store::{SettingsChange, command};

use crate::admin::access::{Call, op};
use crate::admin::error::{AdminError, nothing_to_change};
use crate::admin::handle::{Admin, already_applied};

const STALENESS: RangeInclusive<Duration> = Duration::from_millis(100)..=days(7);
const SESSION_IDLE: RangeInclusive<Duration> = Duration::from_secs(60)..=days(1);
const SESSION_LIFETIME: RangeInclusive<Duration> = Duration::from_secs(300)..=days(30);
const MAX_EXEMPT_NETWORKS: usize = 256;

const fn days(days: u64) -> Duration {
    Duration::from_secs(days * 24 * 3600)
}

/// The cluster settings, with a warning for each chain that lets every client in and each limit that is off.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SettingsView {
    pub settings: Arc<ClusterSettings>,
    pub warnings: Vec<String>,
}

impl Admin {
    /// The cluster settings.
    pub(crate) fn settings(&self) -> SettingsView {
        SettingsView {
            settings: self.store.settings(),
            warnings: [self.open_chain_warnings(), limit_warnings(&self.store.settings())].concat(),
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
        if self.store.cluster_version() < 2 {
            let defaults = GuessLimit::default();
            change.guess_limit = GuessLimitChange::between(defaults, change.guess_limit.applied_to(defaults));
        }
        let change = change.for_version(self.store.cluster_version());
        let outcome = self.write(options, command::UpdateSettings { change }).await?;
        let Some(settings) = outcome.reply else {
            return Err(already_applied(options, outcome.revision));
        };
        let mut warnings = self.open_chain_warnings();
        for warning in &warnings {
            tracing::warn!(by = options.by.name(), warning, "settings let every client in");
        }
        warnings.extend(limit_warnings(&settings));
        Ok(SettingsView { settings, warnings })
    }
}

/// One for each limit on guesses that is off.
pub(crate) fn limit_warnings(settings: &ClusterSettings) -> Vec<String> {
    let off = settings
        .guess_limit
        .named()
        .into_iter()
        .filter(|(_, limit)| *limit == 0);
    let mut warnings: Vec<_> = off
        .map(|(name, _)| format!("`{name}` is 0: this limit on wrong passwords is off"))
        .collect();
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

/// Reads the setting `exempt_networks`. Empty entries and repeated ones are left out.
pub fn read_exempt_networks<'a>(texts: impl Iterator<Item = &'a str>) -> Result<Vec<IpNet>, Violation> {
    let invalid = |why: String| Violation::new("exempt_networks", why);
    let mut networks = Vec::new();
    for text in texts.map(str::trim).filter(|text| !text.is_empty()) {
        let network = parse_network(text).ok_or_else(|| {
            invalid(format!(
                "must be addresses or networks such as 10.0.0.0/8, and `{text:.60}` is neither"
            ))
        })?;
        if !networks.contains(&network) {
            networks.push(network);
        }
        if networks.len() > MAX_EXEMPT_NETWORKS {
            return Err(invalid(format!("must have at most {MAX_EXEMPT_NETWORKS} networks")));
        }
    }
    Ok(networks)
}

pub(crate) fn check(change: &SettingsChange, mut violations: Vec<Violation>) -> Result<(), AdminError> {
    let idle = change.session_idle;
    let lifetime = change.session_lifetime;
    for (field, value, range, range_text) in [
        ("max_staleness", change.max_staleness, STALENESS, "100 ms and 7 days"),
        ("session_idle", idle, SESSION_IDLE, "1 minute and 24 hours"),
        ("session_lifetime", lifetime, SESSION_LIFETIME, "5 minutes and 30 days"),
    ] {
        if value.is_some_and(|value| !range.contains(&value)) {
            violations.push(Violation::new(field, format!("must be between {range_text}")));
        }
    }
    let limits = change.guess_limit.applied_to(GuessLimit::default()).named().into_iter();
    let too_high = limits.filter(|(_, limit)| *limit > GuessLimit::MAX);
    violations.extend(too_high.map(|(field, _)| Violation::new(field, format!("must be at most {}", GuessLimit::MAX))));
    if violations.is_empty() && *change == SettingsChange::default() {
        violations.push(nothing_to_change());
    }
    AdminError::unless_empty(violations)
}

#[cfg(test)]
mod tests {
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
