//! Converts the rules of a client to the permissions of NATS.

use portcullis_model::auth::{Access, Action, ClientNames, ClientRules, RESPONSE_TOPIC, covers, overlaps};
use serde_json::{Value, json};

use super::denials::{DeniedQueue, denied_filters};

/// First levels of the subjects of NATS itself. Unlike in MQTT, its wildcards match them.
const SYSTEM_LEVELS: [&str; 8] = ["$JS", "$JSC", "$KV", "$MQTT", "$NRG", "$O", "$SRV", "$SYS"];
/// The parts of `$MQTT` that NATS does not need to deliver messages with QoS 1 and 2 to an MQTT client.
const MQTT_STORES: [&str; 4] = ["JSA", "qos2", "rmsgs", "sess"];
/// NATS stores a message with QoS 1 or 2 under this prefix, and checks that subject against the denials when it delivers it.
const MQTT_MESSAGES: &str = "$MQTT/msgs";

/// A response needs a rule, because the sender of a request can name any subject for the response, even one that both clients are denied.
pub(super) fn may_respond(rules: &ClientRules, names: ClientNames<'_>) -> bool {
    let permission = rules.decide(&Access::new(Action::Publish, RESPONSE_TOPIC), names);
    permission.rule.is_some_and(|rule| rule.allows())
}

/// Converts ordered rules to the two lists of NATS, where `deny` always wins. Where that differs, the client gets less.
pub(super) fn permissions(
    rules: &ClientRules,
    action: Action,
    names: ClientNames<'_>,
    needs_mqtt_deliveries: bool,
) -> Value {
    if rules.is_superuser {
        return json!({});
    }
    let mut lists = FilterLists::default();
    let mut queues = Vec::new();
    let mut allows_rest = rules.allows_rest() == Some(true);
    let access = Access::new(action, "");
    for (rule, values) in rules.in_order(names).filter(|(rule, _)| rule.applies_to(&access)) {
        if rule.is_wide_denial() {
            allows_rest = false;
            break;
        }
        if !rule.allows() {
            if action == Action::Subscribe {
                queues.extend(DeniedQueue::of(rule, values));
            }
            for filter in denied_filters(rule, values) {
                lists.deny(filter);
            }
        } else if let Some(filter) = rule.filter(values) {
            lists.allow(filter.into_owned());
        }
    }
    if allows_rest {
        lists.allow("#".to_owned());
    }

    let allowed = lists.allowed;
    let needed = lists.denied.into_iter().filter(|denial| denial.is_needed);
    let mut denied: Vec<_> = needed.map(|denial| denial.filter).collect();
    denied.extend(denied_system_topics(&allowed, needs_mqtt_deliveries));
    if needs_mqtt_deliveries {
        denied.extend(denied_mqtt_messages(&allowed, &denied));
    }
    let allow: Vec<_> = allowed.iter().flat_map(|filter| subjects(filter)).collect();
    let mut deny: Vec<_> = denied.iter().flat_map(|filter| subjects(filter)).collect();
    deny.extend(denied_queues(&queues, &allowed, &denied));
    // An empty list would allow everything.
    if allow.is_empty() {
        json!({"deny": [">"]})
    } else {
        json!({"allow": allow, "deny": deny})
    }
}

/// Collects the filters of ordered rules.
#[derive(Default)]
struct FilterLists {
    allowed: Vec<String>,
    denied: Vec<DeniedFilter>,
}

struct DeniedFilter {
    filter: String,
    /// A denial is needed only against what later rules allow.
    is_needed: bool,
}

impl FilterLists {
    fn deny(&mut self, filter: String) {
        self.denied.push(DeniedFilter {
            filter,
            is_needed: false,
        });
    }

