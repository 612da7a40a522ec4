//! Access rules that EMQX's authenticators return with a login: lists of topics by action, or a list of rules.

use portcullis_model::auth::{ALL_TOPICS, AclRule, RuleAction, RulePermission};
use serde_json::{Map, Value, json};

use super::json::to_text;

/// The last one covers all topics. The others are for older nodes, and for callers that apply the rules themselves.
const OTHER_TOPICS: [&str; 3] = ["#", "$SYS/#", ALL_TOPICS];

/// Conditions that cannot be passed on to the broker. Without them, the rule would apply to all clients.
pub(crate) const UNSUPPORTED_CONDITIONS: [&str; 7] = [
    "clientid_re",
    "ipaddr",
    "listener",
    "listener_re",
    "username_re",
    "zone",
    "zone_re",
];

/// Reads rules as EMQX does. An object `{pub, sub, all}` allows these topics and no others. A list has rules that the broker checks
/// before its own. Unknown fields are ignored.
pub fn rules(value: &Value) -> Result<Vec<AclRule>, &'static str> {
    let mut rules = match value {
        Value::Object(lists) => by_action(lists)?,
        Value::Array(items) => {
            let mut rules = Vec::new();
            for item in items {
                rules.extend(rule(item)?);
            }
            rules
        }
        _ => return Err("must be an object or a list"),
    };
    // An empty filter matches no topic.
    rules.retain(|rule| !rule.topic.is_empty());
    Ok(rules)
}

/// Writes rules as a list that [`rules`] and EMQX read.
pub fn rules_to_json(rules: &[AclRule]) -> Value {
    rules.iter().map(rule_to_json).collect()
}

fn rule_to_json(rule: &AclRule) -> Value {
    let mut fields = Map::new();
    fields.insert("permission".to_owned(), json!(rule.permission));
    fields.insert("action".to_owned(), json!(rule.action));
    fields.insert("topic".to_owned(), json!(rule.topic));
    if !rule.qos.is_empty() {
        fields.insert("qos".to_owned(), json!(rule.qos));
    }
    if let Some(retain) = rule.retain {
        fields.insert("retain".to_owned(), json!(retain));
    }
    Value::Object(fields)
}

fn by_action(lists: &Map<String, Value>) -> Result<Vec<AclRule>, &'static str> {
    let mut rules = Vec::new();
    for (name, action) in [
        ("pub", RuleAction::Publish),
        ("sub", RuleAction::Subscribe),
        ("all", RuleAction::All),
    ] {
        let Some(topics) = lists.get(name).filter(|topics| !topics.is_null()) else {
            continue;
        };
        for topic in texts(topics)? {
            rules.push(AclRule::new(RulePermission::Allow, action.clone(), topic));
        }
    }
    for topic in OTHER_TOPICS {
        rules.push(AclRule::new(RulePermission::Deny, RuleAction::All, topic));
    }
    Ok(rules)
}

/// Reads an item of a list, which has one rule for each of its topics.
pub(crate) fn rule(value: &Value) -> Result<Vec<AclRule>, &'static str> {
    let fields = value.as_object().ok_or("has a rule that is not an object")?;
    if UNSUPPORTED_CONDITIONS.iter().any(|name| fields.contains_key(*name)) {
        return Err("has a rule with a condition that is not supported, such as `ipaddr` or `clientid_re`");
    }
    let word = |name: &str| fields.get(name).and_then(Value::as_str);
    let permission = match word("permission") {
        Some("allow") => RulePermission::Allow,
        Some("deny") => RulePermission::Deny,
        _ => return Err("has a rule whose permission is not allow or deny"),
    };
    let action = match word("action") {
        Some("publish" | "pub") => RuleAction::Publish,
        Some("subscribe" | "sub") => RuleAction::Subscribe,
        Some("all") => RuleAction::All,
        _ => return Err("has a rule whose action is not publish, subscribe or all"),
    };
    let topics = match (word("topic"), fields.get("topics")) {
        (Some(topic), _) => vec![topic],
        (None, Some(topics)) => texts(topics)?,
        (None, None) => return Err("has a rule without a topic"),
    };
    let Some(qos) = qos(fields.get("qos").unwrap_or(&Value::Null))? else {
        return Ok(Vec::new());
    };
    let retain = match fields.get("retain") {
        // Subscriptions have no retain flag.
        Some(flag) if action != RuleAction::Subscribe => retain(flag)?,
        _ => None,
    };
    let for_topic = |topic: &str| AclRule {
        permission: permission.clone(),
        action: action.clone(),
        topic: topic.to_owned(),
        qos: qos.clone(),
        retain,
    };
    Ok(topics.into_iter().map(for_topic).collect())
}

fn texts(value: &Value) -> Result<Vec<&str>, &'static str> {
    let texts: Option<_> = match value {
        Value::String(text) => Some(vec![text.as_str()]),
        Value::Array(items) => items.iter().map(Value::as_str).collect(),
        _ => None,
    };
    texts.ok_or("has topics that are not text")
}

