//! Gives users a new password, and keeps an old one valid for a while.

use portcullis_model::auth::{Feature, Moment, OldPassword, PasswordRecord, Timestamp, UserKey, UserRecord};
use serde::{Deserialize, Serialize};

use super::users::{stored, to_key};
use super::{ApplyResult, Definition, Secrets};
use crate::encryption::secrets::SecretField;
use crate::error::StoreError;
use crate::history::action::ChangeAction;
use crate::history::changes::ChangeSummary;
use crate::operators::records::Role;
use crate::revocations;
use crate::revocations::log::{RevocationCause, Revoked};
use crate::revocations::validity;
use crate::state::transaction::{ApplyError, Transaction};
use crate::writes::reply::{Refusal, Reply};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rotation {
    pub key: UserKey,
    pub password: PasswordRecord,
}

/// Rotates the passwords of one name in several authenticators, or in none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RotatePasswords {
    pub users: Vec<Rotation>,
    /// 0 ends the old password now, and revokes its clients.
    pub overlap_ms: u64,
    /// During an overlap: whether the old password stays valid instead of the current one. `None` refuses the rotation then.
    pub keeps_old: Option<bool>,
}

/// How one user is rotated. The fields are those of [`RotatePasswords`].
#[derive(Clone, Copy)]
pub(super) struct Overlap {
    pub(super) millis: u64,
    pub(super) keeps_old: Option<bool>,
}

impl Overlap {
    /// Chooses the password that stays valid beside the new one. `running` is the old password of an overlap that has not ended.
    fn kept_password(
        self,
        current: PasswordRecord,
        running: Option<PasswordRecord>,
    ) -> Result<Option<PasswordRecord>, Refusal> {
        if self.millis == 0 {
            return Ok(None);
        }
        let Some(old) = running else {
            return Ok(Some(current));
        };
        let Some(keeps_old) = self.keeps_old else {
            let why = "is needed, because the overlap of the last rotation is still running: say whether the `current` or the `old` one stays valid";
            return Err(Refusal::invalid("keep", why));
        };
        Ok(Some(if keeps_old { old } else { current }))
    }
}

pub(super) fn rotate(
    tx: &mut Transaction<'_>,
    key: &UserKey,
    mut user: UserRecord,
    password: &PasswordRecord,
    overlap: Overlap,
) -> Result<(), ApplyError> {
    let running = user.old_password_at(tx.at).cloned();
    let current = std::mem::replace(&mut user.password, password.clone());
    let kept = overlap.kept_password(current, running)?;

    user.last_login.is_old_password = kept.is_some() && user.last_login.day > 0;
    if let Some(hash) = kept {
        user.valid_from = validity::keeping_logins(tx, &user);
        user.old_password = OldPassword {
            hash: Some(hash),
            until: Timestamp(tx.at.0.saturating_add(overlap.millis)),
            since_revision: if tx.has(Feature::BulkChanges) { tx.index } else { 0 },
        };
    } else {
        user.valid_from = Moment::default();
        user.old_password = OldPassword::default();
        revocations::record(tx, RevocationCause::PasswordReplaced, Revoked::User(key.clone()))?;
    }
    user.weaker_hash = 0;
    user.revision = tx.index;
    user.updated_at = tx.at;
    tx.put("password", to_key(key), &user)
}

impl Definition for RotatePasswords {
    const SINCE: u32 = 2;
    const ROLE: Option<Role> = Some(Role::Editor);
    const SECRETS: Secrets<Self> = Some(|command| {
        let users = command.users.iter_mut();
        users
            .map(|user| SecretField::password(to_key(&user.key), &mut user.password))
            .collect()
    });
    const IS_ALLOWED_ON_LOW_DISK: bool = true;

    fn summary(&self) -> Option<ChangeSummary> {
        let (first, others) = self.users.split_first()?;
        let others = others
            .iter()
            .map(|other| Some(format!("also in {}", other.key.authenticator)));
        Some(ChangeSummary::new(ChangeAction::RotatedUser, first.key.owner(), &first.key.user_id).with_detail(others))
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        let overlap = Overlap {
            millis: self.overlap_ms,
            keeps_old: self.keeps_old,
        };
        for (at, Rotation { key, password }) in self.users.iter().enumerate() {
            let user: UserRecord = tx.require("user", &key.user_id, &to_key(key))?;
            if at == 0 {
                tx.check_revision("user", &key.user_id, user.revision)?;
            }
            rotate(tx, key, user, password, overlap)?;
        }
        Ok(Reply::Done)
    }

    fn reply(&self, tx: &Transaction<'_>) -> Result<Option<Self::Reply>, StoreError> {
        self.users.first().map_or(Ok(None), |first| stored(tx, &first.key))
    }
}
