//! Rules in RabbitMQ's own terms, such as `$amqp/shop/configure/jobs.*`. They can differ by virtual host and by right.
//!
//! Each name is one level, with `%2F` for a slash. A level that ends with `*` matches the names that begin with it.

use super::Placeholders;

pub const AMQP_PREFIX: &str = "$amqp/";

/// The characters that mean something else in a rule. The percent sign is first, because it is encoded first and decoded last.
const ESCAPES: [(&str, &str); 5] = [("%", "%25"), ("/", "%2F"), ("+", "%2B"), ("#", "%23"), ("*", "%2A")];

/// A question of RabbitMQ.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AmqpRight {
    /// The virtual host, the right, and the names that the right is about.
    pub levels: Vec<String>,
    /// Every client has this right, unless a stored rule names it and denies it.
    pub is_given_by_default: bool,
}

/// Writes a name as a level of such a rule.
pub fn amqp_level(name: &str) -> String {
    let mut level = name.to_owned();
    for (sign, escape) in ESCAPES {
        level = level.replace(sign, escape);
    }
    level
}

impl AmqpRight {
    /// `filter` is the topic of a rule without [`AMQP_PREFIX`].
    pub(super) fn matches(&self, filter: &str, values: Placeholders<'_>, allows: bool) -> bool {
        let mut names = self.levels.iter();
        for level in filter.split('/') {
            if level == "#" {
                return true;
            }
            let Some(name) = names.next() else {
                return false;
            };
            if level != "+" && !level_matches(level, name, values, allows) {
                return false;
            }
        }
        names.next().is_none()
    }
}

/// The placeholders are filled in last, so that the name of a client cannot become a wildcard.
fn level_matches(level: &str, name: &str, values: Placeholders<'_>, allows: bool) -> bool {
    let prefix = level.strip_suffix('*');
    let mut text = prefix.unwrap_or(level).to_owned();
    for (sign, escape) in ESCAPES.into_iter().rev() {
        text = text.replace(escape, sign).replace(&escape.to_lowercase(), sign);
    }
    let mut filled = String::new();
    match values.fill(&text, allows, &mut filled) {
        Some(()) if prefix.is_some() => name.starts_with(&filled),
        Some(()) => name == filled,
        None => !allows,
    }
}

/// Finds the mistakes with which a rule would match nothing.
pub(super) fn check_amqp_filter(filter: &str) -> Result<(), &'static str> {
    let levels: Vec<_> = filter.split('/').collect();
    if levels
        .iter()
        .any(|level| level.strip_suffix('*').unwrap_or(level).contains('*'))
    {
        return Err("`*` can only end a level; write `%2A` for the character itself");
    }
    match levels.as_slice() {
        ["#"]
        | [_, "#" | "connect" | "+"]
        | [_, "configure" | "read" | "write" | "+", _]
        | [_, "topic", "#"]
        | [_, "topic" | "+", _, _] => Ok(()),
        _ => Err(
            "`$amqp/VHOST/` continues with `connect`, `configure/NAME`, `read/NAME`, `write/NAME` or `topic/EXCHANGE/KEY`; write `%2F` for a slash in a name",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::auth::{AclRule, ClientNames};

    #[test]
    fn a_level_is_a_name_or_a_prefix_and_a_client_cannot_widen_it() {
        let names = ClientNames {
            username: "ada",
            client_id: "*",
        };
        let right = AmqpRight {
            levels: ["/", "read", "ada.jobs"].map(str::to_owned).into(),
            is_given_by_default: false,
        };
        for filter in ["#", "%2F/#", "%2f/read/ada.jobs", "+/+/ad*", "+/read/${username}.*"] {
            assert!(right.matches(filter, names.into(), true), "{filter}");
        }
        for filter in [
            "shop/#",
            "%252F/#",
            "+/read",
            "+/read/ada",
            "+/read/ada%2A",
            "+/read/${clientid}",
        ] {
            assert!(!right.matches(filter, names.into(), true), "{filter}");
        }
    }

    #[test]
    fn a_rule_that_could_deny_nothing_is_refused() {
        for topic in [
            "$amqp///read/a",
            "$amqp/shop/delete/a",
            "$amqp/shop/read/*.jobs",
            "$amqp/shop/topic/key",
        ] {
            assert!(format!("deny all {topic}").parse::<AclRule>().is_err(), "{topic}");
        }
    }
}
