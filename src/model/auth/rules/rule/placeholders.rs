//! The placeholders in the topics of rules, and their values for one client.

use std::collections::BTreeMap;

use crate::auth::is_separator;

pub(super) const NAMESPACE: &str = "${namespace}";
pub(super) const ATTRIBUTE: &str = "${client_attrs.";

static NO_ATTRIBUTES: BTreeMap<String, String> = BTreeMap::new();

/// The names that a client has sent.
#[derive(Clone, Copy, Debug)]
pub struct ClientNames<'a> {
    pub username: &'a str,
    pub client_id: &'a str,
}

/// The values of the placeholders in rules.
#[derive(Clone, Copy, Debug)]
pub struct Placeholders<'a> {
    pub names: ClientNames<'a>,
    pub namespace: &'a str,
    /// The attributes that an authenticator has returned. Those of the broker do not count, because a client can choose them.
    pub attributes: &'a BTreeMap<String, String>,
    /// A tenant has chosen the user name and the attributes, so they earn it no topic outside its namespace.
    pub is_confined: bool,
}

impl<'a> From<ClientNames<'a>> for Placeholders<'a> {
    fn from(names: ClientNames<'a>) -> Self {
        Self {
            names,
            namespace: "",
            attributes: &NO_ATTRIBUTES,
            is_confined: false,
        }
    }
}

impl Placeholders<'_> {
    /// Appends a level with its placeholders replaced. `None` if one has no value, or none with which a rule may allow.
    pub(super) fn fill(self, level: &str, allows: bool, filled: &mut String) -> Option<()> {
        if !level.contains('$') {
            filled.push_str(level);
            return Some(());
        }
        let mut parts = level.split("${");
        filled.push_str(parts.next()?);
        for part in parts {
            let (name, rest) = part.split_once('}')?;
            let value = self.value(name)?;
            // A value must not extend what a rule allows, as the client ID `#` would in `devices/${clientid}`.
            if allows && (value.is_empty() || value.contains(['/', '+', '#']) || value.starts_with('$')) {
                return None;
            }
            filled.extend([value, rest]);
        }
        Some(())
    }

    fn value(&self, name: &str) -> Option<&str> {
        let value = match name {
            "username" => return Some(self.names.username),
            "clientid" => return Some(self.names.client_id),
            "namespace" => self.namespace,
            _ => self.attributes.get(attribute_name(name)?)?,
        };
        if value.is_empty() { None } else { Some(value) }
    }
}

/// Whether a level of a denial may stand for several levels once it is filled in. A rule that allows never takes such a value.
pub(super) fn can_span_levels(level: &str, values: Placeholders<'_>) -> bool {
    let mut filled = String::new();
    values.fill(super::long_placeholder(level), false, &mut filled);
    filled.contains(['/', '#'])
}

fn attribute_name(placeholder: &str) -> Option<&str> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"_-".contains(&byte);
    placeholder
        .strip_prefix("client_attrs.")
        .filter(|name| !name.is_empty() && name.bytes().all(is_plain))
}

/// Whether a user name or an attribute stands in the topic before any namespace. In `${namespace}-${username}`, the name can
/// continue the namespace, so that one does not count.
pub(super) fn has_name_before_namespace(topic: &str) -> bool {
    for (name, rest) in topic.split("${").skip(1).filter_map(|part| part.split_once('}')) {
        if ["namespace", "client_attrs.tns"].contains(&name) {
            if rest.contains(is_separator) {
                return false;
            }
        } else if name == "username" || attribute_name(name).is_some() {
            return true;
        }
    }
    false
}

/// The topic with a letter in place of each known placeholder.
pub(super) fn masked(topic: &str) -> String {
    let is_known = |name: &str| ["username", "clientid", "namespace"].contains(&name) || attribute_name(name).is_some();
    let mut parts = topic.split("${");
    let mut masked = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        masked.extend(match part.split_once('}') {
            Some((name, rest)) if is_known(name) => ["x", rest],
            _ => ["${", part],
        });
    }
    masked
}
