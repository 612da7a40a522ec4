//! A permission rule: what it matches, and its text form.

mod lines;
mod placeholders;
mod words;

use std::borrow::Cow;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

pub use self::placeholders::{ClientNames, Placeholders};
pub use self::words::{RuleAction, RulePermission};
use super::topic;
use crate::text::parse_yes_no;

/// EMQX's prefix of a topic that is compared as text, without wildcards and placeholders.
const EXACT: &str = "eq ";
const USERNAME: &str = "${username}";
const CLIENT_ID: &str = "${clientid}";
/// The placeholders of Mosquitto's `acl_file`. They count only as a whole level.
const SHORT_PLACEHOLDERS: [(&str, &str); 2] = [("%u", USERNAME), ("%c", CLIENT_ID)];

/// Allows or denies access to topics. As text: `allow publish sensors/${clientid}/# qos=0,1 retain=false`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct AclRule {
    pub permission: RulePermission,
    pub action: RuleAction,
    /// Topic filter.
    pub topic: String,
    /// Empty for all.
    pub qos: Vec<u32>,
    /// Whether it applies to retained messages only, or to others only; `None` for both.
    pub retain: Option<bool>,
}

/// What a client does with a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Publish,
    Subscribe,
    /// The broker delivers a message for a subscription. The rules for subscriptions decide.
    Receive,
}

/// An action on a topic that a client asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Access {
    pub action: Action,
    pub topic: String,
    /// `None` if the broker does not send it.
    pub qos: Option<u32>,
    /// `None` if the broker does not send it.
    pub retain: Option<bool>,
    /// The broker cannot distinguish `a.b` from `a/b`, and `topic` has only slashes.
    pub dots_are_slashes: bool,
    /// The name is not from MQTT. It can be empty, and have `+` and `#` anywhere.
    pub is_free_form: bool,
}

impl Access {
    /// An access with unknown QoS and retain flag.
    pub fn new(action: Action, topic: impl Into<String>) -> Self {
        Self {
            action,
            topic: topic.into(),
            qos: None,
            retain: None,
            dots_are_slashes: false,
            is_free_form: false,
        }
    }

    /// The error is a field and what is wrong with it.
    pub fn check(&self) -> Result<(), (&'static str, &'static str)> {
        if self.qos > Some(2) {
            return Err(("qos", "must be 0, 1 or 2"));
        }
        let checked = match self.action {
            _ if self.is_free_form => topic::check_length(&self.topic),
            Action::Subscribe => topic::check_filter(self.filter()),
            Action::Publish | Action::Receive => topic::check_name(&self.topic),
        };
        checked.map_err(|why| ("topic", why))
    }

    fn filter(&self) -> &str {
        match self.action {
            Action::Subscribe => topic::without_share(&self.topic),
            Action::Publish | Action::Receive => &self.topic,
        }
    }
}

/// See [`AclRule::part_of`].
pub(super) enum RulePart {
    /// It allows some of the topics, or all that earlier rules have left.
    Allows { is_whole: bool },
    /// It denies all topics that earlier rules have left.
    DeniesRest,
    /// The subscription must not be made.
    Refuses,
}

impl AclRule {
    /// A rule for every QoS and retain flag.
    pub fn new(permission: RulePermission, action: RuleAction, topic: impl Into<String>) -> Self {
        Self {
            permission,
            action,
            topic: topic.into(),
            qos: Vec::new(),
            retain: None,
        }
    }

    pub fn allows(&self) -> bool {
        self.permission == RulePermission::Allow
    }

    /// A rule allows a subscription if it covers the whole filter, and denies it if they have any topic in common.
    pub(super) fn matches(&self, access: &Access, names: Placeholders<'_>) -> bool {
        if !self.applies_to(access) {
            return false;
        }
        let Some(mut filter) = self.filter(names) else {
            return false;
        };
        if access.dots_are_slashes {
            filter = filter.replace('.', "/").into();
        }
        // `allow subscribe "eq a/#"` must also allow the messages of that subscription.
        if self.topic.starts_with(EXACT) && !(self.allows() && access.action == Action::Receive) {
            filter == access.filter()
        } else if self.allows() {
            topic::covers(&filter, access.filter())
        } else {
            topic::overlaps(&filter, access.filter())
        }
    }

    /// What this rule means for a subscription whose messages the broker checks one by one. `None`: nothing.
    pub(super) fn part_of(&self, subscription: &Access, names: Placeholders<'_>) -> Option<RulePart> {
        if self.action == RuleAction::Publish {
            return None;
        }
        let filter = self.filter(names)?;
        if !topic::overlaps(&filter, &subscription.topic) {
            return None;
        }
        if self.topic.starts_with(EXACT) && !self.allows() {
            return self.matches(subscription, names).then_some(RulePart::Refuses);
        }
        let is_whole = topic::covers(&filter, &subscription.topic);
        let delivery = Access::new(Action::Receive, "");
        match (self.applies_to(subscription), self.applies_to(&delivery)) {
            (false, false) => None,
            (true, true) if self.allows() => Some(RulePart::Allows { is_whole }),
            (true, true) => is_whole.then_some(RulePart::DeniesRest),
            // The check of a message cannot enforce a condition on the subscription's QoS.
            _ => Some(RulePart::Refuses),
        }
    }

