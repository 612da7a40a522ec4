//! The description of one cluster setting.

use std::ops::RangeInclusive;
use std::time::Duration;

use ipnet::IpNet;
use portcullis_client::pb::v1 as pb;
use portcullis_model::auth::{ClusterSettings, NoAuthenticator, network_name};
use portcullis_store::SettingsChange;

/// A row of the table of cluster settings.
pub struct Setting {
    /// The path in the API, in files and in forms, such as `guess_limit.known`.
    pub path: &'static str,
    pub kind: SettingKind,
    /// The option of `portcullis settings set`, without the leading dashes.
    pub flag: &'static str,
    pub flag_help: &'static str,
    pub section: SettingSection,
    pub label: &'static str,
    pub page_help: &'static str,
}

impl Setting {
    /// The part of the path before the dot, if the setting is in a group.
    pub fn group(&self) -> Option<&'static str> {
        self.path.split_once('.').map(|(group, _)| group)
    }

    /// The path without the group.
    pub fn name(&self) -> &'static str {
        self.path.split_once('.').map_or(self.path, |(_, name)| name)
    }
}

/// The type of a setting's value. Each interface knows how to read and show each kind.
pub enum SettingKind {
    /// Allow or deny. The API sends the number of its enum.
    Decision(Accessors<NoAuthenticator, i32>),
    Switch(Accessors<bool, bool>),
    Duration(Accessors<Duration, pbjson_types::Duration>, DurationBounds),
    /// A number of wrong passwords. 0 turns the limit off.
    Limit(Accessors<u32, u32>),
    Networks(Accessors<Vec<IpNet>, pb::Networks>),
}

/// The field of a setting in the stored record, in a change, and in the message of the API.
pub struct Accessors<Stored, Sent> {
    pub(super) stored: fn(&ClusterSettings) -> Stored,
    pub(super) in_change: fn(&mut SettingsChange) -> &mut Option<Stored>,
    pub(super) sent: fn(&pb::ClusterSettings) -> Option<Sent>,
    pub(super) send: fn(&mut pb::ClusterSettings, Sent),
}

impl<Stored, Sent> Accessors<Stored, Sent> {
    pub fn stored(&self, settings: &ClusterSettings) -> Stored {
        (self.stored)(settings)
    }

    pub fn in_change<'a>(&self, change: &'a mut SettingsChange) -> &'a mut Option<Stored> {
        (self.in_change)(change)
    }

    /// The value in a message. A node of an earlier release does not send every setting.
    pub fn sent(&self, message: &pb::ClusterSettings) -> Option<Sent> {
        (self.sent)(message)
    }

    /// Puts a value into a message.
    pub fn send(&self, message: &mut pb::ClusterSettings, value: Sent) {
        (self.send)(message, value);
    }
}

impl Accessors<NoAuthenticator, i32> {
    /// The decision in a message as `allow` or `deny`.
    pub fn sent_word(&self, message: &pb::ClusterSettings) -> String {
        let number = self.sent(message).unwrap_or_default();
        let decision = pb::cluster_settings::NoAuthenticator::try_from(number).unwrap_or_default();
        decision.as_str_name().to_ascii_lowercase()
    }
}

impl Accessors<Vec<IpNet>, pb::Networks> {
    /// The stored networks as operators write them.
    pub fn stored_names(&self, settings: &ClusterSettings) -> Vec<String> {
        self.stored(settings).into_iter().map(network_name).collect()
    }
}

pub struct DurationBounds {
    pub(super) range: RangeInclusive<Duration>,
    /// The end of the message "must be between …".
    pub(super) in_words: &'static str,
}

/// A part of the dashboard's page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SettingSection {
    Logins,
    WrongPasswords,
    Sessions,
}
