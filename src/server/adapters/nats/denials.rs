//! Reads a denial both as a topic and as a subject of NATS, so that it holds in whichever notation it was meant.

use portcullis_model::auth::{AclRule, Placeholders};

/// The topic filters that this rule denies. A dot in the value of a placeholder can be a part of a level, or separate two levels.
pub(super) fn denied_filters(rule: &AclRule, values: Placeholders<'_>) -> Vec<String> {
    let mut filters = Vec::from_iter(rule.filter(values).map(String::from));
    let as_subject = AclRule {
        // The dot in the name of a placeholder separates no levels.
        topic: rule
            .topic
            .replace('.', "/")
            .replace("${client_attrs/", "${client_attrs."),
        ..rule.clone()
    };
    if let Some(filter) = as_subject.filter(values) {
        filters.push(with_mqtt_wildcards(&filter));
        filters.push(with_mqtt_wildcards(&filter.replace('.', "/")));
    }
    filters.dedup();
    filters
}

/// The wildcards of NATS can stand in the rules of tokens and backends, and after `eq`.
fn with_mqtt_wildcards(filter: &str) -> String {
    let levels = filter.split('/').map(|level| match level {
        "*" => "+",
        ">" => "+/#",
        _ => level,
    });
    levels.collect::<Vec<_>>().join("/")
}

/// A denial in the notation of NATS for a queue group: a subject, a space, and the group.
pub(super) struct DeniedQueue {
    pub(super) filter: String,
    pub(super) group: String,
}

impl DeniedQueue {
    /// Returns one for each reading of the subject, and none if the rule names no group.
    pub(super) fn of(rule: &AclRule, values: Placeholders<'_>) -> Vec<Self> {
        let Some((subject, group)) = rule.topic.trim_end().rsplit_once(char::is_whitespace) else {
            return Vec::new();
        };
        if subject == "eq" {
            return Vec::new();
        }
        let with_topic = |topic: &str| AclRule {
            topic: topic.trim_end().to_owned(),
            ..rule.clone()
        };
        let mut group = with_topic(group).filter(values).unwrap_or_default().into_owned();
        if group.is_empty() || group.contains(['+', '#']) || group.contains(char::is_whitespace) {
            ">".clone_into(&mut group);
        }
        let filters = denied_filters(&with_topic(subject), values).into_iter();
        filters
            .map(|filter| Self {
                filter,
                group: group.clone(),
            })
            .collect()
    }
}
