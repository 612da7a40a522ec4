//! Every cluster setting, with its bounds and its texts.
//!
//! A new setting needs a row here, and a field in `nodes.proto`, in `ClusterSettings` and in `SettingsChange`.

use std::time::Duration;

use super::setting::{Accessors, DurationBounds, Setting, SettingKind, SettingSection};

/// The settings in the order in which they are shown. The settings of a group stand together.
pub const SETTINGS: &[Setting] = &[
    Setting {
        path: "no_authenticator",
        kind: SettingKind::Decision(Accessors {
            stored: |settings| settings.no_authenticator,
            in_change: |change| &mut change.no_authenticator,
            sent: |message| Some(message.no_authenticator),
            send: |message, value| message.no_authenticator = value,
        }),
        flag: "no-authenticator",
        flag_help: "Result of a login if its chain has no enabled authenticator",
        section: SettingSection::Logins,
        label: "Empty chains",
        page_help: "Applies while a chain has no enabled authenticator.",
    },
    Setting {
        path: "detailed_reasons",
        kind: SettingKind::Switch(Accessors {
            stored: |settings| settings.detailed_reasons,
            in_change: |change| &mut change.detailed_reasons,
            sent: |message| message.detailed_reasons,
            send: |message, value| message.detailed_reasons = Some(value),
        }),
        flag: "detailed-reasons",
        flag_help: "Tell clients the exact reason of a denial; this also helps attackers",
        section: SettingSection::Logins,
        label: "Detailed denial reasons",
        page_help: "Clients learn why they are denied. Attackers can use this to find user names.",
    },
    Setting {
        path: "max_staleness",
        kind: SettingKind::Duration(
            Accessors {
                stored: |settings| settings.max_staleness,
                in_change: |change| &mut change.max_staleness,
                sent: |message| message.max_staleness,
                send: |message, value| message.max_staleness = Some(value),
            },
            DurationBounds {
                range: Duration::from_millis(100)..=days(7),
                in_words: "100 ms and 7 days",
            },
        ),
        flag: "max-staleness",
        flag_help: "Refuse logins on nodes whose data is older than this",
        section: SettingSection::Logins,
        label: "Maximum staleness",
        page_help: "How long a node without a quorum still answers logins. From `100ms` to `7d`, such as `5m`.",
    },
    Setting {
        path: "admit_during_outage",
        kind: SettingKind::Switch(Accessors {
            stored: |settings| settings.admit_during_outage,
            in_change: |change| &mut change.admit_during_outage,
            sent: |message| message.admit_during_outage,
            send: |message, value| message.admit_during_outage = Some(value),
        }),
        flag: "admit-during-outage",
        flag_help: "Let Mosquitto admit returning devices while it reaches no node, and so misses revocations",
        section: SettingSection::Logins,
        label: "Admit during an outage",
        page_help: "Mosquitto admits returning devices while it reaches no node. It misses revocations meanwhile.",
    },
    Setting {
        path: "session_idle",
        kind: SettingKind::Duration(
            Accessors {
                stored: |settings| settings.session_idle,
                in_change: |change| &mut change.session_idle,
                sent: |message| message.session_idle,
                send: |message, value| message.session_idle = Some(value),
            },
            DurationBounds {
                range: Duration::from_secs(60)..=days(1),
                in_words: "1 minute and 24 hours",
            },
        ),
        flag: "session-idle",
        flag_help: "End dashboard sessions after this time without use, 1m to 24h",
        section: SettingSection::Sessions,
        label: "Idle timeout",
        page_help: "Signs out an operator who is inactive for this long. From `1m` to `24h`.",
    },
    Setting {
        path: "session_lifetime",
        kind: SettingKind::Duration(
            Accessors {
                stored: |settings| settings.session_lifetime,
                in_change: |change| &mut change.session_lifetime,
                sent: |message| message.session_lifetime,
                send: |message, value| message.session_lifetime = Some(value),
            },
            DurationBounds {
                range: Duration::from_secs(300)..=days(30),
                in_words: "5 minutes and 30 days",
            },
        ),
        flag: "session-lifetime",
        flag_help: "End dashboard sessions after this time, 5m to 720h",
        section: SettingSection::Sessions,
        label: "Session lifetime",
        page_help: "Signs out every operator after this time. From `5m` to `30d`.",
    },
    Setting {
        path: "guess_limit.unknown",
        kind: SettingKind::Limit(Accessors {
            stored: |settings| settings.guess_limit.unknown,
            in_change: |change| &mut change.guess_limit.unknown,
            sent: |message| message.guess_limit?.unknown,
            send: |message, value| message.guess_limit.get_or_insert_default().unknown = Some(value),
        }),
        flag: "guess-limit-unknown",
        flag_help: "Wrong passwords for one name in 24 hours, from all clients that have not logged in with it \
            (default 90; 0: no limit)",
        section: SettingSection::WrongPasswords,
        label: "Unknown clients",
        page_help: "For one name in 24 hours, from all clients that have not logged in with it. `0` is no limit.",
    },
    Setting {
        path: "guess_limit.known",
        kind: SettingKind::Limit(Accessors {
            stored: |settings| settings.guess_limit.known,
            in_change: |change| &mut change.guess_limit.known,
            sent: |message| message.guess_limit?.known,
            send: |message, value| message.guess_limit.get_or_insert_default().known = Some(value),
        }),
        flag: "guess-limit-known",
        flag_help: "The same from each client that has logged in with the name (default 10; 0: no limit)",
        section: SettingSection::WrongPasswords,
        label: "Known clients",
        page_help: "For one name in 24 hours, from each client that has logged in with it. `0` is no limit.",
    },
    Setting {
        path: "guess_limit.address",
        kind: SettingKind::Limit(Accessors {
            stored: |settings| settings.guess_limit.address,
            in_change: |change| &mut change.guess_limit.address,
            sent: |message| message.guess_limit?.address,
            send: |message, value| message.guess_limit.get_or_insert_default().address = Some(value),
        }),
        flag: "guess-limit-address",
        flag_help: "Wrong passwords from one address before it gets only 6 a minute (default 30; 0: no limit)",
        section: SettingSection::WrongPasswords,
        label: "One address",
        page_help: "After this many, an address gets 6 a minute. `0` is no limit.",
    },
    Setting {
        path: "exempt_networks",
        kind: SettingKind::Networks(Accessors {
            stored: |settings| settings.exempt_networks.clone(),
            in_change: |change| &mut change.exempt_networks,
            sent: |message| message.exempt_networks.clone(),
            send: |message, value| message.exempt_networks = Some(value),
        }),
        flag: "exempt-networks",
        flag_help: "Replace the networks whose addresses have no limit on wrong passwords, separated by commas ('': \
            none)",
        section: SettingSection::WrongPasswords,
        label: "Exempt networks",
        page_help: "Their addresses have no limit, as a proxy or a large site needs. Such as `10.0.0.0/8, \
            192.0.2.7`.",
    },
];

