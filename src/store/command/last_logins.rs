//! Records the last logins of users, without a new revision and without a record of the change.

use portcullis_model::auth::{Feature, LastLogin, OldPassword, UserOwner, UserRecord};
use serde::{Deserialize, Serialize, Serializer};

use super::{ApplyResult, Definition, Secrets};
use crate::history::changes::ChangeSummary;
use crate::operators::records::Role;
use crate::state::transaction::Transaction;
use crate::state::{key, value};
use crate::writes::reply::Reply;

/// The last login of one user. The log stores it as a tuple.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct RecordedLogin {
    pub user_id: String,
    /// The revision of the user at the login.
    pub revision: u64,
    pub login: LastLogin,
}

impl Serialize for RecordedLogin {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self {
            user_id,
            revision,
            login,
        } = self;
        (user_id, revision, login).serialize(serializer)
    }
}

/// Records logins, grouped by owner. Skips users that no longer exist.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordLogins(pub Vec<(UserOwner, Vec<RecordedLogin>)>);

impl Definition for RecordLogins {
    const SINCE: u32 = 2;
    const ROLE: Option<Role> = Some(Role::Admin);
    const SECRETS: Secrets<Self> = None;

    fn summary(&self) -> Option<ChangeSummary> {
        None
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        // A later day comes from a wrong clock.
        let last_day = if tx.has(Feature::WrongClocks) {
            LastLogin::at(tx.at, false).day
        } else {
            u32::MAX
        };
        for (owner, logins) in &self.0 {
            for RecordedLogin {
                user_id,
                revision,
                login,
            } in logins
            {
                let key = key::user(owner.chain(), owner.stored_id(), user_id);
                let Some(mut user) = tx
                    .get::<UserRecord>(&key)?
                    .filter(|user| user.last_login.day.min(last_day) <= login.day)
                else {
                    continue;
                };
                if tx.deletes_expired && user.old_password_at(tx.at).is_none() {
                    user.old_password = OldPassword::default();
                }
                // A rotation since the login can have made its password the old one.
                let can_be_rotated = match user.old_password.since_revision {
                    0 => user.revision != *revision,
                    rotation => rotation > *revision,
                };
                let was_rotated = can_be_rotated && user.uses_old_password(tx.at);
                let is_old = login.is_old_password || was_rotated;
                user.last_login = LastLogin {
                    is_old_password: is_old && user.old_password.hash.is_some(),
                    day: login.day.min(last_day),
                };
                // `put` would refuse all logins for one user at the size limit.
                tx.set(key, Some(value::encode_for(tx.version, &user)?));
            }
        }
        Ok(Reply::Done)
    }
}
