//! An action on a topic that a client asks for.

use serde::{Deserialize, Serialize};

use super::AmqpRight;
use crate::auth::rules::topic;

/// What a client does with a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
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
    /// The same access in the terms of RabbitMQ. The first rule decides that matches either form.
    pub amqp: Option<Box<AmqpRight>>,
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
            amqp: None,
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

    /// The topic without `$share/GROUP/`.
    pub fn filter(&self) -> &str {
        match self.action {
            Action::Subscribe => topic::without_share(&self.topic),
            Action::Publish | Action::Receive => &self.topic,
        }
    }
}
