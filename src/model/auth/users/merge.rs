//! Merges a row of an import with the stored user.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};

use super::user_fields::{NewUser, UserRecord};

/// A field of a user that a file can have a column for. The log stores these numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UserField {
    Password = 0,
    IsSuperuser = 1,
    Disabled = 2,
    ExpiresAt = 3,
    Attributes = 4,
    Acl = 5,
    ClientId = 6,
    Groups = 7,
    OldPassword = 8,
    /// The row has only some attributes, and removes those that are empty. From cluster version 4 on.
    SingleAttributes = 9,
}

/// The fields that a row has a column for, even if its cell is empty.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct StatedFields(u32);

impl StatedFields {
    pub const fn insert(&mut self, field: UserField) {
        self.0 |= 1 << field as u32;
    }

    /// A row with these fields replaces its whole user.
    pub const fn all() -> Self {
        Self((1 << UserField::SingleAttributes as u32) - 1)
    }

    pub const fn remove(&mut self, field: UserField) {
        self.0 &= !(1 << field as u32);
    }

    pub const fn lacks(self, field: UserField) -> bool {
        self.0 & (1 << field as u32) == 0
    }

    /// The user that a row creates.
    pub fn create(self, row: &NewUser) -> Cow<'_, NewUser> {
        if self.lacks(UserField::SingleAttributes) {
            return Cow::Borrowed(row);
        }
        let mut user = row.clone();
        user.attributes.retain(|_, value| !value.is_empty());
        Cow::Owned(user)
    }

    /// Returns a user with the stated fields of `row`, and the other fields of `stored`.
    pub fn merge(self, row: &NewUser, stored: &UserRecord) -> NewUser {
        let mut user = row.clone();
        if self.lacks(UserField::Password) {
            user.password.clone_from(&stored.password);
        }
        if self.lacks(UserField::IsSuperuser) {
            user.is_superuser = stored.is_superuser;
        }
        if self.lacks(UserField::Disabled) {
            user.disabled = stored.disabled;
        }
        if self.lacks(UserField::ExpiresAt) {
            user.expires_at = stored.expires_at;
        }
        if self.lacks(UserField::Attributes) {
            user.attributes.clone_from(&stored.attributes);
        }
        if !self.lacks(UserField::SingleAttributes) {
            for (name, value) in &row.attributes {
                if value.is_empty() {
                    user.attributes.remove(name);
                } else {
                    user.attributes.insert(name.clone(), value.clone());
                }
            }
        }
        if self.lacks(UserField::Acl) {
            user.acl.clone_from(&stored.acl);
        }
        if self.lacks(UserField::ClientId) {
            user.client_id.clone_from(&stored.client_id);
        }
        if self.lacks(UserField::Groups) {
            user.groups.clone_from(&stored.groups);
        }
        // A new password ends a rotation, as it does in an update.
        if self.lacks(UserField::OldPassword) && user.password == stored.password {
            user.old_password.clone_from(&stored.old_password);
        }
        user
    }
}
