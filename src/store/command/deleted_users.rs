//! Keeps deleted users for half an hour, so that the operator who deleted them can restore them. The clock is that of the commands.

use std::time::Duration;

use portcullis_model::auth::{BoundedTable, Moment, Timestamp, UserKey, UserRecord};
use serde::{Deserialize, Serialize};

use super::{ApplyResult, Definition, Secrets, users};
use crate::apply::history;
use crate::error::StoreError;
use crate::history::action::ChangeAction;
use crate::history::changes::ChangeSummary;
use crate::operators::records::Role;
use crate::state::key::DELETED_USERS;
use crate::state::transaction::{ApplyError, Transaction};
use crate::state::{key, value};
use crate::writes::reply::{Refusal, Reply};

const KEPT_FOR: Duration = Duration::from_secs(30 * 60);
/// Beyond these limits the oldest deleted user is dropped: first among those of one operator, then among all.
const MAX_OF_ONE_OPERATOR: usize = 8;
const MAX_KEPT: usize = 64;

#[derive(Serialize, Deserialize)]
struct DeletedUser {
    key: UserKey,
    user: UserRecord,
    deleted_by: String,
}

pub(super) fn keep(tx: &mut Transaction<'_>, user_key: &UserKey, user: UserRecord) -> Result<(), StoreError> {
    let deleted = DeletedUser {
        key: user_key.clone(),
        user,
        deleted_by: tx.author().to_owned(),
    };
    let bytes = value::encode_for(tx.version, &deleted)?;
    // A user that barely fits the database does not fit with its key.
    if bytes.len() > value::max_user_bytes(tx.version) {
        return Ok(());
    }
    let kept: Vec<(Vec<u8>, DeletedUser)> = tx.list(DELETED_USERS)?;
    let mut own = kept.iter().filter(|(_, other)| other.deleted_by == deleted.deleted_by);
    let surplus = if own.clone().count() >= MAX_OF_ONE_OPERATOR {
        own.next()
    } else if BoundedTable::RestorableUsers.overflows(kept.len() + 1, MAX_KEPT) {
        kept.first()
    } else {
        None
    };
    if let Some((key, _)) = surplus {
        tx.remove(key.clone());
    }
    let earlier_twins = kept.iter().filter(|(key, _)| is_of_deletion(key, tx.index)).count();
    let key = match earlier_twins {
        0 => key::numbered(DELETED_USERS, &[tx.at.0, tx.index]),
        _ => key::numbered(DELETED_USERS, &[tx.at.0, tx.index, earlier_twins as u64]),
    };
    tx.set(key, Some(bytes));
    Ok(())
}

/// A key has the table, the time and the revision of its deletion. That of a twin also has a number.
fn is_of_deletion(key: &[u8], revision: u64) -> bool {
    let after_time = key.get(1 + size_of::<u64>()..).unwrap_or_default();
    after_time.starts_with(&revision.to_be_bytes())
}

/// Restores a user that the same operator deleted, at the revision `deletion`, and the twins that were deleted with it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreUser {
    pub key: UserKey,
    pub deletion: u64,
}

impl Definition for RestoreUser {
    const SINCE: u32 = 1;
    const ROLE: Option<Role> = Some(Role::Editor);
    const SECRETS: Secrets<Self> = None;

    fn summary(&self) -> Option<ChangeSummary> {
        Some(ChangeSummary::new(
            ChangeAction::RestoredUser,
            self.key.owner(),
            &self.key.user_id,
        ))
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        drop_expired(tx)?;
        let mut kept: Vec<(Vec<u8>, DeletedUser)> = tx.list(DELETED_USERS)?;
        kept.retain(|(key, deleted)| is_of_deletion(key, self.deletion) && deleted.deleted_by == tx.author());
        if !kept.iter().any(|(_, deleted)| deleted.key == self.key) {
            return Err(Refusal::not_found("deleted user", &self.key.user_id).into());
        }
        for (key, deleted) in kept {
            let user = UserRecord {
                revision: tx.index,
                updated_at: tx.at,
                // Another user can have had this name in the meantime.
                valid_from: Moment::default(),
                ..deleted.user
            };
            let is_twin = deleted.key != self.key;
            match users::insert(tx, &deleted.key, &user) {
                // The twin's name is in use again, or its authenticator is gone.
                Err(ApplyError::Refused(_)) if is_twin => continue,
                inserted => inserted?,
            }
            tx.remove(key);
            if is_twin {
                let of_twin = Self {
                    key: deleted.key,
                    deletion: self.deletion,
                };
                history::record(tx, &of_twin.into(), &Reply::Done)?;
            }
        }
        Ok(Reply::Done)
    }

    fn reply(&self, tx: &Transaction<'_>) -> Result<Option<Self::Reply>, StoreError> {
        users::stored(tx, &self.key)
    }
}

/// Drops the deleted users that can no longer be restored. Apply calls this before every command, unless its clock was in doubt.
pub(crate) fn drop_expired(tx: &mut Transaction<'_>) -> Result<(), StoreError> {
    for key in tx.keys_with(&[DELETED_USERS])? {
        let deleted_at = Timestamp(key::number(&key).unwrap_or_default());
        if deleted_at.plus(KEPT_FOR) > tx.at {
            break;
        }
        tx.remove(key);
    }
    Ok(())
}

pub(super) fn drop_of_namespace(tx: &mut Transaction<'_>, namespace: &str) -> Result<(), StoreError> {
    for (key, deleted) in tx.list::<DeletedUser>(DELETED_USERS)? {
        if deleted.key.owner().namespace() == namespace {
            tx.remove(key);
        }
    }
    Ok(())
}
