//! Reads the groups that a token, a directory or a backend names.
//!
//! A name that no group can have may still be meant as a restriction, such as a DN, or two names in one item of a list.
//! The names in it count for denials, and allow nothing.

use portcullis_model::auth::{ClientIdentity, GROUPS_ATTRIBUTE, group_error};
use serde_json::Value;

use super::json;

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct NamedGroups {
    groups: Vec<String>,
    denying: Vec<String>,
}

impl NamedGroups {
    /// Reads a list of names, or a text with commas. `None` if an item is no name.
    pub(crate) fn read(value: &Value) -> Option<Self> {
        let mut named = Self::default();
        match value {
            Value::Null => {}
            Value::String(text) if own_name_in_dn(text).is_none() => {
                text.split(',').for_each(|name| named.add(name.trim()));
            }
            list => {
                for item in json::as_list(list) {
                    named.add(&json::as_text(item)?);
                }
            }
        }
        Some(named)
    }

    /// Reads the field `groups` of a backend. SQL tables and Redis have a list as text, in the form of JSON or of PostgreSQL.
    pub(crate) fn read_field(value: &Value) -> Option<Self> {
        let Value::String(text) = value else {
            return Self::read(value);
        };
        let text = text.trim();
        let list = match text.strip_prefix('{').and_then(|rest| rest.strip_suffix('}')) {
            Some(items) => return Self::read_array(items),
            None if text.starts_with('[') => serde_json::from_str(text).ok()?,
            None => Value::from(text),
        };
        Self::read(&list)
    }

    /// PostgreSQL puts the items with a space or a comma in quotes.
    fn read_array(items: &str) -> Option<Self> {
        let mut named = Self::default();
        for (index, part) in items.split('"').enumerate() {
            if index % 2 == 1 {
                named.add(part);
            } else {
                part.split(',')
                    .filter(|name| *name != "NULL")
                    .for_each(|name| named.add(name));
            }
        }
        (!items.contains('\\')).then_some(named)
    }

    pub(crate) fn add(&mut self, name: &str) {
        if group_error(name).is_none() {
            self.groups.push(name.to_owned());
            return;
        }
        let parts = own_name_in_dn(name).unwrap_or(name).split(',').map(str::trim);
        let names = parts.filter(|part| group_error(part).is_none());
        self.denying.extend(names.map(str::to_owned));
    }

    /// Keeps the names for denials, and drops the groups.
    pub(crate) fn only_denying(self) -> Vec<String> {
        self.denying
    }

    /// Puts the groups behind those that the client has already.
    pub(crate) fn add_to(self, identity: &mut ClientIdentity) {
        identity.denying_groups.extend(self.denying);
        if self.groups.is_empty() {
            return;
        }
        let mut all = identity.groups();
        all.extend(self.groups);
        identity.client_attrs.insert(GROUPS_ATTRIBUTE.to_owned(), all.join(","));
    }
}

/// The value of the first part of a DN, such as `meters` in `cn=meters,ou=groups`.
fn own_name_in_dn(text: &str) -> Option<&str> {
    let (own, parents) = text.split_once(',')?;
    let (_, name) = own.split_once('=')?;
    parents.contains('=').then_some(name)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::NamedGroups;

    #[test]
    fn each_name_becomes_a_group_or_counts_for_denials() {
        for (field, groups, denying) in [
            (json!(["a", 7]), "a|7", ""),
            (json!("a, b,"), "a|b", ""),
            (json!(r#"["a", "b"]"#), "a|b", ""),
            (json!("{a,NULL,b}"), "a|b", ""),
            (json!(r#"{a,"b c","d,e"}"#), "a|b c", "d|e"),
            (json!(["a", "b,c", " d"]), "a", "b|c|d"),
            (json!(["a", "CN=b,OU=groups,DC=test"]), "a", "b"),
            (json!("cn=b,ou=groups"), "", "b"),
        ] {
            let named = NamedGroups::read_field(&field).unwrap();
            assert_eq!(named.groups.join("|"), groups, "{field}");
            assert_eq!(named.denying.join("|"), denying, "{field}");
        }
        assert_eq!(NamedGroups::read_field(&json!([{"name": "a"}])), None);
    }
}
