//! Compares the name of a client with the one that a backend has found for it, for logins and for rule sources.
//!
//! Many backends find `ada` for `ADA`, `àda` or `ada `. Brokers and rules use the name as the client sent it, so one password would
//! give the topics of all these names.

use portcullis_model::auth::{Credentials, NAMESPACE_ATTRIBUTE, NameKind, Reason, Rejection};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::template::Placeholder;

/// The values of a client that rules put into topics.
pub(crate) const NAMES: [Placeholder; 2] = [Placeholder::Username, Placeholder::ClientId];

/// A login compares only the names that rules put into topics.
pub(crate) fn is_name_of_login(placeholder: &Placeholder) -> bool {
    NAMES.contains(placeholder)
}

/// A source compares each name by which a client can get the rules of another.
pub(crate) fn is_name_of_source(placeholder: &Placeholder) -> bool {
    match placeholder {
        Placeholder::ClientAttr(name) => name == NAMESPACE_ATTRIBUTE,
        Placeholder::Namespace | Placeholder::CertCommonName => true,
        other => is_name_of_login(other),
    }
}

/// How the name of a client may differ from the stored one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(extend("x-labels" = {"": "Automatic", "exact": "Must be equal", "ignore_case": "Ignore case", "any": "Any that the backend finds"}))]
pub(crate) enum NameMatching {
    #[default]
    Exact,
    IgnoreCase,
    Any,
}

/// A stored name that has matched a value of the client.
pub(crate) struct StoredName {
    pub(crate) placeholder: Placeholder,
    pub(crate) text: String,
}

impl StoredName {
    /// Returns the text as a stored name if the backend could have matched it with the client's value. The text can be unrelated: a user
    /// name, for example, if the client was found by its e-mail address.
    pub(crate) fn if_similar(placeholder: &Placeholder, text: &str, credentials: &Credentials) -> Option<Self> {
        if !is_similar(&name_of(placeholder, credentials), text) {
            return None;
        }
        Some(Self {
            placeholder: placeholder.clone(),
            text: text.to_owned(),
        })
    }
}

impl NameMatching {
    /// Refuses a client whose user name or client ID has matched only stored names with another spelling.
    pub(crate) fn refusal(self, stored: &[StoredName], credentials: &Credentials) -> Option<Rejection> {
        let misspelled = NAMES
            .iter()
            .find(|placeholder| self.is_misspelled(placeholder, stored, credentials))?;
        let name = misspelled.name();
        let why = format!(
            "the password is right, but the client's `{name}` is spelled differently than the stored one: correct the client, \
             or set `name_matching` to `ignore_case` or `any`"
        );
        Some(Rejection::new(Reason::BadUsernameOrPassword, why))
    }

    /// Whether a row with these names is the client's own. The row of another name can still deny.
    pub(crate) fn is_own_row(self, stored: &[StoredName], credentials: &Credentials) -> bool {
        !stored
            .iter()
            .any(|name| self.is_misspelled(&name.placeholder, stored, credentials))
    }

    fn is_misspelled(self, placeholder: &Placeholder, stored: &[StoredName], credentials: &Credentials) -> bool {
        let given = name_of(placeholder, credentials);
        let mut names = stored.iter().filter(|name| name.placeholder == *placeholder).peekable();
        let has_names = names.peek().is_some();
        has_names && !names.any(|name| self.accepts(&given, &name.text))
    }

    fn accepts(self, given: &str, stored: &str) -> bool {
        match self {
            Self::Exact => given == stored,
            Self::IgnoreCase => given.to_lowercase() == stored.to_lowercase(),
            Self::Any => true,
        }
    }
}

/// The stored names that differ from those of the client. An operator bans a client by the name in the backend.
pub(crate) fn other_spellings(stored: &[StoredName], credentials: &Credentials) -> Vec<(NameKind, String)> {
    let mut others = Vec::new();
    for StoredName { placeholder, text } in stored {
        let given = name_of(placeholder, credentials);
        let is_exact = stored
            .iter()
            .any(|name| name.placeholder == *placeholder && name.text == given);
        if !is_exact {
            let kind = if *placeholder == Placeholder::ClientId {
                NameKind::ClientId
            } else {
                NameKind::Username
            };
            others.push((kind, text.clone()));
        }
    }
    others
}

fn name_of(placeholder: &Placeholder, credentials: &Credentials) -> String {
    String::from_utf8_lossy(&placeholder.value(credentials).unwrap_or_default()).into_owned()
}

/// Whether a collation or a matching rule could take the texts for equal. Any character beyond ASCII may be ignored, or equal others.
fn is_similar(given: &str, stored: &str) -> bool {
    let significant = |text: &str| text.replace([' ', '-'], "").to_ascii_lowercase();
    let given = significant(given);
    let stored = significant(stored);
    if !given.bytes().all(|byte| byte.is_ascii_graphic()) {
        return true;
    }
    // The ASCII characters of the stored name must appear in the given one, in the same order.
    let mut rest = given.bytes();
    let mut plain = stored.bytes().filter(u8::is_ascii_graphic);
    given.len() <= stored.len() && plain.all(|byte| rest.any(|other| other == byte))
}

#[cfg(test)]
mod tests {
    use super::{Credentials, NameMatching, Placeholder, StoredName, is_similar};

    #[test]
    fn a_client_needs_one_stored_name_that_is_spelled_like_its_own() {
        for (matching, given, stored, is_accepted) in [
            (NameMatching::Exact, "ada", &["ada"][..], true),
            (NameMatching::Exact, "ada", &["ADA", "ada"], true),
            (NameMatching::Exact, "ada", &[], true),
            (NameMatching::Exact, "ADA", &["ada"], false),
            (NameMatching::IgnoreCase, "ÀDA", &["àda"], true),
            (NameMatching::IgnoreCase, "àda", &["ada"], false),
            (NameMatching::IgnoreCase, "ada ", &["ada"], false),
            (NameMatching::Any, "042", &["42"], true),
        ] {
            let client = Credentials {
                username: given.to_owned(),
                ..Credentials::default()
            };
            let name = |text: &&str| StoredName {
                placeholder: Placeholder::Username,
                text: (*text).to_owned(),
            };
            let refusal = matching.refusal(&stored.iter().map(name).collect::<Vec<_>>(), &client);
            assert_eq!(refusal.is_none(), is_accepted, "{matching:?} {given:?} {stored:?}");
        }
    }

    #[test]
    fn other_spellings_are_similar_and_other_names_are_not() {
        for (given, stored) in [
            ("ADA ", "ada"),
            ("àda", "ada"),
            ("a\u{1}da", "ada"),
            ("jose", "josé"),
            ("strasse", "Straße"),
            ("ada  king", "Ada King"),
        ] {
            assert!(is_similar(given, stored), "{given} {stored}");
        }
        for (given, stored) in [("ada@example.com", "ada"), ("ada", "tenant:ada"), ("jo@x.io", "josé")] {
            assert!(!is_similar(given, stored), "{given} {stored}");
        }
    }
}
