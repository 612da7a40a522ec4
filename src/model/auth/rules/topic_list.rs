//! The rules of a client as a flat list, with which a broker decides about messages by itself. `deploy/mosquitto/matcher.c` reads it.
//!
//! Each line is a verdict (`+` allows, `-` denies, `?` means "ask the node"), two hex digits and a topic filter. The digits have a bit for
//! each kind of message that the line applies to: `2 * qos + retain` for a publication, and 6 for a delivery. An empty filter matches
//! every topic. The first line that matches decides.
//!
//! If the node is not sure who a client is, the list has a section for each possibility, and all must allow. An empty line ends a section.
//!
//! The list of subscriptions has the same form. Its bits 0 to 2 stand for the QoS of a subscription, and bit 3 says that the filter is
//! compared as text. It keeps the bit of deliveries, which decides whether a part of a subscription can be allowed.

use super::permissions::ClientRules;
use super::rule::{Access, AclRule, Action, ClientNames};

/// The node decides about the messages that only the rules beyond this size can match.
const MAX_LIST_BYTES: usize = 64 << 10;
const DELIVERY: u8 = 1 << 6;
const PUBLICATIONS: u8 = DELIVERY - 1;
const EVERY_MESSAGE: u8 = PUBLICATIONS | DELIVERY;
const AS_TEXT: u8 = 1 << 3;
const EVERY_SUBSCRIPTION: u8 = (AS_TEXT - 1) | DELIVERY;

#[derive(Clone, Copy, PartialEq, Eq)]
enum ListKind {
    Messages,
    Subscriptions,
}

impl ListKind {
    const fn all_bits(self) -> u8 {
        match self {
            Self::Messages => EVERY_MESSAGE,
            Self::Subscriptions => EVERY_SUBSCRIPTION,
        }
    }

    fn bits_of(self, rule: &AclRule) -> u8 {
        match self {
            Self::Messages => messages_of(rule),
            Self::Subscriptions => subscriptions_of(rule),
        }
    }
}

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
    write_list(ListKind::Messages, clients, names)
}

/// Writes the list that decides about subscriptions like [`ClientRules::decide`] and [`ClientRules::allows_part_of`].
pub fn subscription_list(clients: &[ClientRules], names: ClientNames<'_>) -> String {
    write_list(ListKind::Subscriptions, clients, names)
}

fn write_list(kind: ListKind, clients: &[ClientRules], names: ClientNames<'_>) -> String {
    let mut list = String::new();
    for rules in clients {
        let otherwise = add_rules(&mut list, kind, rules, names);
        add_line(&mut list, otherwise, kind.all_bits(), "");
        list.push('\n');
    }
    list
}

/// Returns the verdict for the messages that no added line matches.
fn add_rules(list: &mut String, kind: ListKind, rules: &ClientRules, names: ClientNames<'_>) -> ListVerdict {
    if rules.blocked.is_some() {
        return ListVerdict::Deny;
    }
    if rules.is_superuser {
        return ListVerdict::Allow;
    }
    for (rule, values) in rules.in_order(names) {
        let messages = kind.bits_of(rule);
        if messages == 0 {
            continue;
        }
        if rule.is_wide_denial() {
            add_line(list, ListVerdict::Deny, messages, "");
            continue;
        }
        let Some(filter) = rule.filter(values) else {
            continue;
        };
        // No message has an empty topic, but a wildcard of a subscription matches it.
        if filter.is_empty() && kind == ListKind::Messages {
            continue;
        }
        // A client's name must not begin a line of its own, or end the text.
        if filter.is_empty() || filter.contains(['\n', '\0']) || list.len() + filter.len() > MAX_LIST_BYTES {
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

/// The bits of the subscriptions that a rule can match.
fn subscriptions_of(rule: &AclRule) -> u8 {
    let mut bits = 0;
    for qos in 0..=2 {
        let subscription = Access {
            qos: Some(qos),
            ..Access::new(Action::Subscribe, "")
        };
        if rule.applies_to(&subscription) {
            bits |= 1 << qos;
        }
    }
    if rule.applies_to(&Access::new(Action::Receive, "")) {
        bits |= DELIVERY;
    }
    if bits != 0 && rule.compares_text(Action::Subscribe) {
        bits |= AS_TEXT;
    }
    bits
}
