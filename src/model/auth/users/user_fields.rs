//! The fields of a built-in user: as they are given, changed and stored.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::password_record::PasswordRecord;
use super::user_history::{LastLogin, OldPassword};
use crate::auth::clock::{Moment, Timestamp};
use crate::auth::encoding::nested_option;
use crate::auth::rules::rule::AclRule;

/// Declares the three types of a user with the fields of format 1, and with the added ones that it is given.
macro_rules! user_types {
    ($($(#[$doc:meta])* $field:ident: $kind:ty, $since:literal;)*) => {
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
        pub struct NewUser {
            pub password: PasswordRecord,
            /// The broker skips its authorization checks for this user.
            pub is_superuser: bool,
            /// A disabled user cannot log in.
            pub disabled: bool,
            /// The user cannot log in from this time on.
            pub expires_at: Option<Timestamp>,
            /// The broker gets these as `client_attrs`.
            pub attributes: BTreeMap<String, String>,
            /// These rules are checked before those of the chain.
            pub acl: Vec<AclRule>,
            $(
                $(#[$doc])*
                #[serde(default, skip_serializing_if = "crate::auth::is_unset", with = $since)]
                pub $field: $kind,
            )*
        }

        /// A [`NewUser`] as it is stored.
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
        pub struct UserRecord {
            pub password: PasswordRecord,
            pub is_superuser: bool,
            pub disabled: bool,
            pub expires_at: Option<Timestamp>,
            pub attributes: BTreeMap<String, String>,
            pub acl: Vec<AclRule>,
            /// Raft index of the last change.
            pub revision: u64,
            pub updated_at: Timestamp,
            $(
                #[serde(default, skip_serializing_if = "crate::auth::is_unset", with = $since)]
                pub $field: $kind,
            )*
        }

        /// New values for some fields of a user. Each replaces the whole field.
        #[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
        pub struct UserChange {
            pub password: Option<PasswordRecord>,
            pub is_superuser: Option<bool>,
            pub disabled: Option<bool>,
            /// `Some(None)` removes the expiry.
            #[serde(default, with = "nested_option")]
            pub expires_at: Option<Option<Timestamp>>,
            pub attributes: Option<BTreeMap<String, String>>,
            pub acl: Option<Vec<AclRule>>,
            $(
                #[serde(default, skip_serializing_if = "crate::auth::is_unset", with = $since)]
                pub $field: Option<$kind>,
            )*
        }

        impl UserChange {
            /// The names of the added fields that this change sets.
            pub fn added_fields(&self) -> impl Iterator<Item = &'static str> + use<> {
                let fields: [Option<&str>; _] = [$(self.$field.is_some().then_some(stringify!($field))),*];
                fields.into_iter().flatten()
            }
        }

        user_methods!(is_superuser disabled expires_at attributes acl $($field)*);
    };
}

/// Implements what treats all fields alike. They are listed without the password, which has no default.
macro_rules! user_methods {
    ($($field:ident)*) => {
        impl NewUser {
            /// An enabled user that has only a password.
            pub fn new(password: PasswordRecord) -> Self {
                Self { password, $($field: Default::default(),)* }
            }

            pub fn into_record(self, revision: u64, updated_at: Timestamp) -> UserRecord {
                UserRecord { password: self.password, $($field: self.$field,)* revision, updated_at }
            }

            /// Whether storing this user would change nothing but the revision.
            pub fn equals(&self, stored: &UserRecord) -> bool {
                self.password == stored.password $(&& self.$field == stored.$field)*
            }
        }

        /// The values with which a user was created, if it has not changed since.
        impl From<UserRecord> for NewUser {
            fn from(user: UserRecord) -> Self {
                Self { password: user.password, $($field: user.$field,)* }
            }
        }

        impl UserRecord {
            pub fn changed(self, change: UserChange, revision: u64, updated_at: Timestamp) -> Self {
                Self {
                    password: change.password.unwrap_or(self.password),
                    $($field: change.$field.unwrap_or(self.$field),)*
                    revision,
                    updated_at,
                }
            }
        }
    };
}

// A new field is a line at the end, as in the list for the next version. Its type is no `Option`, and its default means "not set".
#[cfg(not(feature = "next-version"))]
user_types! {
    /// The only client ID with which the user can log in. If it is empty, every ID works.
    client_id: String, "crate::auth::Since::<2>";
    /// The rules of the groups are checked in this order, after the user's own.
    groups: Vec<String>, "crate::auth::Since::<2>";
    old_password: OldPassword, "crate::auth::Since::<2>";
    /// The last login changes without a new revision.
    last_login: LastLogin, "crate::auth::Since::<2>";
    /// Only the store sets this field. See [`UserRecord::logins_valid_from`].
    valid_from: Moment, "crate::auth::Since::<3>";
    /// A digest of the hash that a stronger one of the same password has replaced. Only the store sets this field.
    weaker_hash: u64, "crate::auth::Since::<3>";
}

#[cfg(feature = "next-version")]
user_types! {
    client_id: String, "crate::auth::Since::<2>";
    groups: Vec<String>, "crate::auth::Since::<2>";
    old_password: OldPassword, "crate::auth::Since::<2>";
    last_login: LastLogin, "crate::auth::Since::<2>";
    valid_from: Moment, "crate::auth::Since::<3>";
    weaker_hash: u64, "crate::auth::Since::<3>";
    probe: String, "crate::auth::Since::<6>";
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::auth::encoding::{EncodingError, decode, encode};

    #[expect(unreachable_pub, dead_code, reason = "the types of a later release")]
    mod later {
        use super::*;

        user_types! {
            client_id: String, "crate::auth::Since::<2>";
            site: String, "crate::auth::Since::<3>";
        }
    }

    #[test]
    fn one_line_adds_a_field_to_stored_users() {
        let stored = NewUser::new(PasswordRecord::new("hash")).into_record(5, Timestamp(6));
        for version in [1, 2] {
            let bytes = encode(version, &stored).unwrap();
            let (user, _) = decode::<later::UserRecord>(&bytes).unwrap();
            assert_eq!(encode(version, &user).unwrap(), bytes);

            let change = later::UserChange {
                site: Some("north".into()),
                ..Default::default()
            };
            assert_eq!(change.added_fields().collect::<Vec<_>>(), ["site"]);
            assert_eq!(encode(version, &change), Err(EncodingError::NeedsNewerVersion));
            let changed = user.changed(decode(&encode(3, &change).unwrap()).unwrap().0, 7, Timestamp(8));
            let (changed, _) = decode::<later::UserRecord>(&encode(3, &changed).unwrap()).unwrap();
            assert_eq!((changed.site.as_str(), changed.password.expose()), ("north", "hash"));
        }
    }

    #[test]
    fn a_change_can_keep_set_or_remove_the_expiry() {
        for version in [1, 2] {
            for expires_at in [None, Some(None), Some(Some(Timestamp(5)))] {
                let change = UserChange {
                    expires_at,
                    ..UserChange::default()
                };
                let (decoded, _) = decode::<UserChange>(&encode(version, &change).unwrap()).unwrap();
                assert_eq!(decoded, change);
            }
        }
    }
}
