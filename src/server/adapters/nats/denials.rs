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
