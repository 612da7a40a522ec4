//! Search base and filter with placeholders. Values of clients are escaped, so they cannot change the query.

use std::borrow::Cow;
use std::sync::LazyLock;

use bytes::BytesMut;
use ldap3::asn1::{ASNTag as _, write};
use ldap3::{dn_escape, ldap_escape};
use portcullis_model::auth::Credentials;
use regex::{Captures, Regex};

use crate::lookups::template::{Placeholder, Template};

/// Maximum length of a template, in bytes.
const MAX_LENGTH: usize = 4096;
/// Maximum number of conditions in a filter, because `ldap3` parses them recursively.
const MAX_CONDITIONS: usize = 128;
/// The name of a user that no directory has. Its escaped hyphen is valid in values but not in names of attributes.
const EXAMPLE: &str = r"portcullis\2dprobe";

/// Distinguished names (RFC 4514) without quotes.
static DN: LazyLock<Option<Regex>> = LazyLock::new(|| {
    let assertion = r#"\s*[A-Za-z0-9.-]+\s*=(?:\\[0-9A-Fa-f]{2}|\\[^0-9A-Za-z]|[^\\,+;"<>])+"#;
    Regex::new(&format!("^{assertion}(?:[,+]{assertion})*$")).ok()
});

/// One `attribute=value` of a distinguished name.
static NAME_PART: LazyLock<Option<Regex>> =
    LazyLock::new(|| Regex::new(r"([A-Za-z0-9.-]+)\s*=((?:\\.|[^\\,+])*)").ok());

/// A query with placeholders.
#[derive(Clone, Default)]
pub(super) struct QueryTemplate {
    pub(super) base: Template,
    pub(super) filter: Template,
}

pub(super) struct LdapQuery {
    pub(super) base: String,
    /// The encoded filter.
    pub(super) filter: Vec<u8>,
    /// Whether only the base itself is searched, and not its subtree.
    pub(super) is_base_only: bool,
    /// Whether the search is for the names of groups, and not for one entry with its attributes.
    pub(super) lists_groups: bool,
}

impl LdapQuery {
    /// Searches a subtree. `None` if the filter is not valid.
    pub(super) fn new(base: &str, filter: &str) -> Option<Self> {
        Some(Self {
            base: base.to_owned(),
            filter: encode_filter(filter)?,
            is_base_only: false,
            lists_groups: false,
        })
    }

    /// Finds the groups below `base` that name an entry: by its DN (RFC 4519 sections 3.5 and 3.6), or by a `uid` (RFC 2307).
    pub(super) fn groups_of(base: &str, dn: &str, uid: Option<&str>) -> Option<Self> {
        let dn = ldap_escape(dn);
        let by_uid = uid.map(|uid| format!("(memberUid={})", ldap_escape(uid)));
        let filter = format!("(|(member={dn})(uniqueMember={dn}){})", by_uid.unwrap_or_default());
        Some(Self {
            lists_groups: true,
            ..Self::new(base, &filter)?
        })
    }

    /// Reads one entry.
    pub(super) fn entry(dn: &str) -> Option<Self> {
        Self::new(dn, "(objectClass=*)").map(|query| Self {
            is_base_only: true,
            ..query
        })
    }
}

impl QueryTemplate {
    /// The query for a client. `None` if no entry can match: an empty value would make `(uid=${username}*)` match every user, and servers
    /// ignore spaces around values, which would give a user several names.
    pub(super) fn render(&self, credentials: &Credentials) -> Option<LdapQuery> {
        let render = |template: &Template, escape: fn(&str) -> Cow<'_, str>| {
            let escaped = |_: &Placeholder, value: &[u8]| match std::str::from_utf8(value) {
                Ok(value) if !value.is_empty() && value == value.trim() => Ok(escape(value).into_owned()),
                _ => Err(()),
            };
            template.render_encoded(credentials, escaped).ok()
        };
        let base = render(&self.base, |value| dn_escape(value))?;
        LdapQuery::new(&base, &render(&self.filter, |value| ldap_escape(value))?)
    }

    /// A query without a client.
    pub(super) fn example(&self) -> Option<LdapQuery> {
        LdapQuery::new(&example(&self.base), &example(&self.filter))
    }

    /// The base without the parts up to its last placeholder.
    pub(super) fn constant_base(&self) -> String {
        let base = example(&self.base);
        let Some((_, rest)) = base.rsplit_once(EXAMPLE) else {
            return base;
        };
        after_first_comma(rest).trim().to_owned()
    }

    /// The filter for all clients at once.
    pub(super) fn filter_for_all(&self) -> String {
        let mut filter = example(&self.filter).replace(EXAMPLE, "*");
        while filter.contains("**") {
            filter = filter.replace("**", "*");
        }
        filter
    }
}

