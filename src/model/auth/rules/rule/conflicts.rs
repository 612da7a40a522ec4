//! Finds rules that contradict each other, for the warnings to operators.

use super::{AclRule, RuleAction};

impl AclRule {
    /// Whether two rules can decide the same request in opposite ways.
    pub fn can_override(&self, later: &Self) -> bool {
        let shares_action =
            self.action == later.action || self.action == RuleAction::All || later.action == RuleAction::All;
        let shares_topic =
            self.is_wide_denial() || later.is_wide_denial() || can_share_topic(&self.topic, &later.topic);
        self.permission != later.permission && shares_action && shares_topic
    }
}

/// A placeholder counts as a wildcard, because its value is not known here.
fn can_share_topic(first: &str, second: &str) -> bool {
    let is_variable = |level: &str| matches!(level, "+" | "%u" | "%c") || level.contains("${");
    let mut first = first.trim_start_matches("eq ").split('/');
    let mut second = second.trim_start_matches("eq ").split('/');
    loop {
        match (first.next(), second.next()) {
            (Some("#"), _) | (_, Some("#")) | (None, None) => return true,
            (Some(one), Some(other)) if one == other || is_variable(one) || is_variable(other) => {}
            _ => return false,
        }
    }
}
