//! The owner of built-in users: an authenticator, and in it a namespace or none.
//!
//! An owner is stored like the key of an authenticator, with the id `ID/NAMESPACE`. The id of an authenticator has no slash. So all that is
//! keyed by the owner of a user is keyed by its namespace too. Only this file and `store/state/key.rs` know the slash.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};

use super::user::UserKey;
use crate::auth::authenticator::AuthenticatorKey;

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct UserOwner(AuthenticatorKey);

impl UserOwner {
    /// An empty `namespace` means the users without one.
    pub fn new(authenticator: &AuthenticatorKey, namespace: &str) -> Self {
        Self::from(authenticator.clone()).in_namespace(namespace)
    }

    /// The opposite of [`Self::chain`] and [`Self::stored_id`].
    pub fn from_stored(chain: &str, stored_id: &str) -> Self {
        Self(AuthenticatorKey {
            chain: chain.to_owned(),
            id: stored_id.to_owned(),
        })
    }

    /// Stands for a namespace in all chains and authenticators.
    pub fn whole_namespace(namespace: &str) -> Self {
        Self::new(&AuthenticatorKey::default(), namespace)
    }

    pub fn chain(&self) -> &str {
        &self.0.chain
    }

    /// The id of the authenticator and the namespace in one text, as keys and the history hold them.
    pub fn stored_id(&self) -> &str {
        &self.0.id
    }

    pub fn authenticator_id(&self) -> &str {
        self.0.id.split_once('/').map_or(&self.0.id, |(id, _)| id)
    }

    /// Returns an empty name for the users without a namespace.
    pub fn namespace(&self) -> &str {
        self.0.id.split_once('/').map_or("", |(_, namespace)| namespace)
    }

    /// The result is also true if a caller has ended the id of the authenticator with a slash, which names the invalid namespace "".
    pub fn names_namespace(&self) -> bool {
        self.0.id.contains('/')
    }

    pub fn authenticator(&self) -> AuthenticatorKey {
        AuthenticatorKey {
            chain: self.0.chain.clone(),
            id: self.authenticator_id().to_owned(),
        }
    }

    /// The same authenticator with another namespace. An empty name changes nothing.
    #[must_use]
    pub fn in_namespace(&self, namespace: &str) -> Self {
        if namespace.is_empty() {
            return self.clone();
        }
        Self::from_stored(self.chain(), &stored_id(self.authenticator_id(), namespace))
    }

    /// The key of one of its users.
    pub fn user(&self, user_id: &str) -> UserKey {
        UserKey {
            chain: self.0.chain.clone(),
            authenticator: self.0.id.clone(),
            user_id: user_id.to_owned(),
        }
    }
}

/// The owner of the authenticator's users that have no namespace.
impl From<AuthenticatorKey> for UserOwner {
    fn from(authenticator: AuthenticatorKey) -> Self {
        Self(authenticator)
    }
}

impl UserKey {
    pub fn owner(&self) -> UserOwner {
        UserOwner::from_stored(&self.chain, &self.authenticator)
    }
}

/// [`UserOwner::stored_id`] for logins, which allocate nothing for a user without a namespace.
pub(in crate::auth) fn stored_id<'i>(authenticator_id: &'i str, namespace: &str) -> Cow<'i, str> {
    match namespace {
        "" => authenticator_id.into(),
        namespace => format!("{authenticator_id}/{namespace}").into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn database() -> AuthenticatorKey {
        AuthenticatorKey {
            chain: "global".into(),
            id: "db".into(),
        }
    }

    #[test]
    fn an_owner_gives_back_its_authenticator_and_namespace() {
        for namespace in ["", "acme"] {
            let owner = UserOwner::new(&database(), namespace);
            assert_eq!((owner.authenticator(), owner.namespace()), (database(), namespace));
            assert_eq!(owner.user("ada").owner(), owner);
        }
        let acme = UserOwner::new(&database(), "acme");
        assert_eq!(acme.in_namespace("other"), UserOwner::new(&database(), "other"));
        assert_eq!(acme.in_namespace(""), acme);
    }

    #[test]
    fn an_owner_is_stored_like_the_key_of_an_authenticator() {
        let stored = serde_json::to_string(&UserOwner::new(&database(), "acme")).unwrap();
        assert_eq!(stored, r#"{"chain":"global","id":"db/acme"}"#);
    }
}