    fn allow(&mut self, filter: String) {
        if self.denied.iter().any(|earlier| covers(&earlier.filter, &filter)) {
            return;
        }
        for earlier in &mut self.denied {
            // In NATS, a wildcard at the start also matches subjects that begin with `$`.
            let opens_dollar = earlier.filter.starts_with('$') && filter.starts_with(['+', '#']);
            earlier.is_needed |= opens_dollar || overlaps(&earlier.filter, &filter);
        }
        self.allowed.push(filter);
    }
}

/// The entries of `deny` that keep a client out of these queue groups. Each is a subject, a space and a group.
fn denied_queues(queues: &[DeniedQueue], allowed: &[String], denied: &[String]) -> Vec<String> {
    let in_group = |filter: &str, group: &str| {
        let entries = subjects(filter).into_iter().map(|subject| format!("{subject} {group}"));
        entries.collect::<Vec<_>>()
    };
    let mut entries = Vec::new();
    for DeniedQueue { filter, group } in queues {
        entries.extend(in_group(filter, group));
        // NATS compares the subject of a subscription as text, so a wildcard in it would get past the entry.
        for wider in allowed
            .iter()
            .filter(|wider| overlaps(wider, filter) && !covers(filter, wider))
        {
            entries.extend(in_group(wider, group));
        }
    }
    // Where an entry with a group matches, NATS ignores those without one.
    if !entries.is_empty() {
        entries.extend(denied.iter().flat_map(|filter| in_group(filter, ">")));
    }
    entries
}

/// The topics of NATS itself that a wildcard at the start of an allowed filter would open.
fn denied_system_topics(allowed: &[String], needs_mqtt_deliveries: bool) -> Vec<String> {
    let mut denied = Vec::new();
    if !allowed.iter().any(|filter| filter.starts_with(['+', '#'])) {
        return denied;
    }
    for level in SYSTEM_LEVELS {
        let system = format!("{level}/#");
        if allowed.contains(&system) {
            continue;
        }
        if needs_mqtt_deliveries && level == "$MQTT" {
            denied.extend(MQTT_STORES.map(|store| format!("$MQTT/{store}/#")));
        } else {
            denied.push(system);
        }
    }
    denied
}

/// The stored messages that an MQTT client must not get: those of denied topics, and those that a rule such as `+/+/state` would
/// open by matching the prefix.
fn denied_mqtt_messages(allowed: &[String], denied: &[String]) -> Vec<String> {
    let mut topics: Vec<&str> = denied.iter().map(String::as_str).collect();
    for filter in allowed {
        let opened = match filter.strip_prefix("+/+/").or_else(|| filter.strip_prefix("+/msgs/")) {
            // This filter allows all longer topics anyway.
            Some("#") if filter == "+/+/#" => "+",
            Some(rest) => rest,
            None => continue,
        };
        if !allowed.iter().any(|other| covers(other, opened)) {
            topics.push(opened);
        }
    }
    topics
        .into_iter()
        .map(|topic| format!("{MQTT_MESSAGES}/{topic}"))
        .collect()
}

