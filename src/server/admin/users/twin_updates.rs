//! Turns the change of one user into the changes of its twins.

use portcullis_model::auth::{UserKey, UserRecord};
use portcullis_store::{Command, UserChange, command};

use super::passwords::{CheckedPassword, NewPassword};
use super::service::UserService;
use crate::admin::access::twins::Twins;
use crate::admin::directory::twins::{Twin, TwinFinder};
use crate::admin::error::AdminError;

impl UserService {
    /// `password` is what the hash in `own` was made from.
    pub(super) async fn twin_updates(
        &self,
        twins: Twins,
        own: &command::UpdateUser,
        password: Option<&NewPassword>,
    ) -> Result<Vec<Command>, AdminError> {
        let mut commands = Vec::new();
        for twin in TwinFinder::new(&self.directory, &own.key.owner(), twins).changed_with(&own.key) {
            if let Some(user) = self.directory.user_record(&own.key)
                && let Some(field) = differing_field(&own.change, &user, &twin.record)
            {
                return Err(refusal(&twin, &format!("has {field}, which this change would replace")));
            }
            let mut change = own.change.clone();
            // A twin without an overlap was not rotated. It stays as it is, so that the safeguards see that.
            if twin.record.old_password.hash.is_none() || !twin.has_like_credential {
                change.old_password = None;
            }
            if !twin.has_like_credential {
                change.password = None;
            } else if let Some(password) = password {
                let checked = self.check_for_twin(password, &own.key, &twin)?;
                change.password = Some(self.hash_password(checked).await?);
            }
            if *change == UserChange::default() {
                continue;
            }
            let ends_only_own_overlap = own.change.old_password.is_some() && change.old_password.is_none();
            if ends_only_own_overlap && twin.has_like_credential && password.is_none() {
                return Err(refusal(&twin, "is in no overlap, and can still have the old password"));
            }
            commands.push(command::UpdateUser { key: twin.key, change }.into());
        }
        Ok(commands)
    }

    /// Each database hashes a plain password with its own algorithm. A hash is stored as it is.
    pub(super) fn check_for_twin(
        &self,
        new: &NewPassword,
        user: &UserKey,
        twin: &Twin,
    ) -> Result<CheckedPassword, AdminError> {
        let own_algorithm = self.directory.algorithm_of(&user.owner())?;
        let twin_algorithm = self.directory.algorithm_of(&twin.key.owner())?;
        let checked = if new.password.is_some() {
            let plain = NewPassword {
                algorithm: String::new(),
                ..new.clone()
            };
            plain.check(&twin_algorithm)
        } else if own_algorithm.is_scram() == twin_algorithm.is_scram() {
            new.check(&own_algorithm)
        } else {
            Err(new.check_is_plain())
        };
        checked.map_err(AdminError::Invalid)
    }
}

fn refusal(twin: &Twin, why: &str) -> AdminError {
    AdminError::Precondition(format!(
        "nothing was changed: the user of this name in `{}` {why}. Change each user by itself, or use a change of many users",
        twin.key.owner().authenticator_id()
    ))
}

/// An update has whole lists, which its caller has derived from the user. So they fit only a twin that is like the user.
/// Nor may it lift a restriction that only the twin has.
fn differing_field(change: &UserChange, user: &UserRecord, twin: &UserRecord) -> Option<&'static str> {
    if let Some(new) = change.expires_at
        && new != user.expires_at
        && twin.expires_at != user.expires_at
        && twin.expires_at.is_some_and(|own| new.is_none_or(|new| new > own))
    {
        return Some("an earlier expiry");
    }
    if let Some(new) = &change.client_id
        && *new != user.client_id
        && !["", new, &user.client_id].contains(&twin.client_id.as_str())
    {
        return Some("another client ID");
    }
    if let Some(groups) = &change.groups
        && !fits(groups, &user.groups, &twin.groups)
    {
        return Some("other groups");
    }
    if let Some(acl) = &change.acl
        && !fits(acl, &user.acl, &twin.acl)
    {
        return Some("other rules");
    }
    if let Some(attributes) = &change.attributes {
        let [new, of_user, of_twin] = [attributes, &user.attributes, &twin.attributes].map(Vec::from_iter);
        if !fits(&new, &of_user, &of_twin) {
            return Some("other attributes");
        }
    }
    None
}

fn fits<T: PartialEq>(new: &[T], of_user: &[T], of_twin: &[T]) -> bool {
    let is_part = |part: &[T], whole: &[T]| part.iter().all(|entry| whole.contains(entry));
    let twin_has = |list: &[T]| is_part(list, of_twin) && is_part(of_twin, list);
    // An operator repeats an addition that has left the twin out.
    let catches_up = new == of_user && is_part(of_twin, new);
    twin_has(of_user) || twin_has(new) || catches_up
}
