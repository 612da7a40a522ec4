//! Finds the stored name of a client in its entry, so that its spelling can be checked (see [`crate::lookups::spelling`]).

use std::sync::LazyLock;

use portcullis_model::auth::Credentials;
use regex::Regex;

use super::entry::LdapEntry;
use super::query::{attribute_and_value, name_parts, unescape};
use crate::lookups::spelling::{NAMES, StoredName};
use crate::lookups::template::{Placeholder, Template, TemplatePart};

/// Conditions of a filter that compare a whole value: `(uid=…)` or `(uid:rule:=…)`.
static EQUALITY: LazyLock<Option<Regex>> =
    LazyLock::new(|| Regex::new(r"\(([A-Za-z0-9.;-]+)(?::[^=()]*)?=([^()*]*)\)").ok());
/// Servers return these attributes under their first name (RFC 4519 and 4524).
const ALIASES: [(&str, &str); 4] = [
    ("userid", "uid"),
    ("commonName", "cn"),
    ("surname", "sn"),
    ("rfc822Mailbox", "mail"),
];

/// An attribute that the base or the filter compares with a name of the client.
#[derive(Clone)]
pub(super) struct NameAttribute {
    pub(super) attribute: String,
    pub(super) placeholder: Placeholder,
    /// The whole value, such as `${username}@example.com`.
    value: Template,
}

impl NameAttribute {
    pub(super) fn all_in(base: &str, filter: &str) -> Vec<Self> {
        let conditions = EQUALITY.iter().flat_map(|equality| equality.captures_iter(filter));
        let conditions = conditions.map(attribute_and_value);
        let mut all = Vec::new();
        for [attribute, value] in name_parts(base).chain(conditions) {
            let alias = ALIASES.iter().find(|(alias, _)| alias.eq_ignore_ascii_case(attribute));
            let attribute = alias.map_or(attribute, |(_, first)| first);
            let value = Template::parse_strictly(value.trim()).unwrap_or_default();
            for placeholder in value.placeholders().filter(|name| NAMES.contains(name)) {
                all.push(Self {
                    attribute: attribute.to_owned(),
                    placeholder: placeholder.clone(),
                    value: value.clone(),
                });
            }
        }
        all
    }

    /// The values of this attribute, in the entry and in its DN, that may have matched the client.
    pub(super) fn stored_names(&self, entry: &LdapEntry, credentials: &Credentials) -> Vec<StoredName> {
        let in_dn = name_parts(&entry.dn).filter(|[name, _]| name.eq_ignore_ascii_case(&self.attribute));
        let values = entry.values(&self.attribute).iter();
        let values = values.map(|value| String::from_utf8_lossy(value).into_owned());
        let values = values.chain(in_dn.map(|[_, value]| unescape(value)));

        let around = self.text_around(credentials);
        values
            .filter_map(|value| StoredName::if_similar(&self.placeholder, around.strip_from(&value)?, credentials))
            .collect()
    }

    fn text_around(&self, credentials: &Credentials) -> TextAround {
        let text = |part: &TemplatePart| match part {
            TemplatePart::Text(text) => unescape(text),
            TemplatePart::Value(other) => {
                String::from_utf8_lossy(&other.value(credentials).unwrap_or_default()).into_owned()
            }
        };
        let is_name = |part: &TemplatePart| matches!(part, TemplatePart::Value(name) if *name == self.placeholder);
        let mut sides = self
            .value
            .parts()
            .splitn(2, is_name)
            .map(|side| side.iter().map(text).collect::<String>());
        TextAround {
            before: sides.next().unwrap_or_default(),
            after: sides.next().unwrap_or_default(),
        }
    }
}

/// The rest of a compared value, before and after the name of the client.
struct TextAround {
    before: String,
    after: String,
}

impl TextAround {
    /// Returns the name in a stored value, if the value has this text around it. Case is ignored.
    fn strip_from<'v>(&self, value: &'v str) -> Option<&'v str> {
        let (start, rest) = value.split_at_checked(self.before.len())?;
        let name_length = rest.len().checked_sub(self.after.len())?;
        let (name, end) = rest.split_at_checked(name_length)?;
        if start.to_lowercase() != self.before.to_lowercase() || end.to_lowercase() != self.after.to_lowercase() {
            return None;
        }
        Some(name)
    }
}

#[cfg(test)]
mod tests {
    use super::{Credentials, LdapEntry, NameAttribute};
    use crate::ldap::entry::LdapAttribute;

    #[test]
    fn stored_names_come_from_the_compared_attributes_and_the_dn() {
        let entry = LdapEntry {
            dn: r"cn=King\2C Ada+uid=d-ada,ou=ADA,dc=test".to_owned(),
            attributes: vec![LdapAttribute {
                name: "MAIL".to_owned(),
                values: vec![b"Ada@Example.com".into(), b"al@example.com".into()],
            }],
        };
        for (base, filter, given, expected) in [
            ("cn=${username},dc=test", "(a=b)", "king, ada", &["King, Ada"][..]),
            ("dc=test", "(&(a=b)(userid=D-${username}))", "ADA", &["ada"]),
            ("dc=test", "(mail=${username}@example.com)", "ada", &["Ada"]),
            (
                "dc=test",
                "(|(uid=${username})(mail=${username}))",
                "AL@example.com",
                &["al@example.com"],
            ),
            ("dc=test", "(uid=${username}*)", "D-ADA", &[]),
        ] {
            let client = Credentials {
                username: given.to_owned(),
                ..Credentials::default()
            };
            let attributes = NameAttribute::all_in(base, filter);
            let names = attributes.iter().flat_map(|name| name.stored_names(&entry, &client));
            assert_eq!(
                names.map(|name| name.text).collect::<Vec<_>>(),
                expected,
                "{base} {filter}"
            );
        }
    }
}
