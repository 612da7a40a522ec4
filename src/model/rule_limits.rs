//! Checks a list of permission rules, and its size.

use crate::auth::AclRule;
use crate::fields::Violation;
use crate::text::byte_size;

/// Every node keeps the rules of all users in memory.
const MAX_BYTES: usize = 12 << 10;
/// An authorization can compare its topic with every rule.
const MAX_CHAIN_RULES: usize = 1000;
/// A form of the dashboard can make the rules three times as long.
const MAX_CHAIN_BYTES: usize = 256 << 10;
/// The bytes that a stored rule takes besides its topic and its QoS.
const RULE_OVERHEAD: usize = 24;
const MAX_VIOLATIONS: usize = 10;

/// The stored size of rules, rounded up.
pub fn rule_bytes(rules: &[AclRule]) -> usize {
    rules
        .iter()
        .map(|rule| rule.topic.len() + rule.qos.len() + RULE_OVERHEAD)
        .sum()
}

/// Checks the rules of a user.
pub fn check_rules(rules: &[AclRule]) -> Vec<Violation> {
    check_within(rules, MAX_BYTES, "move common rules to the chain")
}

pub fn check_chain_rules(rules: &[AclRule]) -> Vec<Violation> {
    let count = rules.len();
    let advice = "give users their own rules";
    if count > MAX_CHAIN_RULES {
        return too_many(count, &format!("is {MAX_CHAIN_RULES}"), advice);
    }
    check_within(rules, MAX_CHAIN_BYTES, advice)
}

fn too_many(count: usize, limit: &str, advice: &str) -> Vec<Violation> {
    let why =
        format!("has {count} rules, but the limit {limit}: combine rules with wildcards and placeholders, or {advice}");
    vec![Violation::new("acl", why)]
}

fn check_within(rules: &[AclRule], max_bytes: usize, advice: &str) -> Vec<Violation> {
    let count = rules.len();
    let bytes = rule_bytes(rules);
    if bytes > max_bytes {
        let limit = byte_size(max_bytes);
        let fitting = count * max_bytes / bytes;
        return too_many(count, &format!("of {limit} holds {fitting} of this length"), advice);
    }
    let violation = |(at, rule): (usize, &AclRule)| Some(Violation::new(format!("acl[{at}]"), rule.check().err()?));
    rules
        .iter()
        .enumerate()
        .filter_map(violation)
        .take(MAX_VIOLATIONS)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::{AclRule, check_chain_rules, check_rules};

    #[test]
    fn a_chain_has_a_thousand_rules_unless_they_are_very_long() {
        let refusal = |count, length| {
            let rule: AclRule = format!("allow all {}", "t".repeat(length)).parse().unwrap();
            let violation = check_chain_rules(&vec![rule; count]).pop();
            violation.map(|violation| violation.why).unwrap_or_default()
        };
        assert_eq!(refusal(1000, 238), "");
        assert!(refusal(1000, 239).starts_with("has 1000 rules, but the limit of 256 KiB holds 996 "));
        assert!(refusal(1001, 1).starts_with("has 1001 rules, but the limit is 1000: "));
    }

    #[test]
    fn the_limit_is_stated_as_a_number_of_rules() {
        let rule: AclRule = format!("allow all {}", "t".repeat(29)).parse().unwrap();
        let rules = vec![rule; 300];
        let why = check_rules(&rules).remove(0).why;
        assert!(
            why.starts_with("has 300 rules, but the limit of 12 KiB holds 231 "),
            "{why}"
        );
        assert_eq!(
            (check_rules(&rules[..231]).len(), check_rules(&rules[..232]).len()),
            (0, 1)
        );
    }
}
