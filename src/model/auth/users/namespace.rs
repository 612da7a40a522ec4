//! Namespaces separate the built-in users, rules and bans of tenants. All namespaces share the chains.

use std::borrow::Cow;
use std::sync::Arc;

use super::user::UserDirectory;
use super::user_fields::UserRecord;
use crate::auth::logins::name_kind::NameKind;

/// The client attribute in which EMQX keeps the namespace.
pub const NAMESPACE_ATTRIBUTE: &str = "tns";
/// The client attribute with the tags of a user of RabbitMQ. They reach beyond a namespace.
pub const RABBITMQ_TAGS_ATTRIBUTE: &str = "rabbitmq_tags";
const MAX_NAMESPACE_BYTES: usize = 64;
/// Programs write these for "no namespace".
const RESERVED: [&str; 4] = ["global", "undefined", "null", "none"];

/// Why a namespace cannot have this name.
pub fn namespace_error(name: &str) -> Option<&'static str> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    let begins_well = name.starts_with(|first: char| first.is_ascii_alphanumeric());
    if name.len() > MAX_NAMESPACE_BYTES || !begins_well || !name.bytes().all(is_plain) {
        Some("must have 1 to 64 letters, digits, dots, underscores or hyphens, and begin with a letter or a digit")
    } else if is_reserved_namespace(name) {
        Some("is reserved: leave the namespace empty for users without one")
    } else {
        None
    }
}

/// Whether programs write this name for "no namespace".
pub fn is_reserved_namespace(name: &str) -> bool {
    RESERVED.iter().any(|reserved| reserved.eq_ignore_ascii_case(name))
}

/// Whether this character can stand between a namespace and a name. No namespace has it, so such a name has only one reading.
pub fn is_separator(sign: char) -> bool {
    sign.is_ascii_punctuation() && !"._-".contains(sign)
}

/// The namespace that the caller of a login names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RequestedNamespace {
    /// The name can be any text, and is empty if the caller names none.
    pub name: String,
    /// The caller's API key is limited to this namespace, so other users must not be found.
    pub is_from_key: bool,
}

/// What the built-in users of an authenticator prove.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum UserKind {
    #[default]
    Password,
    Scram,
    Certificate,
}

/// How an authenticator finds the built-in user of a client.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UserSource {
    pub id_type: NameKind,
    /// A name `NAMESPACE` `separator` `USER` selects the namespace.
    pub separator: Option<char>,
    pub kind: UserKind,
    /// The authenticator also admits clients that have no user.
    pub is_optional: bool,
    /// A user without a client ID of its own must use its user name as one.
    pub client_id_is_username: bool,
}

/// A built-in user within its authenticator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UserName<'a> {
    pub namespace: &'a str,
    pub user_id: &'a str,
}

impl UserName<'_> {
    /// The name with its namespace in front, as a client sends it. A user without a namespace has only its ID.
    pub fn whole(self, separator: char) -> String {
        if self.namespace.is_empty() {
            return self.user_id.to_owned();
        }
        format!("{}{separator}{}", self.namespace, self.user_id)
    }

    /// The id of the user's owner at this authenticator.
    pub fn owner<'i>(self, id: &'i str) -> Cow<'i, str> {
        super::owner::stored_id(id, self.namespace)
    }

    pub fn find(self, users: &dyn UserDirectory, chain: &str, id: &str) -> Option<Arc<UserRecord>> {
        users.user(chain, &self.owner(id), self.user_id)
    }
}

impl UserSource {
    /// The only client ID that a user may have; empty if it may have any. `own` is the one that is stored with the user.
    pub const fn required_client_id<'a>(self, own: &'a str, sent_username: &'a str) -> &'a str {
        if self.client_id_is_username && own.is_empty() {
            sent_username
        } else {
            own
        }
    }

    /// The user that a client names, whether its namespace exists or not.
    pub fn claimed<'a>(self, requested: &'a RequestedNamespace, name: &'a str) -> UserName<'a> {
        if let Some(separator) = self.separator
            && let Some((namespace, user_id)) = name.split_once(separator)
            && !namespace.is_empty()
            && (requested.name.is_empty() || requested.name == namespace)
        {
            return UserName { namespace, user_id };
        }
        UserName {
            namespace: &requested.name,
            user_id: name,
        }
    }

    /// Where the user of a client is looked up. As in EMQX, logins fall back to the users without a namespace if the namespace
    /// has none. SCRAM does so only while the authenticator has no namespace at all.
    pub fn locate<'a>(
        self,
        users: &dyn UserDirectory,
        chain: &str,
        id: &str,
        requested: &'a RequestedNamespace,
        name: &'a str,
    ) -> UserName<'a> {
        let claimed = self.claimed(requested, name);
        let is_final = claimed.namespace.is_empty()
            || requested.is_from_key
            || users.has_users(chain, &claimed.owner(id))
            || self.kind == UserKind::Scram && !requested.name.is_empty() && users.has_namespaces(chain, id);
        if is_final {
            claimed
        } else {
            UserName {
                namespace: "",
                user_id: name,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Acme;

    impl UserDirectory for Acme {
        fn user(&self, _: &str, _: &str, _: &str) -> Option<Arc<UserRecord>> {
            None
        }

        fn has_users(&self, _: &str, owner: &str) -> bool {
            owner == "db/acme"
        }

        fn has_namespaces(&self, _: &str, id: &str) -> bool {
            id == "db"
        }
    }

    #[test]
    fn only_a_namespace_without_users_falls_back_and_never_for_its_own_key() {
        use UserKind::{Password, Scram};
        for (kind, id, requested, is_from_key, name, expected) in [
            (Password, "db", "", false, "ada", ("", "ada")),
            (Password, "db", "", false, "acme:ada", ("acme", "ada")),
            (Password, "db", "", false, "other:ada", ("", "other:ada")),
            (Password, "db", "", false, ":ada", ("", ":ada")),
            (Password, "db", "acme", false, "ada", ("acme", "ada")),
            (Password, "db", "acme", false, "acme:ada", ("acme", "ada")),
            (Password, "db", "other", false, "ada", ("", "ada")),
            (Password, "db", "other", true, "ada", ("other", "ada")),
            (Password, "db", "other", true, "acme:ada", ("other", "acme:ada")),
            (Scram, "db", "other", false, "ada", ("other", "ada")),
            (Scram, "old", "other", false, "ada", ("", "ada")),
        ] {
            let source = UserSource {
                separator: Some(':'),
                kind,
                ..UserSource::default()
            };
            let requested = RequestedNamespace {
                name: requested.into(),
                is_from_key,
            };
            let found = source.locate(&Acme, "global", id, &requested, name);
            assert_eq!((found.namespace, found.user_id), expected, "{requested:?} {name}");
        }
    }
}