    /// Compares action, QoS and retain flag. An unknown value fits the condition of a rule only if the rule denies.
    pub fn applies_to(&self, access: &Access) -> bool {
        let is_any_qos = self.qos.is_empty() || (0..=2).all(|level| self.qos.contains(&level));
        let qos_fits = is_any_qos || access.qos.map_or(!self.allows(), |level| self.qos.contains(&level));
        let retain_fits = |wanted| access.retain.map_or(!self.allows(), |retain| retain == wanted);
        match access.action {
            Action::Publish => self.action.includes_publish() && qos_fits && self.retain.is_none_or(retain_fits),
            Action::Subscribe => self.action.includes_subscribe() && qos_fits,
            // The QoS was checked with the subscription.
            Action::Receive => self.action.includes_subscribe() && (is_any_qos || self.allows()),
        }
    }

    /// The topic with `${username}` for `%u` and `${clientid}` for `%c`, because most brokers know only these.
    pub fn with_long_placeholders(&self) -> Cow<'_, str> {
        if !self.topic.contains('%') || self.topic.starts_with(EXACT) {
            return self.topic.as_str().into();
        }
        let levels = self.topic.split('/').map(|level| {
            let placeholder = SHORT_PLACEHOLDERS.into_iter().find(|(short, _)| *short == level);
            placeholder.map_or(level, |(_, long)| long)
        });
        levels.collect::<Vec<_>>().join("/").into()
    }

    /// The topic filter with its placeholders filled in. `None` if the rule does not apply to a client with these names.
    pub fn filter<'v>(&self, names: impl Into<Placeholders<'v>>) -> Option<Cow<'_, str>> {
        if let Some(exact) = self.topic.strip_prefix(EXACT) {
            return Some(exact.into());
        }
        let topic = self.with_long_placeholders();
        if !topic.contains("${") {
            return Some(topic);
        }
        // Backends can return placeholders that only EMQX knows. A level without a value allows nothing and denies everything.
        let values = names.into();
        let unknown = || (!self.allows()).then(|| "+".to_owned());
        let levels = topic
            .split('/')
            .map(|level| values.fill(level, self.allows()).or_else(unknown));
        Some(levels.collect::<Option<Vec<_>>>()?.join("/").into())
    }

    /// Whether it has a placeholder that release 0.1.0 does not fill in.
    pub fn needs_version_2(&self) -> bool {
        self.uses_attributes() || !self.topic.starts_with(EXACT) && self.topic.contains(placeholders::NAMESPACE)
    }

    pub fn uses_attributes(&self) -> bool {
        !self.topic.starts_with(EXACT) && self.topic.contains(placeholders::ATTRIBUTE)
    }

    /// Whether its topics begin with the level of the client's namespace, which has this name.
    pub fn is_inside(&self, namespace: &str) -> bool {
        let first = self.topic.strip_prefix(EXACT).unwrap_or(&self.topic).split('/').next();
        first == Some(namespace) || first == Some(placeholders::NAMESPACE) && !self.topic.starts_with(EXACT)
    }

    /// Checks a rule that an operator has written.
    pub fn check(&self) -> Result<(), String> {
        let filter = self.topic.strip_prefix(EXACT).unwrap_or(&self.topic);
        if matches!(self.permission, RulePermission::Unknown(_)) {
            return Err("the permission must be `allow` or `deny`".to_owned());
        }
        if matches!(self.action, RuleAction::Unknown(_)) {
            return Err("the action must be `publish`, `subscribe` or `all`".to_owned());
        }
        if self.qos.iter().any(|level| *level > 2) {
            return Err("`qos` must be 0, 1 or 2".to_owned());
        }
        if self.action == RuleAction::Subscribe && self.retain.is_some() {
            return Err("subscriptions have no `retain` flag".to_owned());
        }
        if placeholders::masked(filter).contains("${") {
            let known = "`${username}`, `${clientid}`, `${namespace}` and `${client_attrs.NAME}`";
            return Err(format!("the only placeholders are {known}"));
        }
        if filter.starts_with("$share/") {
            return Err("write the topic without `$share/GROUP/`".to_owned());
        }
        if !self.topic.starts_with(EXACT)
            && let Some(why) = foreign_syntax(&self.topic)
        {
            return Err(format!(
                "{why}; if the topic really has this text, write \"eq TOPIC\" or use `+` for its level"
            ));
        }
        topic::check_filter(filter).map_err(|why| format!("the topic {why}"))
    }
}

