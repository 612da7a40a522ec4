//! Finds bans that probably match no client. They stay valid, because a client can choose any name.

use std::fmt;

use super::ban::{ClientSelector, parse_network};
use crate::text::has_unseen_characters;

/// Why a ban probably matches no client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BanDoubt {
    AddressAsName,
    OuterSpace,
    InvisibleCharacter,
    Pattern,
    Quotes,
    List,
    UnspecifiedAddress,
    UnknownNamespace,
}

impl BanDoubt {
    fn of_name(name: &str) -> Option<Self> {
        if parse_network(name).is_some() {
            return Some(Self::AddressAsName);
        }
        if name.trim() != name {
            return Some(Self::OuterSpace);
        }
        if has_unseen_characters(name) {
            return Some(Self::InvisibleCharacter);
        }
        if name.contains('*') || name.contains("${") || name.starts_with('^') || name.ends_with(['#', '+', '%', '?']) {
            return Some(Self::Pattern);
        }
        if name.starts_with(is_quote) && name.ends_with(is_quote) {
            return Some(Self::Quotes);
        }
        // The subject of a certificate has commas too.
        if name.contains([',', ';']) && !name.contains('=') {
            return Some(Self::List);
        }
        None
    }

    /// The text for the API and the command line.
    pub fn warning(self, subject: &ClientSelector) -> String {
        format!("The ban of the {} may match no client. {self}", subject.with_kind())
    }
}

impl fmt::Display for BanDoubt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::AddressAsName => "The name looks like an address. To stop clients from there, ban it as an address.",
            Self::OuterSpace => "A space at the start or the end counts as a part of the name.",
            Self::InvisibleCharacter => "The name has an invisible character. Type it again.",
            Self::Pattern => "Bans have no wildcards or placeholders. Ban each name, or a network.",
            Self::Quotes => "The quotes count as a part of the name.",
            Self::List => "The whole text counts as one name. Add a ban for each name.",
            Self::UnspecifiedAddress => "No client has this address. A network needs a prefix length, such as /24.",
            Self::UnknownNamespace => "The namespace has no users, rules or operators. Check its spelling.",
        })
    }
}

impl ClientSelector {
    pub fn doubt(&self) -> Option<BanDoubt> {
        match self {
            Self::Username(name) | Self::ClientId(name) => BanDoubt::of_name(name),
            Self::Network(network) if network.broadcast().is_unspecified() => Some(BanDoubt::UnspecifiedAddress),
            Self::Network(_) => None,
        }
    }

    /// The name or network. It gets quotes and escapes if a reader could not see all its characters otherwise.
    pub fn visible(&self) -> String {
        let text = self.to_string();
        if has_unseen_characters(&text) {
            return format!("{text:?}");
        }
        text
    }

    /// Returns a text such as "user name `ada`".
    pub fn with_kind(&self) -> String {
        format!("{} `{}`", self.kind(), self.visible())
    }
}

const fn is_quote(letter: char) -> bool {
    matches!(letter, '"' | '\'' | '`' | '“' | '”' | '„' | '‘' | '’')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mistaken_bans_are_doubted_and_usual_ones_are_not() {
        for (name, expected) in [
            ("198.51.100.0/24", BanDoubt::AddressAsName),
            ("2001:db8::1", BanDoubt::AddressAsName),
            ("ada ", BanDoubt::OuterSpace),
            ("\u{a0}ada", BanDoubt::OuterSpace),
            ("a\u{200b}da", BanDoubt::InvisibleCharacter),
            ("pump-*", BanDoubt::Pattern),
            ("pumps/#", BanDoubt::Pattern),
            ("${name}", BanDoubt::Pattern),
            ("'ada'", BanDoubt::Quotes),
            ("ada,bob", BanDoubt::List),
        ] {
            assert_eq!(ClientSelector::ClientId(name.into()).doubt(), Some(expected), "{name}");
        }
        for name in [
            "ada",
            "Zoë O'Neil",
            "a+b@example.com",
            "CN=a,O=b",
            "00:1a:2b:3c:4d:5e",
            "1234",
        ] {
            assert_eq!(ClientSelector::Username(name.into()).doubt(), None, "{name}");
        }
        let of_network = |text| ClientSelector::Network(parse_network(text).unwrap()).doubt();
        assert_eq!(of_network("0.0.0.0"), Some(BanDoubt::UnspecifiedAddress));
        assert_eq!(of_network("0.0.0.0/0"), None);
    }
}
