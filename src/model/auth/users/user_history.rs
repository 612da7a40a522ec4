//! What a user keeps of its past: the password before a rotation, the day of its last login, and which logins are valid.

use serde::{Deserialize, Serialize};

use super::password_record::PasswordRecord;
use super::user_fields::{NewUser, UserRecord};
use crate::auth::clock::{Moment, Timestamp};
use crate::auth::encoding::{Since, is_unset};

const DAY_MS: u64 = 24 * 3600 * 1000;

/// The password that still works during the overlap of a rotation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OldPassword {
    pub hash: Option<PasswordRecord>,
    pub until: Timestamp,
    /// The revision of the rotation. It is 0 if an import or an earlier release has begun the overlap.
    #[serde(default, skip_serializing_if = "is_unset", with = "Since::<4>")]
    pub since_revision: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastLogin {
    /// Days since 1970 in UTC, or 0 if no login is known.
    pub day: u32,
    /// The login used the password from before the last rotation.
    pub is_old_password: bool,
}

impl LastLogin {
    pub fn at(time: Timestamp, is_old_password: bool) -> Self {
        Self {
            day: u32::try_from(time.0 / DAY_MS).unwrap_or(u32::MAX),
            is_old_password,
        }
    }

    /// The start of the day of the login.
    pub fn time(self) -> Option<Timestamp> {
        (self.day > 0).then(|| Timestamp(u64::from(self.day) * DAY_MS))
    }
}

impl UserRecord {
    /// Clients that have logged in before this moment are cut off.
    ///
    /// The moment is the last change of the user, unless that change has kept an earlier moment. So a new user needs no bytes for it.
    pub fn logins_valid_from(&self) -> Moment {
        if self.valid_from.revision > 0 {
            return self.valid_from;
        }
        Moment {
            revision: self.revision,
            at: self.updated_at,
        }
    }

    /// The old password, while the overlap lasts.
    pub fn old_password_at(&self, now: Timestamp) -> Option<&PasswordRecord> {
        if now >= self.old_password.until {
            return None;
        }
        self.old_password.hash.as_ref()
    }

    /// Whether an overlap is running, and the last login did not use the new password.
    pub fn uses_old_password(&self, now: Timestamp) -> bool {
        self.old_password_at(now).is_some() && (self.last_login.is_old_password || self.last_login.day == 0)
    }

    /// The latest time at which the user can have logged in. The cluster records logins from `known_since` on.
    pub fn used_until(&self, known_since: Timestamp) -> Timestamp {
        let end_of_day = self.last_login.time().map(|day| Timestamp(day.0 + DAY_MS));
        end_of_day.unwrap_or(self.updated_at.max(known_since))
    }
}

impl NewUser {
    /// Whether importing this user would change nothing. An import does not take back a login.
    pub fn adds_nothing_to(&self, stored: &UserRecord) -> bool {
        let keeps_last_login = stored.last_login.day >= self.last_login.day;
        let imported = Self {
            last_login: if keeps_last_login {
                stored.last_login
            } else {
                self.last_login
            },
            old_password: OldPassword {
                since_revision: stored.old_password.since_revision,
                ..self.old_password.clone()
            },
            valid_from: stored.valid_from,
            weaker_hash: stored.weaker_hash,
            ..self.clone()
        };
        imported.equals(stored)
    }
}
