//! Converts the cluster settings to their message, and a message with a field mask to a change.

use portcullis_client::pb::v1 as pb;
use portcullis_client::pb::v1::cluster_settings::NoAuthenticator as PbNoAuthenticator;
use portcullis_model::auth::NoAuthenticator;
use portcullis_model::fields::Violation;
use portcullis_store::SettingsChange;

use super::convert::{duration_from, key_name, known_timestamp};
use super::mask::UpdateMask;
use crate::admin::{HistoryService, SettingsView};
use crate::cluster_settings::{SETTINGS, Setting, SettingKind, durations_last, read_networks};

pub(super) fn with_author(history: &HistoryService, view: SettingsView) -> pb::ClusterSettings {
    pb::ClusterSettings {
        updated_by_name: key_name(history, &view.settings.updated_by),
        ..message(view)
    }
}

pub(super) fn message(view: SettingsView) -> pb::ClusterSettings {
    let SettingsView { settings, warnings } = view;
    let mut message = pb::ClusterSettings {
        revision: settings.revision,
        updated_at: known_timestamp(settings.updated_at),
        updated_by: settings.updated_by.clone(),
        warnings,
        ..Default::default()
    };
    for setting in SETTINGS {
        match &setting.kind {
            SettingKind::Decision(field) => {
                let decision = match field.stored(&settings) {
                    NoAuthenticator::Allow => PbNoAuthenticator::Allow,
                    NoAuthenticator::Deny => PbNoAuthenticator::Deny,
                };
                field.send(&mut message, decision.into());
            }
            SettingKind::Switch(field) => field.send(&mut message, field.stored(&settings)),
            SettingKind::Duration(field, _) => field.send(&mut message, field.stored(&settings).into()),
            SettingKind::Limit(field) => field.send(&mut message, field.stored(&settings)),
            SettingKind::Networks(field) => {
                let networks = field.stored_names(&settings);
                field.send(&mut message, pb::Networks { networks });
            }
        }
    }
    message
}

pub(super) fn change(sent: &pb::ClusterSettings, paths: &[String]) -> (SettingsChange, Vec<Violation>) {
    let mut mask = UpdateMask::new(paths, &updatable_paths());
    let mut change = SettingsChange::default();
    for setting in durations_last() {
        match &setting.kind {
            SettingKind::Decision(field) => {
                let value = field.sent(sent).and_then(|number| decision_from(number, setting.path));
                *field.in_change(&mut change) = selected(&mut mask, paths, setting, value);
            }
            SettingKind::Switch(field) => {
                *field.in_change(&mut change) = selected(&mut mask, paths, setting, field.sent(sent).map(Ok));
            }
            SettingKind::Duration(field, _) => {
                let value = field.sent(sent).map(|duration| duration_from(duration, setting.path));
                *field.in_change(&mut change) = selected(&mut mask, paths, setting, value);
            }
            SettingKind::Limit(field) => {
                *field.in_change(&mut change) = selected(&mut mask, paths, setting, field.sent(sent).map(Ok));
            }
            SettingKind::Networks(field) => {
                let value = field
                    .sent(sent)
                    .map(|list| read_networks(setting.path, list.networks.iter().map(String::as_str)));
                *field.in_change(&mut change) = selected(&mut mask, paths, setting, value);
            }
        }
    }
    (change, mask.violations)
}

/// A mask can name settings and groups.
fn updatable_paths() -> Vec<&'static str> {
    let mut paths = Vec::new();
    for setting in SETTINGS {
        if let Some(group) = setting.group()
            && !paths.contains(&group)
        {
            paths.push(group);
        }
        paths.push(setting.path);
    }
    paths
}

/// Returns the value if it is valid and the mask selects it. A group in the mask selects its settings that are set.
fn selected<T>(
    mask: &mut UpdateMask<'_>,
    paths: &[String],
    setting: &Setting,
    value: Option<Result<T, Violation>>,
) -> Option<T> {
    let named_group = paths.iter().find(|path| setting.group() == Some(path.as_str()));
    match named_group {
        Some(group) if value.is_some() => mask.replaced(group, value),
        _ => mask.replaced(setting.path, value),
    }
}

fn decision_from(number: i32, path: &str) -> Option<Result<NoAuthenticator, Violation>> {
    match PbNoAuthenticator::try_from(number) {
        Ok(PbNoAuthenticator::Unspecified) => None,
        Ok(PbNoAuthenticator::Allow) => Some(Ok(NoAuthenticator::Allow)),
        Ok(PbNoAuthenticator::Deny) => Some(Ok(NoAuthenticator::Deny)),
        Err(_) => Some(Err(Violation::new(path, "must be ALLOW or DENY"))),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_group_in_the_mask_selects_its_settings_that_are_set() {
        let sent = pb::ClusterSettings {
            detailed_reasons: Some(true),
            guess_limit: Some(pb::GuessLimit {
                known: Some(3),
                ..Default::default()
            }),
            ..Default::default()
        };
        let mut expected = SettingsChange::default();
        expected.guess_limit.known = Some(3);
        assert_eq!(change(&sent, &["guess_limit".to_owned()]), (expected, vec![]));
    }

    #[test]
    fn settings_that_are_not_set_stay_as_they_are() {
        let only_staleness = pb::ClusterSettings {
            max_staleness: Some(Duration::from_secs(9).into()),
            ..Default::default()
        };
        let expected = SettingsChange {
            max_staleness: Some(Duration::from_secs(9)),
            ..SettingsChange::default()
        };
        assert_eq!(change(&only_staleness, &[]), (expected, vec![]));
        assert_eq!(change(&pb::ClusterSettings::default(), &[]), Default::default());
    }

    #[test]
    fn missing_and_invalid_settings_are_all_reported() {
        let paths = ["no_authenticator", "detailed_reasons", "max_staleness", "max_stalenes"].map(str::to_owned);
        let fields = |sent: &pb::ClusterSettings| {
            let violations = change(sent, &paths).1;
            violations.into_iter().map(|found| found.field).collect::<Vec<_>>()
        };
        let expected = ["update_mask", "no_authenticator", "detailed_reasons", "max_staleness"];
        assert_eq!(fields(&pb::ClusterSettings::default()), expected);
        let wrong = pb::ClusterSettings {
            no_authenticator: 9,
            detailed_reasons: Some(true),
            max_staleness: Some(pbjson_types::Duration { seconds: -1, nanos: 0 }),
            ..Default::default()
        };
        assert_eq!(fields(&wrong), ["update_mask", "no_authenticator", "max_staleness"]);
    }
}
