//! Reads the cluster settings in a file of `apply`.

use portcullis_client::pb::v1 as pb;
use portcullis_client::pb::v1::cluster_settings::NoAuthenticator;
use portcullis_server::cluster_settings::{SETTINGS, Setting, SettingKind};
use serde_json::Value;

use super::files::allows;
use super::mistakes::{Field, Mistakes};
use super::place::Place;
use crate::cli::options::duration;

pub(super) fn read(place: &Place, value: &Value, mistakes: &mut Mistakes) -> pb::ClusterSettings {
    let mut reader = SettingsReader {
        settings: pb::ClusterSettings::default(),
        mistakes,
    };
    let mut keys: Vec<_> = SETTINGS
        .iter()
        .map(|setting| setting.group().unwrap_or(setting.path))
        .collect();
    keys.dedup();
    for Field { key, place, value } in reader.mistakes.fields(place, value, &keys) {
        reader.read_path(key, &place, value);
    }
    reader.settings
}

struct SettingsReader<'a> {
    settings: pb::ClusterSettings,
    mistakes: &'a mut Mistakes,
}

impl SettingsReader<'_> {
    /// Reads one setting, or the settings of a group.
    fn read_path(&mut self, path: &str, place: &Place, value: &Value) {
        if let Some(setting) = SETTINGS.iter().find(|setting| setting.path == path) {
            if let Err(why) = self.read_setting(setting, place, value) {
                self.mistakes.add(place, why.as_str());
            }
            return;
        }

        let members = SETTINGS.iter().filter(|setting| setting.group() == Some(path));
        let names: Vec<_> = members.map(Setting::name).collect();
        for Field {
            key: name,
            place,
            value,
        } in self.mistakes.fields(place, value, &names)
        {
            self.read_path(&format!("{path}.{name}"), &place, value);
        }
    }

    fn read_setting(&mut self, setting: &Setting, place: &Place, value: &Value) -> Result<(), String> {
        let settings = &mut self.settings;
        match &setting.kind {
            SettingKind::Decision(field) => {
                let decision = if allows(value)? {
                    NoAuthenticator::Allow
                } else {
                    NoAuthenticator::Deny
                };
                field.send(settings, decision.into());
            }
            SettingKind::Switch(field) => field.send(settings, value.as_bool().ok_or("must be true or false")?),
            SettingKind::Duration(field, _) => {
                let text = value.as_str().ok_or("must have a unit, as in `30s` or `12h`")?;
                field.send(settings, duration(text)?.into());
            }
            SettingKind::Limit(field) => {
                let limit = value.as_u64().and_then(|number| u32::try_from(number).ok());
                field.send(settings, limit.ok_or("must be a whole number")?);
            }
            SettingKind::Networks(field) => {
                let mut networks = Vec::new();
                for (place, value) in self.mistakes.list(place, value) {
                    let text = value
                        .as_str()
                        .ok_or("must be an address or a network such as 10.0.0.0/8");
                    networks.extend(self.mistakes.take(&place, text).map(str::to_owned));
                }
                field.send(settings, pb::Networks { networks });
            }
        }
        Ok(())
    }
}
