//! Makes the same change to many users. Each is changed as it is stored now, so that no other change of it is lost.

use std::time::Duration;

use portcullis_model::auth::{OldPassword, PasswordRecord, Timestamp, UserChange, UserOwner, UserRecord};
use portcullis_model::fields::exact_duration;
use serde::{Deserialize, Serialize};

use super::rotation::{Overlap, rotate};
use super::users::{check_authenticator, to_key, update};
use super::{ApplyResult, Definition, Secrets};
use crate::encryption::secrets::SecretField;
use crate::history::action::ChangeAction;
use crate::history::changes::ChangeSummary;
use crate::operators::records::Role;
use crate::state::transaction::Transaction;
use crate::writes::reply::Reply;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UserEdit {
    AddGroup(String),
    /// A user that is a member already gets the group moved to the front.
    AddGroupFirst(String),
    RemoveGroup(String),
    /// The name and the value.
    SetAttribute(String, String),
    RemoveAttribute(String),
    SetExpiry(Option<Timestamp>),
    SetDisabled(bool),
    EndOverlap,
}

impl UserEdit {
    /// `None` if the user is as requested already.
    pub fn change_of(&self, user: &UserRecord, now: Timestamp) -> Option<UserChange> {
        let mut change = UserChange::default();
        let other_groups = |name: &String| user.groups.iter().filter(|group| *group != name).cloned().collect();
        match self {
            Self::AddGroup(name) if !user.groups.contains(name) => {
                change.groups = Some([user.groups.clone(), vec![name.clone()]].concat());
            }
            Self::AddGroupFirst(name) if user.groups.first() != Some(name) => {
                change.groups = Some([vec![name.clone()], other_groups(name)].concat());
            }
            Self::RemoveGroup(name) if user.groups.contains(name) => change.groups = Some(other_groups(name)),
            Self::SetAttribute(name, value) if user.attributes.get(name) != Some(value) => {
                let attributes = change.attributes.insert(user.attributes.clone());
                attributes.insert(name.clone(), value.clone());
            }
            Self::RemoveAttribute(name) if user.attributes.contains_key(name) => {
                let attributes = change.attributes.insert(user.attributes.clone());
                attributes.remove(name);
            }
            Self::SetExpiry(end) if user.expires_at != *end => change.expires_at = Some(*end),
            Self::SetDisabled(disabled) if user.disabled != *disabled => change.disabled = Some(*disabled),
            Self::EndOverlap if user.old_password_at(now).is_some() => {
                change.old_password = Some(OldPassword::default());
            }
            _ => return None,
        }
        Some(change)
    }

    /// Viewers read this text, so it has no value of an attribute.
    fn detail(&self) -> String {
        match self {
            Self::AddGroup(name) | Self::AddGroupFirst(name) => format!("added to group {name}"),
            Self::RemoveGroup(name) => format!("removed from group {name}"),
            Self::SetAttribute(name, _) => format!("attribute {name} set"),
            Self::RemoveAttribute(name) => format!("attribute {name} removed"),
            Self::SetExpiry(Some(_)) => "expiry set".to_owned(),
            Self::SetExpiry(None) => "expiry removed".to_owned(),
            Self::SetDisabled(true) => "disabled".to_owned(),
            Self::SetDisabled(false) => "enabled".to_owned(),
            Self::EndOverlap => crate::history::changes::OVERLAP_ENDED.to_owned(),
        }
    }
}

/// What a command did with the users that it names.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EditCounts {
    pub changed: u64,
    pub unchanged: u64,
    pub missing: u64,
}

/// Users that do not exist are counted in the reply.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EditUsers {
    pub owner: UserOwner,
    pub user_ids: Vec<String>,
    pub edit: UserEdit,
}

impl Definition for EditUsers {
    const SINCE: u32 = 4;
    const ROLE: Option<Role> = Some(Role::Editor);
    const SECRETS: Secrets<Self> = None;
    const IS_ALLOWED_ON_LOW_DISK: bool = true;

    fn summary(&self) -> Option<ChangeSummary> {
        let detail = format!("{}: {}", self.edit.detail(), self.user_ids.join(", "));
        Some(ChangeSummary::new(ChangeAction::ChangedUsers, self.owner.clone(), "").with_detail([Some(detail)]))
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        check_authenticator(tx, &self.owner)?;
        let mut counts = EditCounts::default();
        for user_id in &self.user_ids {
            let key = self.owner.user(user_id);
            let Some(user) = tx.get::<UserRecord>(&to_key(&key))? else {
                counts.missing += 1;
                continue;
            };
            let Some(change) = self.edit.change_of(&user, tx.at) else {
                counts.unchanged += 1;
                continue;
            };
            update(tx, &key, user, &change)?;
            counts.changed += 1;
        }
        Ok(Reply::UsersEdited(counts))
    }
}

/// Which password stays valid beside the new one, for a user whose last overlap has not ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeptPassword {
    Current,
    Old,
    /// The one with which the user has last logged in, as far as that is recorded.
    Used,
}

/// A user that has its new password already keeps its old one too, so the command can be repeated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RotateUsers {
    pub owner: UserOwner,
    pub users: Vec<(String, PasswordRecord)>,
    /// 0 ends the old passwords now, and revokes their clients.
    pub overlap_ms: u64,
    /// `None` refuses the command if a user is in an overlap.
    pub kept: Option<KeptPassword>,
}

impl Definition for RotateUsers {
    const SINCE: u32 = 4;
    const ROLE: Option<Role> = Some(Role::Editor);
    const SECRETS: Secrets<Self> = Some(|command| {
        let users = command.users.iter_mut();
        users
            .map(|(name, password)| SecretField::password(to_key(&command.owner.user(name)), password))
            .collect()
    });
    const IS_ALLOWED_ON_LOW_DISK: bool = true;

    fn summary(&self) -> Option<ChangeSummary> {
        let overlap = exact_duration(Duration::from_millis(self.overlap_ms));
        let names: Vec<_> = self.users.iter().map(|(name, _)| name.as_str()).collect();
        let detail = format!("overlap {overlap}: {}", names.join(", "));
        Some(ChangeSummary::new(ChangeAction::RotatedUsers, self.owner.clone(), "").with_detail([Some(detail)]))
    }

    fn apply(&self, tx: &mut Transaction<'_>) -> ApplyResult {
        check_authenticator(tx, &self.owner)?;
        let mut counts = EditCounts::default();
        for (user_id, password) in &self.users {
            let key = self.owner.user(user_id);
            let Some(user) = tx.get::<UserRecord>(&to_key(&key))? else {
                counts.missing += 1;
                continue;
            };
            if user.password == *password {
                counts.unchanged += 1;
                continue;
            }
            let overlap = Overlap {
                millis: self.overlap_ms,
                keeps_old: self.kept.map(|kept| match kept {
                    KeptPassword::Current => false,
                    KeptPassword::Old => true,
                    KeptPassword::Used => user.uses_old_password(tx.at),
                }),
            };
            rotate(tx, &key, user, password, overlap)?;
            counts.changed += 1;
        }
        Ok(Reply::UsersEdited(counts))
    }
}
