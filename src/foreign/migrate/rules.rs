//! Writes the topic filter of another program as a rule that never allows more.

use portcullis_model::auth::AclRule;

pub(super) fn rule(allows: bool, action: &str, topic: &str) -> AclRule {
    AclRule {
        permission: if allows { "allow" } else { "deny" }.into(),
        action: action.into(),
        topic: topic.into(),
        ..AclRule::default()
    }
}

/// A rule, and whether it is exact. Otherwise one that allows is gone, and one that denies is wider.
pub(super) struct Converted {
    pub(super) rule: Option<AclRule>,
    pub(super) is_exact: bool,
}

/// `%u`, `%c` and `eq ` are text in the topic of `wanted`. So is `${…}`, unless it `has_placeholders`.
pub(super) fn convert(wanted: AclRule, has_placeholders: bool) -> Converted {
    let with_topic = |topic: String| AclRule {
        topic,
        ..wanted.clone()
    };
    let is_safe = |rule: &AclRule| {
        rule.check().is_ok()
            && !rule.topic.starts_with("eq ")
            && rule.with_long_placeholders() == rule.topic
            && (has_placeholders || !rule.topic.contains("${"))
    };
    if is_safe(&wanted) {
        return Converted {
            rule: Some(wanted),
            is_exact: true,
        };
    }
    if wanted.allows() {
        let is_one_topic = !wanted.topic.contains(['+', '#']) && !wanted.topic.contains("${");
        let rule = Some(with_topic(format!("eq {}", wanted.topic))).filter(|rule| is_one_topic && rule.check().is_ok());
        return Converted {
            is_exact: rule.is_some(),
            rule,
        };
    }
    let levels: Vec<_> = wanted.topic.split('/').take(MAX_KEPT_LEVELS).collect();
    let mut wider = (0..=levels.len()).rev().map(|kept| {
        with_topic(
            levels
                .iter()
                .take(kept)
                .chain([&"#"])
                .copied()
                .collect::<Vec<_>>()
                .join("/"),
        )
    });
    Converted {
        rule: wider.find(is_safe),
        is_exact: false,
    }
}

/// Of a topic that cannot be written as it is.
const MAX_KEPT_LEVELS: usize = 16;

impl Converted {
    /// What has become of a rule that is not exact.
    pub(super) fn fate(&self) -> String {
        self.rule
            .as_ref()
            .map_or_else(|| "is left out".to_owned(), |rule| format!("becomes `{rule}`"))
    }
}

#[cfg(test)]
mod tests {
    use super::{convert, rule};

    #[test]
    fn text_that_means_something_here_never_allows_more() {
        for (topic, allowed, denied) in [
            ("a/+/b", Some("a/+/b"), "a/+/b"),
            ("a/%u/b", Some("eq a/%u/b"), "a/#"),
            ("a/${username}", None, "a/#"),
            ("eq a", Some("eq eq a"), "#"),
            ("a/b/*/#", None, "a/b/#"),
            ("$share/g/a", None, "#"),
        ] {
            let converted = |allows| convert(rule(allows, "all", topic), false).rule.map(|rule| rule.topic);
            assert_eq!(
                (converted(true).as_deref(), converted(false).as_deref()),
                (allowed, Some(denied)),
                "{topic}"
            );
        }
    }
}
