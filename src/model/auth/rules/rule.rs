//! A permission rule, and what it matches.

mod access;
mod amqp;
mod conflicts;
mod foreign_syntax;
mod lines;
mod placeholders;
mod text;
mod wide;
mod words;

use std::borrow::Cow;

use serde::{Deserialize, Serialize};

pub use self::access::{Access, Action};
pub use self::amqp::{AMQP_PREFIX, AmqpRight, amqp_level};
use self::foreign_syntax::foreign_syntax;
pub use self::placeholders::{ClientNames, Placeholders};
pub use self::wide::{ALL_TOPICS, EVERYTHING, RESPONSE_TOPIC};
pub use self::words::{RuleAction, RulePermission};
use super::topic;
use crate::auth::Feature;
use crate::slices::is_same;

/// EMQX's prefix of a topic that is compared as text, without wildcards and placeholders.
const EXACT: &str = "eq ";
const USERNAME: &str = "${username}";
const CLIENT_ID: &str = "${clientid}";
/// The placeholders of Mosquitto's `acl_file`. A placeholder counts only as a whole level.
const SHORT_PLACEHOLDERS: [(&str, &str); 2] = [("%u", USERNAME), ("%c", CLIENT_ID)];

/// Allows or denies access to topics. As text: `allow publish sensors/${clientid}/# qos=0,1 retain=false`.
#[derive(Clone, Debug, Default, Eq, Hash, Serialize, Deserialize)]
#[expect(clippy::derived_hash_with_manual_eq, reason = "both use every field")]
pub struct AclRule {
    pub permission: RulePermission,
    pub action: RuleAction,
    /// Topic filter.
    pub topic: String,
    /// The QoS levels that the rule applies to; empty for all.
    pub qos: Vec<u32>,
    /// Whether the rule applies to retained messages only, or to others only; `None` for both.
    pub retain: Option<bool>,
}

/// Each login with a token compares its rules with those of the last one, and most have no `qos`.
impl PartialEq for AclRule {
    fn eq(&self, other: &Self) -> bool {
        let Self {
            permission,
            action,
            topic,
            qos,
            retain,
        } = self;
        *permission == other.permission
            && *action == other.action
            && *topic == other.topic
            && is_same(qos, &other.qos)
            && *retain == other.retain
    }
}

/// See [`AclRule::part_of`].
pub(in crate::auth) enum RulePart {
    /// The rule allows all topics that earlier rules have left.
    AllowsRest,
    /// The rule allows the topics of this filter.
    Allows(String),
    /// The rule denies a subscription to exactly this filter. A wider subscription must not get these topics either.
    DeniesFilter(String),
    /// The rule denies all topics that earlier rules have left.
    DeniesRest,
    /// The subscription must not be made.
    Refuses,
}