/// The text after the first comma that is not escaped. It is empty without such a comma.
fn after_first_comma(dn: &str) -> &str {
    let mut characters = dn.chars();
    while let Some(character) = characters.next() {
        if character == ',' {
            break;
        }
        if character == '\\' {
            characters.next();
        }
    }
    characters.as_str()
}

/// The attributes of a distinguished name, with their escaped values.
pub(super) fn name_parts(dn: &str) -> impl Iterator<Item = [&str; 2]> {
    let parts = NAME_PART.iter().flat_map(move |part| part.captures_iter(dn));
    parts.map(attribute_and_value)
}

pub(super) fn attribute_and_value(found: Captures<'_>) -> [&str; 2] {
    let (_whole, groups) = found.extract();
    groups
}

/// Reads a value with escapes such as `\2c` and `\,`.
pub(super) fn unescape(value: &str) -> String {
    let mut bytes = Vec::new();
    let mut rest = value.as_bytes();
    loop {
        rest = match rest {
            [] => return String::from_utf8_lossy(&bytes).into_owned(),
            [b'\\', high, low, after @ ..] if high.is_ascii_hexdigit() && low.is_ascii_hexdigit() => {
                bytes.extend(hex::decode([*high, *low]).unwrap_or_default());
                after
            }
            [b'\\', byte, after @ ..] | [byte, after @ ..] => {
                bytes.push(*byte);
                after
            }
        };
    }
}

pub(super) fn parse_base(text: &str) -> Result<Template, String> {
    let template = parse(text)?;
    let is_dn = DN.as_ref().is_some_and(|dn| dn.is_match(&example(&template)));
    if !is_dn {
        let why =
            "must be a distinguished name such as `ou=${zone},dc=example,dc=com`, with placeholders only in values";
        return Err(why.to_owned());
    }
    Ok(template)
}

pub(super) fn parse_filter(text: &str) -> Result<Template, String> {
    let template = parse(&normalize_filter(text))?;
    if text.matches('(').count() > MAX_CONDITIONS {
        return Err(format!("must not have more than {MAX_CONDITIONS} conditions"));
    }
    if encode_filter(&example(&template)).is_none() {
        let why = r"must be a filter such as `(&(objectClass=person)(uid=${username}))`, with placeholders only in values. Write `\28` for `(` in a value";
        return Err(why.to_owned());
    }
    Ok(template)
}

fn parse(text: &str) -> Result<Template, String> {
    if text.len() > MAX_LENGTH {
        return Err(format!("must not have more than {MAX_LENGTH} bytes"));
    }
    let template = Template::parse_strictly(text)?;
    if template.placeholders().any(|name| *name == Placeholder::Password) {
        return Err("must not contain `${password}`, because LDAP servers log queries".to_owned());
    }
    Ok(template)
}

fn example(template: &Template) -> String {
    let example = |_: &Placeholder, _: &[u8]| Ok::<_, ()>(EXAMPLE.to_owned());
    template
        .render_encoded(&Credentials::default(), example)
        .unwrap_or_default()
}

/// Rewrites what EMQX accepts and `ldap3` does not: a backslash before special characters, and spaces between the parts.
pub(super) fn normalize_filter(text: &str) -> String {
    let escaped = text
        .replace(r"\\", r"\5c")
        .replace(r"\(", r"\28")
        .replace(r"\)", r"\29")
        .replace(r"\*", r"\2a");
    let mut filter = String::new();
    for part in escaped.split_inclusive(['(', ')']) {
        let (part, parenthesis) = part.split_at(part.trim_end_matches(['(', ')']).len());
        match part.split_once('=') {
            Some((attribute, value)) => {
                filter.extend(attribute.split_whitespace());
                filter.push('=');
                filter.push_str(value.trim());
            }
            None => filter.extend(part.split_whitespace()),
        }
        filter.push_str(parenthesis);
    }
    filter
}

fn encode_filter(text: &str) -> Option<Vec<u8>> {
    let filter = ldap3::parse_filter(text).ok()?;
    let mut bytes = BytesMut::new();
    write::encode_into(&mut bytes, filter.into_structure()).ok()?;
    Some(bytes.to_vec())
}

#[cfg(test)]
mod tests {
    use portcullis_model::auth::Credentials;

    use super::{MAX_CONDITIONS, QueryTemplate, encode_filter, parse_base, parse_filter};

    fn ada(username: &str) -> Credentials {
        Credentials {
            username: username.to_owned(),
            ..Credentials::default()
        }
    }

    fn base(text: &str, username: &str) -> Option<String> {
        let query = QueryTemplate {
            base: parse_base(text).unwrap(),
            filter: parse_filter("(a=b)").unwrap(),
        };
        query.render(&ada(username)).map(|query| query.base)
    }

