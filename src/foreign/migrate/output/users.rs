//! Writes users. A user for which `apply` would refuse the file is left out or disabled.

use portcullis_hash::weakness;
use portcullis_model::rule_limits::check_rules;

use super::{MigrationOutput, shortened};
use crate::apply_files::{MAX_FIELD_BYTES, MAX_NAME_BYTES, UserLine, is_storable_name};
use crate::users::ForeignUser;

impl MigrationOutput {
    pub(crate) fn user(&mut self, file: &str, namespace: &str, mut user: ForeignUser) -> anyhow::Result<()> {
        if let Some(why) = unstorable_field(&user) {
            return self.loss(format!("The user `{}` is left out: {why}.", shortened(&user.user_id)));
        }
        if let Some(fault) = check_rules(&user.acl).first() {
            self.loss(format!("The user `{}` is disabled: it {}.", user.user_id, fault.why))?;
            user.disabled = true;
            user.acl.clear();
        }
        if !user.is_plain && weakness(&user.password).is_some() && self.with_weak_hashes.insert(file.to_owned()) {
            self.loss(format!(
                "{file} has weak hashes, so its authenticator gets `allow_legacy_hashes`. A login replaces such a hash: \
                 turn the setting off once all users have logged in."
            ))?;
        }

        self.report.users += 1;
        self.report.rules += user.acl.len() as u64;
        self.json_line(file, &UserLine::new(user, namespace))
    }
}

/// Whether [`MigrationOutput::user`] writes this user so that it can log in.
pub(crate) fn can_log_in(user: &ForeignUser) -> bool {
    !user.disabled && unstorable_field(user).is_none() && check_rules(&user.acl).is_empty()
}

/// Finds a field for which `apply` would refuse the whole file.
fn unstorable_field(user: &ForeignUser) -> Option<String> {
    if !is_storable_name(&user.user_id) {
        return Some(format!(
            "a name has 1 to {MAX_NAME_BYTES} bytes, and no control characters"
        ));
    }
    let id = &user.client_id;
    let is_blank = !id.is_empty() && id.trim().is_empty();
    if is_blank || id.len() > MAX_FIELD_BYTES || id.contains(char::is_control) {
        return Some(format!(
            "its client ID is blank, has control characters or has more than {MAX_FIELD_BYTES} bytes"
        ));
    }
    if user.is_plain && user.password.len() > MAX_FIELD_BYTES {
        return Some(format!("its password has more than {MAX_FIELD_BYTES} bytes"));
    }
    None
}