/// Reads `1`, `"1"`, `"0,1"` or `[0, "1"]`. Returns an empty list for all levels, and `None` if the rule never applies.
fn qos(value: &Value) -> Result<Option<Vec<u32>>, &'static str> {
    let levels = match value {
        Value::Null => return Ok(Some(Vec::new())),
        Value::Array(items) if items.is_empty() => return Ok(None),
        Value::Array(items) => items.iter().map(to_text).collect(),
        one => to_text(one).split(',').map(str::to_owned).collect::<Vec<_>>(),
    };
    let levels = levels.iter().map(|level| match level.trim() {
        "0" => Ok(0),
        "1" => Ok(1),
        "2" => Ok(2),
        _ => Err("has a rule whose qos is not 0, 1, 2 or a list of them"),
    });
    levels.collect::<Result<_, _>>().map(Some)
}

fn retain(value: &Value) -> Result<Option<bool>, &'static str> {
    match to_text(value).as_str() {
        "all" | "null" => Ok(None),
        "true" | "1" => Ok(Some(true)),
        "false" | "0" => Ok(Some(false)),
        _ => Err("has a rule whose retain is not true, false or all"),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::rules;

    fn shown(value: &serde_json::Value) -> Vec<String> {
        let rules = rules(value).unwrap();
        rules
            .iter()
            .map(|rule| {
                format!(
                    "{} {} {} {:?} {:?}",
                    rule.permission, rule.action, rule.topic, rule.qos, rule.retain
                )
            })
            .collect()
    }

    #[test]
    fn lists_by_action_allow_these_topics_and_nothing_else() {
        assert_eq!(
            shown(&json!({"pub": ["a/${clientid}"], "sub": "b/#", "all": []})),
            [
                "allow publish a/${clientid} [] None",
                "allow subscribe b/# [] None",
                "deny all # [] None",
                "deny all $SYS/# [] None",
                "deny all $topics [] None",
            ]
        );
    }

    #[test]
    fn a_list_of_rules_keeps_its_order_and_gets_no_final_deny() {
        assert_eq!(
            shown(&json!([
                {"permission": "allow", "action": "publish", "topic": "a", "qos": [0, 1], "retain": true},
                {"permission": "deny", "action": "all", "topics": ["b", "c"], "qos": 2, "retain": "all"},
            ])),
            [
                "allow publish a [0, 1] Some(true)",
                "deny all b [2] None",
                "deny all c [2] None"
            ]
        );
    }

    #[test]
    fn spellings_of_emqx_have_the_same_meaning() {
        let rule = |action: &str, more: serde_json::Value| {
            let mut rule = json!({"permission": "allow", "action": action, "topic": "a"});
            rule.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
            shown(&json!([rule])).join("; ")
        };
        for (action, more, expected) in [
            ("pub", json!({}), "allow publish a [] None"),
            ("sub", json!({}), "allow subscribe a [] None"),
            ("pub", json!({"qos": "1"}), "allow publish a [1] None"),
            ("pub", json!({"qos": "0,1"}), "allow publish a [0, 1] None"),
            ("pub", json!({"qos": ["0", "1"]}), "allow publish a [0, 1] None"),
            ("pub", json!({"qos": null, "retain": null}), "allow publish a [] None"),
            ("all", json!({"retain": "true"}), "allow all a [] Some(true)"),
            ("all", json!({"retain": "false"}), "allow all a [] Some(false)"),
            ("all", json!({"retain": "0"}), "allow all a [] Some(false)"),
            ("all", json!({"retain": 1}), "allow all a [] Some(true)"),
            ("sub", json!({"retain": true}), "allow subscribe a [] None"),
            ("sub", json!({"topics": ["b"]}), "allow subscribe a [] None"),
            (
                "pub",
                json!({"username": "ann", "note": [1]}),
                "allow publish a [] None",
            ),
            // These never apply, and must not become rules for all levels or topics.
            ("pub", json!({"qos": []}), ""),
            ("pub", json!({"topic": ""}), ""),
        ] {
            assert_eq!(rule(action, more.clone()), expected, "{action} {more}");
        }
        let nothing = [
            "deny all # [] None",
            "deny all $SYS/# [] None",
            "deny all $topics [] None",
        ];
        assert_eq!(shown(&json!({"publish": ["a"], "sub": null, "all": [""]})), nothing);
    }

    #[test]
    fn rules_that_are_not_fully_understood_are_refused() {
        for value in [
            json!("a"),
            json!({"pub": [1]}),
            json!(["a"]),
            json!([{"permission": "allow", "action": "publish"}]),
            json!([{"permission": "maybe", "action": "publish", "topic": "a"}]),
            json!([{"permission": "allow", "action": "read", "topic": "a"}]),
            json!([{"permission": "allow", "action": "all", "topics": [1]}]),
            json!([{"permission": "allow", "action": "all", "topic": "a", "qos": 3}]),
            json!([{"permission": "allow", "action": "all", "topic": "a", "qos": "0,3"}]),
            json!([{"permission": "allow", "action": "all", "topic": "a", "qos": ""}]),
            json!([{"permission": "allow", "action": "all", "topic": "a", "retain": "no"}]),
            json!([{"permission": "allow", "action": "all", "topic": "a", "ipaddr": "10.0.0.0/8"}]),
        ] {
            assert!(rules(&value).is_err(), "{value}");
        }
    }
}