/// The long form of a level that is a short placeholder. Other levels stay as they are.
fn long_placeholder(level: &str) -> &str {
    let placeholder = SHORT_PLACEHOLDERS.into_iter().find(|(short, _)| *short == level);
    placeholder.map_or(level, |(_, long)| long)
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
    pub(in crate::auth) fn matches(&self, access: &Access, names: Placeholders<'_>) -> bool {
        if !self.applies_to(access) || names.is_confined && self.trusts_tenants_names() {
            return false;
        }
        if self.is_wide_denial() {
            return self.reaches(access);
        }
        if let Some(right) = &access.amqp {
            if let Some(filter) = self.with_long_placeholders().strip_prefix(AMQP_PREFIX) {
                return right.matches(filter, names, self.allows());
            }
            // Rules such as `deny all $vhost/#` have never concerned these rights.
            if right.is_given_by_default {
                return self.topic == access.topic;
            }
        }
        if self.differs_in_a_level(access, names) {
            return false;
        }
        let Some(mut filter) = self.filter(names) else {
            return false;
        };
        if access.dots_are_slashes {
            filter = filter.replace('.', "/").into();
        }
        if self.compares_text(access.action) {
            filter == access.filter()
        } else if self.allows() {
            topic::covers(&filter, access.filter())
        } else {
            topic::overlaps(&filter, access.filter())
        }
    }

    /// Whether a level of plain text already shows that the rule is about other topics. Most rules of a long list are, so their
    /// placeholders are never filled in.
    fn differs_in_a_level(&self, access: &Access, names: Placeholders<'_>) -> bool {
        if access.dots_are_slashes || self.topic.starts_with(EXACT) {
            return false;
        }
        for (own, other) in self.topic.split('/').zip(access.filter().split('/')) {
            if own == "#" || other == "#" {
                return false;
            }
            let is_plain = !own.bytes().any(|byte| byte == b'$' || byte == b'%');
            if is_plain && own != other && own != "+" && other != "+" {
                return true;
            }
            if !is_plain && !self.allows() && placeholders::can_span_levels(own, names) {
                return false;
            }
        }
        false
    }

    /// Whether the topic is compared as text. `allow subscribe "eq a/#"` must also allow the messages of that subscription.
    pub(in crate::auth) fn compares_text(&self, action: Action) -> bool {
        self.topic.starts_with(EXACT) && !(self.allows() && action == Action::Receive)
    }

    /// What this rule means for a subscription whose messages the broker checks one by one. Returns `None` if it changes nothing.
    pub(in crate::auth) fn part_of(&self, subscription: &Access, names: Placeholders<'_>) -> Option<RulePart> {
        if self.action == RuleAction::Publish {
            return None;
        }
        let filter = if self.is_wide_denial() {
            subscription.topic.as_str().into()
        } else {
            self.filter(names)?
        };
        let common = topic::intersection(&filter, &subscription.topic)?;
        if self.topic.starts_with(EXACT) && !self.allows() {
            if self.matches(subscription, names) {
                return Some(RulePart::Refuses);
            }
            return self
                .applies_to(subscription)
                .then(|| RulePart::DeniesFilter(filter.into_owned()));
        }
        let is_whole = topic::covers(&filter, &subscription.topic);
        let delivery = Access::new(Action::Receive, "");
        let is_for_subscription = self.applies_to(subscription);
        // The check of a message cannot enforce a condition on the subscription's QoS.
        if is_for_subscription != self.applies_to(&delivery) {
            return Some(RulePart::Refuses);
        }
        if !is_for_subscription {
            return None;
        }
        if self.allows() {
            return Some(if is_whole {
                RulePart::AllowsRest
            } else {
                RulePart::Allows(common)
            });
        }
        is_whole.then_some(RulePart::DeniesRest)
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
        let levels = self.topic.split('/').map(long_placeholder);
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
        if values.is_confined && self.trusts_tenants_names() {
            return None;
        }
        let mut filter = String::with_capacity(topic.len() + values.names.username.len());
        for level in topic.split('/') {
            let level_start = filter.len();
            if values.fill(level, self.allows(), &mut filter).is_none() {
                if self.allows() {
                    return None;
                }
                filter.truncate(level_start);
                filter.push('+');
            }
            filter.push('/');
        }
        filter.pop();
        Some(filter.into())
    }

    /// Whether the rule has a placeholder that release 0.1.0 does not fill in.
    pub fn needs_version_2(&self) -> bool {
        self.uses_attributes() || !self.topic.starts_with(EXACT) && self.topic.contains(placeholders::NAMESPACE)
    }

    /// Why a cluster of this version cannot have the rule, because its older nodes would not obey it.
    pub fn version_error(&self, cluster_version: u32) -> Option<&'static str> {
        let is_of_rabbitmq = self.topic.starts_with(AMQP_PREFIX) || (self.topic == "$vhost//" && !self.allows());
        if is_of_rabbitmq && !Feature::RabbitMq.is_in(cluster_version) {
            return Some("cannot have `$amqp/` or deny `$vhost//`");
        }
        if self.is_wide_denial() && !Feature::WideDenials.is_in(cluster_version) {
            return Some("cannot deny `$everything` or `$topics`");
        }
        None
    }

    /// Whether a tenant could get the topics of others from this rule, by the name or an attribute that it gives a user.
    pub fn trusts_tenants_names(&self) -> bool {
        self.allows()
            && !self.topic.starts_with(EXACT)
            && placeholders::has_name_before_namespace(&self.with_long_placeholders())
    }

    pub fn uses_attributes(&self) -> bool {
        !self.topic.starts_with(EXACT) && self.topic.contains(placeholders::ATTRIBUTE)
    }

    /// Whether the rule's topics begin with the level of the client's namespace, which has this name.
    pub fn is_inside(&self, namespace: &str) -> bool {
        let first = self.topic.strip_prefix(EXACT).unwrap_or(&self.topic).split('/').next();
        first == Some(namespace) || first == Some(placeholders::NAMESPACE) && !self.topic.starts_with(EXACT)
    }

    /// Whether this release knows all words of the rule. A later one can have written it.
    pub fn is_understood(&self) -> bool {
        let has_unknown_placeholder =
            !self.topic.starts_with(EXACT) && placeholders::masked(&self.topic).contains("${");
        !matches!(self.permission, RulePermission::Unknown(_))
            && !matches!(self.action, RuleAction::Unknown(_))
            && !has_unknown_placeholder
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
        if self.allows() && self.has_wide_topic() {
            return Err(format!(
                "`{}` can only be denied; to allow, write `#` or the topics with `$`",
                self.topic
            ));
        }
        if let Some(meant) = self.misspelt_wide_topic() {
            return Err(format!(
                "write exactly `{meant}`, without further levels; for a topic of this name, write \"eq TOPIC\""
            ));
        }
        if filter.starts_with("$share/") {
            return Err("write the topic without `$share/GROUP/`".to_owned());
        }
        if let Some(filter) = self.topic.strip_prefix(AMQP_PREFIX) {
            amqp::check_amqp_filter(filter)?;
        } else if !self.topic.starts_with(EXACT)
            && let Some(why) = foreign_syntax(&self.topic)
        {
            return Err(format!(
                "{why}; if the topic really has this text, write \"eq TOPIC\" or use `+` for its level"
            ));
        }
        topic::check_filter(filter).map_err(|why| format!("the topic {why}"))
    }
}

#[cfg(test)]
mod tests;
