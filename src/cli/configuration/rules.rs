//! Writes and reads lists of rules, and finds the rules that a YAML comment has cut off.

use portcullis_client::pb::v1 as pb;
use portcullis_model::auth::AclRule;
use serde_json::Value;

use super::mistakes::Mistakes;
use super::place::Place;

const CUT_OFF_RULE: &str = "is cut off at ` #`, which begins a comment in YAML. Put the rule in single quotes, \
    and a topic with spaces in double quotes, as in 'deny all \"eq #\"'";

pub(super) fn written_rules(acl: &[pb::AclRule]) -> Vec<String> {
    acl.iter().map(|rule| AclRule::from(rule.clone()).to_string()).collect()
}

pub(super) fn read_rules(place: &Place, value: &Value, mistakes: &mut Mistakes) -> Vec<pb::AclRule> {
    let mut rules = Vec::new();
    for (place, value) in mistakes.list(place, value) {
        if let Some(rule) = mistakes.take(&place, read_rule(&place, value)) {
            rules.push(rule.into());
        }
    }
    rules
}

fn read_rule(place: &Place, value: &Value) -> Result<AclRule, String> {
    let line = value
        .as_str()
        .ok_or("must be one line, such as `allow publish a/#`; quote a rule that contains `: `")?;
    let rule = line.parse::<AclRule>();
    if rule.is_err() && line.split_whitespace().count() == 2 {
        return Err("has no topic; if it is `#`, put the whole rule in quotes".to_owned());
    }
    if let Some(comment) = place.comment_after(line)
        && is_cut_off(line, comment)
    {
        return Err(CUT_OFF_RULE.to_owned());
    }
    rule
}

/// Whether the `#` of a comment was probably meant as the end of the rule's topic.
fn is_cut_off(line: &str, comment: &str) -> bool {
    let is_valid_with_comment = format!("{line} {comment}").parse::<AclRule>().is_ok();
    let Ok(rule) = line.parse::<AclRule>() else {
        return is_valid_with_comment;
    };
    if rule.topic.ends_with('#') {
        return false;
    }
    rule.topic == "eq" || !is_valid_with_comment
}