/// Finds notation of other programs. It would match only itself, so a rule that denies would deny nothing.
fn foreign_syntax(topic: &str) -> Option<&'static str> {
    const QUOTES: [char; 7] = ['\'', '"', '`', '‘', '’', '“', '”'];
    let topic = placeholders::masked(topic);
    let has_level = |fits: fn(&str) -> bool| topic.split('/').any(fits);
    if topic.contains(',') {
        Some("a rule has one topic, so write one rule for each topic of the list")
    } else if topic.ends_with(QUOTES) || topic.split('/').any(|level| level.starts_with(QUOTES)) {
        Some("remove the quotes; only a topic with spaces needs them, as double quotes around all of it")
    } else if topic.ends_with(';') {
        Some("remove the `;` after the topic")
    } else if topic.contains(['\u{ad}', '\u{200b}', '\u{2060}', '\u{feff}']) {
        Some("the topic has an invisible character, so type it again")
    } else if topic.contains('*') || topic.rsplit(['/', '.']).next() == Some(">") {
        Some("the only wildcards are `+` for one level and `#` for all further levels")
    } else if has_level(has_short_placeholder_inside) {
        Some("`%u` and `%c` must be a whole level; inside a level, write `${username}` or `${clientid}`")
    } else if has_level(has_foreign_placeholder) {
        Some("write placeholders as `${username}` and `${clientid}`")
    } else {
        None
    }
}

fn has_short_placeholder_inside(level: &str) -> bool {
    // `%c3` is a percent-encoded byte.
    let is_placeholder = |rest: &str| match rest.as_bytes() {
        [b'c', next, ..] => !next.is_ascii_hexdigit(),
        [first, ..] => matches!(first, b'u' | b'c'),
        [] => false,
    };
    level.len() > 2 && level.split('%').skip(1).any(is_placeholder)
}

/// Such as `$username`, `{clientid}`, `<user>`, `{0}` or `%U`.
fn has_foreign_placeholder(level: &str) -> bool {
    const NAMES: [&str; 6] = ["username", "user_name", "user", "clientid", "client_id", "client-id"];
    let lower = level.to_ascii_lowercase();
    let starts_with_name = |rest: &str| {
        let mut ends = NAMES.iter().filter_map(|name| rest.strip_prefix(name));
        ends.any(|end| !end.starts_with(char::is_alphanumeric))
    };
    lower.split(['$', '{', '<']).skip(1).any(starts_with_name)
        || level.contains("{0}")
        || matches!(level.as_bytes(), [b'%', letter] if letter.is_ascii_alphabetic() && !b"uc".contains(letter))
}

/// A topic with spaces is written as a JSON string.
impl fmt::Display for AclRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} ", self.permission, self.action)?;
        if self.topic.contains(|c: char| c.is_whitespace() || c == '"') {
            write!(f, "{}", serde_json::Value::from(self.topic.as_str()))?;
        } else {
            f.write_str(&self.topic)?;
        }
        for (at, level) in self.qos.iter().enumerate() {
            write!(f, "{}{level}", if at == 0 { " qos=" } else { "," })?;
        }
        self.retain.map_or(Ok(()), |retain| write!(f, " retain={retain}"))
    }
}

impl FromStr for AclRule {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (permission, rest) = first_word(text.trim());
        let (action, rest) = first_word(rest);
        let (topic, options) = if rest.starts_with('"') {
            let mut strings = serde_json::Deserializer::from_str(rest).into_iter::<String>();
            let topic = strings.next().and_then(Result::ok);
            let topic = topic.ok_or("the quotes of the topic do not match")?;
            (topic, rest.split_at(strings.byte_offset()).1)
        } else {
            first_word(rest)
        };
        if topic.is_empty() {
            return Err("write permission, action and topic, such as `allow publish sensors/#`".to_owned());
        }
        let options = without_comment(options, &topic).to_ascii_lowercase();
        let mut rule = Self {
            permission: permission.to_ascii_lowercase().as_str().into(),
            action: action.to_ascii_lowercase().as_str().into(),
            topic,
            ..Self::default()
        };
        for option in options.split_whitespace() {
            match option.split_once('=') {
                Some(("qos", levels)) => {
                    let levels: Result<_, _> = levels.split(',').map(str::parse).collect();
                    rule.qos = levels.map_err(|_| "`qos` must be a list such as `0,1`")?;
                }
                Some(("retain", flag)) => {
                    rule.retain = Some(parse_yes_no(flag).ok_or("`retain` must be true or false")?)
                }
                _ => {
                    return Err("only `qos=` and `retain=` can follow the topic; quote a topic with spaces".to_owned());
                }
            }
        }
        rule.check().map(|()| rule)
    }
}

/// Removes a comment from what follows the topic. A `#` that may be the wildcard of the topic stays, and is refused.
fn without_comment<'a>(options: &'a str, topic: &str) -> &'a str {
    let start = [options.find('#'), options.find("//")].into_iter().flatten().min();
    let (before, comment) = options.split_at(start.unwrap_or(options.len()));
    let words = comment.trim_start_matches(['#', '/']).trim();
    let may_be_wildcard = before.trim().is_empty()
        && comment.starts_with('#')
        && (topic.ends_with('/') || words.is_empty() || words.starts_with("qos=") || words.starts_with("retain="));
    if may_be_wildcard || comment.contains(['\r', '\n']) {
        options
    } else {
        before
    }
}

fn first_word(text: &str) -> (String, &str) {
    let (word, rest) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
    (word.to_owned(), rest.trim_start())
}

#[cfg(test)]
mod tests;