    fn filter(text: &str, username: &str) -> Option<Vec<u8>> {
        let query = QueryTemplate {
            base: parse_base("dc=io").unwrap(),
            filter: parse_filter(text).unwrap(),
        };
        query.render(&ada(username)).map(|query| query.filter)
    }

    #[test]
    fn filters_of_emqx_are_accepted() {
        for (text, sent) in [
            ("(objectClass=mqttUser)", "(objectClass=mqttUser)"),
            (
                " (& (objectClass=class) (| (mail=${username}) (uid=${username})) ) ",
                "(&(objectClass=class)(|(mail=ada)(uid=ada)))",
            ),
            ("(!(a=b))", "(!(a=b))"),
            ("(a=*)", "(a=*)"),
            ("(a=x*${username}*y*)", "(a=x*ada*y*)"),
            (r"(a~=\2a)", r"(a~=\2a)"),
            ("(a;lang-de<=x y)", "(a;lang-de<=x y)"),
            ("(:caseExactMatch:=${username})", "(:caseExactMatch:=ada)"),
            ("(&\n  (a = x y )\n  (b >= 1)\n)", "(&(a=x y)(b>=1))"),
            (r"(a=\(x\)\*\\\\${username})", r"(a=\28x\29\2a\5c\5cada)"),
        ] {
            assert_eq!(filter(text, "ada"), encode_filter(sent), "{text}");
        }
    }

    #[test]
    fn names_of_clients_cannot_change_the_query() {
        for name in [
            "*",
            "*)(uid=*",
            "*)(uid=*))(|(uid=*",
            "\\2a",
            "\\",
            "a\0b",
            "(&(a=b))",
            "é",
            "a b",
            "ada,ou=admins",
            "ada+cn=x",
            "#0401",
            "\"<>;",
        ] {
            let sent = filter("(uid=${username})", name).unwrap();
            let length = u8::try_from(name.len()).unwrap();
            let expected = [&[0xa3, length + 7, 4, 3], &b"uid"[..], &[4, length], name.as_bytes()];
            assert_eq!(sent, expected.concat(), "{name}");
            let sent = base("uid=${username},dc=io", name).unwrap();
            let value = sent.strip_prefix("uid=").unwrap().strip_suffix(",dc=io").unwrap();
            assert_eq!(ldap3::ldap_unescape(value).unwrap(), name);
            assert!(!value.contains([',', '+', '"', '<', '>', ';', '=', '\0']), "{value}");
        }
    }

    #[test]
    fn an_empty_name_and_one_with_spaces_around_it_match_no_entry() {
        for name in ["", " ", " ada", "ada "] {
            for text in ["(uid=${username}*)", "(uid=${username})", "(uid=d-${username})"] {
                assert_eq!(filter(text, name), None, "{text} {name:?}");
            }
            assert_eq!(base("uid=${username},dc=io", name), None);
        }
    }

    #[test]
    fn invalid_filters_are_refused() {
        for text in [
            "(uid=a",
            "(uid=a))",
            "(uid=**)",
            "(=a)",
            "(uid=a(b)",
            r"(uid=\2)",
            r"(uid=\${username})",
            "(${username}=a)",
            "(uid${username}=a)",
            "(&${username})",
        ] {
            assert!(parse_filter(text).unwrap_err().contains("must be a filter"), "{text}");
        }
        assert!(parse_filter("(uid=${password})").unwrap_err().contains("`${password}`"));
        assert!(
            parse_filter("(uid=${peername})")
                .unwrap_err()
                .contains("unknown placeholder")
        );
        let nested = |depth: usize| format!("{}(a=b){}", "(!".repeat(depth - 1), ")".repeat(depth - 1));
        assert!(parse_filter(&nested(MAX_CONDITIONS)).is_ok());
        assert!(
            parse_filter(&nested(MAX_CONDITIONS + 1))
                .unwrap_err()
                .contains("conditions")
        );
    }

    #[test]
    fn invalid_names_are_refused() {
        for text in [
            "uid=${username},ou=a b,dc=é",
            r"cn=x-${username}-y + sn=a\,b\2C , 0.9.2342=c=d",
        ] {
            assert!(parse_base(text).is_ok(), "{text}");
        }
        for text in [
            "",
            "dc",
            "dc=",
            "dc=a,",
            r"ou=\Z,dc=example",
            "dc=a;dc=b",
            "dc=\"a\"",
            "${username}",
            "dc${username}=a",
            "dc=a,${username}=b",
        ] {
            assert!(parse_base(text).unwrap_err().contains("distinguished name"), "{text}");
        }
    }
}
