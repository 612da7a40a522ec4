//! Denials that reach further than `#`, which leaves out the topics that begin with `$`.

use super::{Access, AclRule};

/// A denial of this topic matches every topic, and every resource and default right of RabbitMQ.
pub const EVERYTHING: &str = "$everything";
/// A denial of this topic matches every topic, but no virtual host, queue or exchange, and no response of NATS.
pub const ALL_TOPICS: &str = "$topics";
/// A rule for this topic lets a client of NATS answer each request once.
pub const RESPONSE_TOPIC: &str = "$response";

impl AclRule {
    /// Whether the rule denies every topic for its action. A rule that allows has only the usual wildcards.
    pub fn is_wide_denial(&self) -> bool {
        !self.allows() && self.has_wide_topic()
    }

    pub(super) fn has_wide_topic(&self) -> bool {
        self.topic == EVERYTHING || self.topic == ALL_TOPICS
    }

    /// A denial that only resembles a wide one would deny nothing.
    pub(super) fn misspelt_wide_topic(&self) -> Option<&'static str> {
        if self.allows() || self.has_wide_topic() {
            return None;
        }
        let first = self.topic.split('/').next()?;
        [EVERYTHING, ALL_TOPICS]
            .into_iter()
            .find(|wide| wide.eq_ignore_ascii_case(first))
    }

    /// Whether a wide denial reaches this access.
    pub(super) fn reaches(&self, access: &Access) -> bool {
        let is_topic = match &access.amqp {
            Some(right) => right.levels.get(1).is_some_and(|level| level == "topic"),
            None => access.topic != RESPONSE_TOPIC,
        };
        is_topic || self.topic == EVERYTHING
    }
}
