//! The condition that selects the clients of a rule in `acl.conf`.

use std::net::IpAddr;

use ipnet::IpNet;
use portcullis_model::auth::{Credentials, NameKind, parse_address};
use regex::bytes::{Regex, RegexBuilder};

use super::term::Term;

const MAX_COMPILED_REGEX_BYTES: usize = 256 << 10;

pub(super) enum Condition {
    Name(NameKind, String),
    Pattern(NameKind, Regex),
    Network(IpNet),
    /// An empty list holds for every client.
    All(Vec<Self>),
    Any(Vec<Self>),
    /// The node cannot check this condition. Examples are a zone, and an attribute that the broker computes.
    Unknown,
}

/// A rule whose condition is unknown denies, and does not allow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Truth {
    No,
    Unknown,
    Yes,
}

impl From<bool> for Truth {
    fn from(holds: bool) -> Self {
        if holds { Self::Yes } else { Self::No }
    }
}

impl Condition {
    pub(super) fn of(term: &Term) -> Self {
        Self::read(term).unwrap_or(Self::Unknown)
    }

    fn read(term: &Term) -> Option<Self> {
        if term.atom() == Some("all") {
            return Some(Self::All(Vec::new()));
        }
        let [Term::Atom(key), value] = term.tuple() else {
            return None;
        };
        match key.as_str() {
            "user" | "username" => Self::of_name(NameKind::Username, value),
            "client" | "clientid" => Self::of_name(NameKind::ClientId, value),
            "ipaddr" => Self::of_network(value),
            "ipaddrs" => value
                .list()?
                .iter()
                .map(Self::of_network)
                .collect::<Option<_>>()
                .map(Self::Any),
            "and" => Some(Self::All(value.list()?.iter().map(Self::of).collect())),
            "or" => Some(Self::Any(value.list()?.iter().map(Self::of).collect())),
            _ => None,
        }
    }

    fn of_name(kind: NameKind, value: &Term) -> Option<Self> {
        let [Term::Atom(tag), pattern] = value.tuple() else {
            return Some(Self::Name(kind, value.text().filter(|name| !name.is_empty())?));
        };
        let pattern = pattern
            .text()
            .filter(|pattern| tag == "re" && !can_differ_in_pcre(pattern))?;
        let mut regex = RegexBuilder::new(&pattern);
        let regex = regex.unicode(false).size_limit(MAX_COMPILED_REGEX_BYTES).build();
        Some(Self::Pattern(kind, regex.ok()?))
    }

    fn of_network(value: &Term) -> Option<Self> {
        let text = value.text()?;
        let network = text
            .parse()
            .ok()
            .or_else(|| text.parse::<IpAddr>().ok().map(IpNet::from));
        network.map(Self::Network)
    }

    pub(super) fn is_for_all_clients(&self) -> bool {
        matches!(self, Self::All(parts) if parts.is_empty())
    }

    pub(super) fn has_unknown_part(&self) -> bool {
        match self {
            Self::All(parts) | Self::Any(parts) => parts.iter().any(Self::has_unknown_part),
            Self::Name(..) | Self::Pattern(..) | Self::Network(_) => false,
            Self::Unknown => true,
        }
    }

    pub(super) fn holds(&self, client: &Credentials) -> Truth {
        match self {
            Self::Name(kind, name) => (kind.pick(client.names()) == name).into(),
            Self::Pattern(kind, regex) => matches(regex, kind.pick(client.names())),
            Self::Network(network) => match parse_address(&client.peer_host) {
                Some(address) => network.contains(&address).into(),
                None => Truth::Unknown,
            },
            Self::All(parts) => parts.iter().map(|part| part.holds(client)).min().unwrap_or(Truth::Yes),
            Self::Any(parts) => parts.iter().map(|part| part.holds(client)).max().unwrap_or(Truth::No),
            Self::Unknown => Truth::Unknown,
        }
    }
}

fn matches(regex: &Regex, name: &str) -> Truth {
    let is_match = regex.is_match(name.as_bytes());
    // EMQX tells a missing name from an empty one, which a node cannot. And PCRE's `$` also matches before a last line feed.
    if name.is_empty() && is_match || name.ends_with('\n') {
        return Truth::Unknown;
    }
    is_match.into()
}

/// EMQX and RabbitMQ use PCRE on bytes. It reads flags, nested classes and letters of several bytes differently than the crate `regex`.
pub fn can_differ_in_pcre(expression: &str) -> bool {
    let has_flags = expression.replace("(?:", "(").contains("(?");
    let has_class_operation =
        expression.contains('[') && ["&&", "--", "~~", "]]"].iter().any(|sign| expression.contains(sign));
    let has_other_escape = ["\\<", "\\>", "\\v", "++", "*+", "?+", "}+"]
        .iter()
        .any(|sign| expression.contains(sign));
    has_flags || has_other_escape || has_class_operation || !expression.is_ascii() && expression.contains(['?', '['])
}