/// The subjects of a topic filter, as the MQTT listener of NATS converts them. Empty if NATS has no such subject.
fn subjects(filter: &str) -> Vec<String> {
    let mut tokens = Vec::new();
    for level in filter.split('/') {
        match level {
            "#" if tokens.is_empty() => return vec![">".to_owned()],
            "#" => return vec![tokens.join("."), tokens.join(".") + ".>"],
            "+" => tokens.push("*".to_owned()),
            "" => tokens.push("/".to_owned()),
            _ if matches!(level, "*" | ">") || level.contains(char::is_whitespace) => return Vec::new(),
            _ => tokens.push(level.replace('.', "//")),
        }
    }
    vec![tokens.join(".")]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn converted(rules: &str, client_id: &str) -> Value {
        let rules = ClientRules {
            own: rules.split(';').map(|rule| rule.parse().unwrap()).collect(),
            ..ClientRules::default()
        };
        permissions(
            &rules,
            Action::Publish,
            ClientNames {
                username: "ann",
                client_id,
            },
            false,
        )
    }

    #[test]
    fn the_order_of_rules_is_kept() {
        for (rules, expected) in [
            ("allow all a/#; deny all #", json!({"allow": ["a", "a.>"], "deny": []})),
            (
                "deny all a/b; allow all a/+",
                json!({"allow": ["a.*"], "deny": ["a.b"]}),
            ),
            (
                "allow all a; deny all #; allow all b",
                json!({"allow": ["a"], "deny": []}),
            ),
            ("allow subscribe a; allow all b qos=0", json!({"deny": [">"]})),
        ] {
            assert_eq!(converted(rules, "c1"), expected, "{rules}");
        }
    }

    #[test]
    fn a_denial_with_dots_covers_the_subject_and_the_topic() {
        for (rules, expected) in [
            ("deny all req.reboot; allow all req/#", json!(["req.reboot"])),
            ("deny all req.admin/+; allow all req/#", json!(["req.admin.*"])),
            ("deny all a/b.c; allow all a/#", json!(["a.b//c", "a.b.c"])),
            ("deny all a.${clientid}; allow all a/#", json!(["a.c//1", "a.c.1"])),
            ("deny all a.${client_attrs.site}; allow all a/+/#", json!(["a.*"])),
            (r#"deny all "eq a.*.c"; allow all a/#"#, json!(["a.*.c"])),
            (r#"deny all "eq a.b.>"; allow all a/#"#, json!(["a.b.*", "a.b.*.>"])),
            ("deny all a.b; allow all a/b", json!([">"])),
        ] {
            assert_eq!(converted(rules, "c.1")["deny"], expected, "{rules}");
        }
    }

    #[test]
    fn a_denial_of_a_queue_group_or_of_everything_holds() {
        let subscriptions = |rules: &str| {
            let rules = ClientRules {
                own: rules.split(';').map(|rule| rule.parse().unwrap()).collect(),
                ..ClientRules::default()
            };
            permissions(
                &rules,
                Action::Subscribe,
                ClientNames {
                    username: "ann",
                    client_id: "c1",
                },
                false,
            )
        };
        for (rules, expected) in [
            (r#"deny subscribe "jobs prod"; allow all jobs"#, json!(["jobs prod"])),
            (
                r#"deny subscribe "a/b prod"; allow all a/+"#,
                json!(["a.b prod", "a.* prod"]),
            ),
            (
                r#"deny all "a/b prod"; deny all a/c; allow all a/+"#,
                json!(["a.c", "a.b prod", "a.* prod", "a.c >"]),
            ),
            ("deny all $everything; allow all $JS/#", json!([">"])),
        ] {
            assert_eq!(subscriptions(rules)["deny"], expected, "{rules}");
        }
    }

    #[test]
    fn a_name_cannot_become_a_wildcard_or_a_further_level() {
        for name in [">", "*", "b queue"] {
            assert_eq!(converted("allow all a/${clientid}", name), json!({"deny": [">"]}));
        }
        assert_eq!(converted("allow all a/${clientid}", "b.>")["allow"], json!(["a.b//>"]));
    }

    #[test]
    fn a_wildcard_does_not_open_stored_messages_of_other_topics() {
        for (allowed, expected) in [
            ("+/+/state", vec!["$MQTT/msgs/state"]),
            ("+/+/#", vec!["$MQTT/msgs/+"]),
            ("+/state", vec![]),
            ("#", vec![]),
        ] {
            assert_eq!(denied_mqtt_messages(&[allowed.to_owned()], &[]), expected, "{allowed}");
        }
    }

    #[test]
    fn a_wildcard_does_not_open_the_subjects_of_nats_itself() {
        let denied = converted("allow all #; allow all $KV/#; allow all $JS/API/INFO", "c1")["deny"].to_string();
        assert!(denied.contains("$JS.>") && !denied.contains("$KV"), "{denied}");
        assert_eq!(converted("deny all $app/x; allow all #", "c1")["deny"][0], "$app.x");
    }
}
