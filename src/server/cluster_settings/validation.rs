//! Checks the values of cluster settings.

use ipnet::IpNet;
use portcullis_model::auth::{GuessLimit, parse_network};
use portcullis_model::fields::Violation;
use portcullis_store::SettingsChange;

use super::setting::SettingKind;
use super::table::SETTINGS;

const MAX_EXEMPT_NETWORKS: usize = 256;

/// Returns a violation for each value that is too small or too large.
pub(crate) fn out_of_bounds(mut change: SettingsChange) -> Vec<Violation> {
    let mut violations = Vec::new();
    for setting in SETTINGS {
        match &setting.kind {
            SettingKind::Duration(field, bounds) => {
                let duration = *field.in_change(&mut change);
                if duration.is_some_and(|duration| !bounds.range.contains(&duration)) {
                    let why = format!("must be between {}", bounds.in_words);
                    violations.push(Violation::new(setting.path, why));
                }
            }
            SettingKind::Limit(field) => {
                let limit = *field.in_change(&mut change);
                if limit.is_some_and(|limit| limit > GuessLimit::MAX) {
                    let why = format!("must be at most {}", GuessLimit::MAX);
                    violations.push(Violation::new(setting.path, why));
                }
            }
            SettingKind::Decision(_) | SettingKind::Switch(_) | SettingKind::Networks(_) => {}
        }
    }
    violations
}

/// Reads the setting `exempt_networks`.
pub fn read_exempt_networks<'a>(texts: impl Iterator<Item = &'a str>) -> Result<Vec<IpNet>, Violation> {
    read_networks("exempt_networks", texts)
}

/// Reads the networks of the setting at `path`. Empty entries and repeated ones are left out.
pub fn read_networks<'a>(path: &str, texts: impl Iterator<Item = &'a str>) -> Result<Vec<IpNet>, Violation> {
    let invalid = |why: String| Violation::new(path, why);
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
