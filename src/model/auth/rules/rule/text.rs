//! The text form of a rule, such as `allow publish sensors/# qos=0,1`.

use std::fmt;
use std::str::FromStr;

use super::AclRule;
use crate::text::parse_yes_no;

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
        if let Some(retain) = self.retain {
            write!(f, " retain={retain}")?;
        }
        Ok(())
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
        rule.check()?;
        Ok(rule)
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