const fn days(days: u64) -> Duration {
    Duration::from_secs(days * 24 * 3600)
}

/// The settings in the order in which the API and the dashboard report values that they cannot read.
pub fn durations_last() -> Vec<&'static Setting> {
    let mut settings: Vec<_> = SETTINGS.iter().collect();
    settings.sort_by_key(|setting| matches!(setting.kind, SettingKind::Duration(..)));
    settings
}

#[cfg(test)]
mod tests {
    use portcullis_client::pb::{DESCRIPTORS, v1 as pb};
    use prost::Message as _;
    use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor};

    use super::*;

    const NOT_SETTINGS: [&str; 5] = ["revision", "updated_at", "updated_by", "updated_by_name", "warnings"];

    fn descriptor() -> MessageDescriptor {
        let pool = DescriptorPool::decode(DESCRIPTORS).unwrap();
        pool.get_message_by_name("portcullis.v1.ClusterSettings").unwrap()
    }

    #[test]
    fn the_table_has_one_row_for_each_field_of_the_message() {
        let mut fields = Vec::new();
        for field in descriptor().fields() {
            let name = field.name();
            if SETTINGS.iter().any(|setting| setting.group() == Some(name)) {
                let group = field.kind().as_message().unwrap().clone();
                fields.extend(group.fields().map(|member| format!("{name}.{}", member.name())));
            } else if !NOT_SETTINGS.contains(&name) {
                fields.push(name.to_owned());
            }
        }
        let mut rows: Vec<_> = SETTINGS.iter().map(|setting| setting.path).collect();
        rows.sort_unstable();
        fields.sort_unstable();
        assert_eq!(fields, rows);
    }

    #[test]
    fn each_row_has_the_flag_and_the_field_of_its_path() {
        for setting in SETTINGS {
            assert_eq!(setting.flag, setting.path.replace(['.', '_'], "-"));

            let mut message = pb::ClusterSettings::default();
            match &setting.kind {
                SettingKind::Decision(field) => field.send(&mut message, 1),
                SettingKind::Switch(field) => field.send(&mut message, true),
                SettingKind::Duration(field, _) => field.send(&mut message, days(1).into()),
                SettingKind::Limit(field) => field.send(&mut message, 1),
                SettingKind::Networks(field) => field.send(&mut message, pb::Networks::default()),
            }
            let message = DynamicMessage::decode(descriptor(), message.encode_to_vec().as_slice()).unwrap();
            let parent = match setting.group() {
                Some(group) => message.get_field_by_name(group).unwrap().as_message().unwrap().clone(),
                None => message.clone(),
            };
            assert!(parent.has_field_by_name(setting.name()), "{}", setting.path);
        }
    }
}
