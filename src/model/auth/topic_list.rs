//! The rules of a client as a flat list, with which a broker decides about messages by itself. `deploy/mosquitto/matcher.c` reads it.
//!
//! Each line is a verdict (`+` allows, `-` denies, `?` means "ask the node"), two hex digits and a topic filter. The digits have a bit for
//! each kind of message that the line applies to: `2 * qos + retain` for a publication, and 6 for a delivery. An empty filter matches
//! every topic. The first line that matches decides.
//!
//! If the node is not sure who a client is, the list has a section for each possibility, and all must allow. An empty line ends a section.

use super::permissions::ClientRules;
use super::rule::{Access, AclRule, Action, ClientNames};

/// The node decides about the messages that only the rules beyond this size can match.
const MAX_LIST_BYTES: usize = 64 << 10;
const DELIVERY: u8 = 1 << 6;
const PUBLICATIONS: u8 = DELIVERY - 1;
const EVERY_MESSAGE: u8 = PUBLICATIONS | DELIVERY;

#[derive(Clone, Copy)]
enum ListVerdict {
    Allow,
    Deny,
    AskNode,
}

impl ListVerdict {
    const fn of(allows: bool) -> Self {
        if allows { Self::Allow } else { Self::Deny }
    }

    const fn sign(self) -> char {
        match self {
            Self::Allow => '+',
            Self::Deny => '-',
            Self::AskNode => '?',
        }
    }
}

/// Writes the list that allows a message if [`ClientRules::decide`] allows it for each of the clients.
pub fn topic_list(clients: &[ClientRules], names: ClientNames<'_>) -> String {
    let mut list = String::new();
    for rules in clients {
        let otherwise = add_rules(&mut list, rules, names);
        add_line(&mut list, otherwise, EVERY_MESSAGE, "");
        list.push('\n');
    }
    list
}

/// Returns the verdict for the messages that no added line matches.
fn add_rules(list: &mut String, rules: &ClientRules, names: ClientNames<'_>) -> ListVerdict {
    if rules.blocked.is_some() {
        return ListVerdict::Deny;
    }
    if rules.is_superuser {
        return ListVerdict::Allow;
    }
    for (rule, values) in rules.in_order(names) {
        if rule.is_wide_denial() {
            add_line(list, ListVerdict::Deny, messages_of(rule), "");
            continue;
        }
        let Some(filter) = rule.filter(values) else {
            continue;
        };
        let messages = messages_of(rule);
        // No message has an empty topic.
        if messages == 0 || filter.is_empty() {
            continue;
        }
        // A client's name must not begin a line of its own, or end the text.
        if filter.contains(['\n', '\0']) || list.len() + filter.len() > MAX_LIST_BYTES {
            return ListVerdict::AskNode;
        }
        add_line(list, ListVerdict::of(rule.allows()), messages, &filter);
    }
    rules.allows_rest().map_or(ListVerdict::AskNode, ListVerdict::of)
}

fn add_line(list: &mut String, verdict: ListVerdict, messages: u8, filter: &str) {
    list.push(verdict.sign());
    for digit in [messages / 16, messages % 16] {
        list.extend(char::from_digit(digit.into(), 16));
    }
    list.push_str(filter);
    list.push('\n');
}

/// The bits of the messages that a rule can match.
fn messages_of(rule: &AclRule) -> u8 {
    // A wildcard that is compared as text matches nothing, because the topic of a message has none.
    let has_wildcard = rule.topic.contains(['+', '#']);
    let can_match = |access: &Access| rule.applies_to(access) && !(has_wildcard && rule.compares_text(access.action));
    let mut messages = 0;
    for qos in 0..=2 {
        for retain in [false, true] {
            let publication = Access {
                qos: Some(qos),
                retain: Some(retain),
                ..Access::new(Action::Publish, "")
            };
            if can_match(&publication) {
                messages |= 1 << (2 * qos + u32::from(retain));
            }
        }
    }
    if can_match(&Access::new(Action::Receive, "")) {
        messages |= DELIVERY;
    }
    messages
}
