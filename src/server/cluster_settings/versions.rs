//! Compares and restores versions of the cluster settings.

use portcullis_model::auth::ClusterSettings;
use portcullis_store::SettingsChange;
use serde_json::{Map, Value};

use super::setting::SettingKind;
use super::table::SETTINGS;

/// Returns an object with the path of each setting, and its text in a difference between two versions.
pub(crate) fn compared_values(settings: &ClusterSettings) -> Value {
    let mut values = Map::new();
    for setting in SETTINGS {
        let text = match &setting.kind {
            SettingKind::Decision(field) => format!("{:?}", field.stored(settings)).to_lowercase(),
            SettingKind::Switch(field) => field.stored(settings).to_string(),
            SettingKind::Duration(field, _) => format!("{:?}", field.stored(settings)),
            SettingKind::Limit(field) => field.stored(settings).to_string(),
            SettingKind::Networks(field) => field.stored_names(settings).join(", "),
        };
        values.insert(setting.path.to_owned(), text.into());
    }
    Value::Object(values)
}

/// Returns the change that brings the `old` settings back.
pub(crate) fn restoring_change(old: &ClusterSettings, present: &ClusterSettings) -> SettingsChange {
    let mut change = SettingsChange::default();
    for setting in SETTINGS {
        match &setting.kind {
            SettingKind::Decision(field) => *field.in_change(&mut change) = Some(field.stored(old)),
            SettingKind::Switch(field) => *field.in_change(&mut change) = Some(field.stored(old)),
            SettingKind::Duration(field, _) => *field.in_change(&mut change) = Some(field.stored(old)),
            SettingKind::Networks(field) => *field.in_change(&mut change) = Some(field.stored(old)),
            // A cluster that is not finalised refuses a change that names a limit.
            SettingKind::Limit(field) if field.stored(old) == field.stored(present) => {}
            SettingKind::Limit(field) => *field.in_change(&mut change) = Some(field.stored(old)),
        }
    }
    change
}
