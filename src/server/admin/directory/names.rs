//! User names: their limits, and how a SCRAM database stores them.

use std::borrow::Cow;

use portcullis_hash::saslprep;
use portcullis_model::auth::{UserDirectory as _, UserKey, UserOwner, default_id};

use super::service::DirectoryService;
use crate::admin::chains::effective::chain_or_global;
use crate::admin::context::handle::ReadFor;
use crate::admin::error::AdminError;

const MAX_BYTES: usize = 512;
/// Earlier versions accepted longer names and control characters. Such users can still be read, changed and deleted.
const MAX_STORED_BYTES: usize = 1024;

/// The authenticator that a request about users names. By default, that is the built-in database for passwords of the chain `global`.
pub fn user_database(chain: &str, id: &str) -> UserOwner {
    let id = if id.is_empty() {
        default_id("password_based", "built_in_database")
    } else {
        id.to_owned()
    };
    UserOwner::from_stored(&chain_or_global(chain), &id)
}

/// Why a new user cannot have this name.
pub(crate) fn user_id_error(user_id: &str) -> Option<String> {
    if user_id.len() > MAX_BYTES {
        Some(format!("must have at most {MAX_BYTES} bytes"))
    } else if user_id.contains(char::is_control) {
        Some("must not contain control characters".into())
    } else {
        stored_user_id_error(user_id)
    }
}

/// Why no stored user can have this name.
pub(crate) fn stored_user_id_error(user_id: &str) -> Option<String> {
    if user_id.is_empty() {
        Some("must not be empty".into())
    } else if user_id.len() > MAX_STORED_BYTES {
        Some(format!("must have at most {MAX_STORED_BYTES} bytes"))
    } else if user_id.contains('\0') {
        Some("must not contain NUL".into())
    } else {
        None
    }
}

/// The name under which a new user is stored, or why the name is invalid. A SCRAM database stores names as SASLprep (RFC 4013) changes
/// them, because clients send them in this form.
pub(crate) fn stored_name(user_id: &str, is_scram: bool) -> Result<Cow<'_, str>, String> {
    if let Some(fault) = user_id_error(user_id) {
        return Err(fault);
    }
    if !is_scram {
        return Ok(Cow::Borrowed(user_id));
    }
    let name = saslprep(user_id)?;
    match user_id_error(&name) {
        None => Ok(name),
        Some(fault) => Err(format!("{fault}, also after SASLprep (RFC 4013)")),
    }
}

impl DirectoryService {
    /// The key of the user that an operator means by this name.
    pub(crate) async fn find_user_key(
        &self,
        owner: &UserOwner,
        user_id: &str,
        purpose: ReadFor,
    ) -> Result<UserKey, AdminError> {
        if let Some(fault) = stored_user_id_error(user_id) {
            return Err(AdminError::invalid("user_id", fault));
        }
        self.catch_up_for_prefixes(owner, user_id, purpose).await?;
        let mut key = self.meant_user(owner, user_id)?;
        if let Some(stored) = self
            .stored_names(&key.owner(), vec![key.user_id.clone()], purpose)
            .await?
            .pop()
        {
            key.user_id = stored;
        }
        Ok(key)
    }

    /// The names under which these users are stored. In a SCRAM database, a name that no user has means its SASLprep form.
    pub(crate) async fn stored_names(
        &self,
        owner: &UserOwner,
        mut names: Vec<String>,
        purpose: ReadFor,
    ) -> Result<Vec<String>, AdminError> {
        let prepared: Vec<_> = names.iter().map(|name| saslprep_form(name)).collect();
        if prepared.iter().all(Option::is_none) {
            return Ok(names);
        }
        self.context.ensure_linearizable(purpose).await?;
        if !self.algorithm_of(owner).is_ok_and(|algorithm| algorithm.is_scram()) {
            return Ok(names);
        }
        for (name, prepared) in names.iter_mut().zip(prepared) {
            if let Some(prepared) = prepared
                && self
                    .context
                    .store
                    .user(owner.chain(), owner.stored_id(), name)
                    .is_none()
            {
                *name = prepared;
            }
        }
        Ok(names)
    }
}

/// The SASLprep form of the name, if it differs.
fn saslprep_form(user_id: &str) -> Option<String> {
    let prepared = saslprep(user_id).ok()?;
    if prepared == user_id {
        return None;
    }
    Some(prepared.into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn users_belong_to_the_built_in_database_of_the_global_chain_by_default() {
        let key = user_database("", "");
        assert_eq!(
            (key.chain(), key.stored_id()),
            ("global", "password_based:built_in_database")
        );
        assert_eq!(user_database("tcp:1", "other").stored_id(), "other");
    }

    #[test]
    fn a_new_name_has_1_to_512_bytes_and_no_control_characters() {
        let longest = "x".repeat(512);
        let of_two_bytes = "é".repeat(256);
        for name in ["a", " ", "ann, of \"quoted\" fame", "名前 🐚", &longest, &of_two_bytes] {
            assert_eq!(user_id_error(name), None, "{name:?}");
        }
        let too_long = "x".repeat(513);
        let one_byte_more = format!("{of_two_bytes}x");
        for name in ["", "a\0b", "a\nb", "\u{7f}", "\u{85}", &too_long, &one_byte_more] {
            assert!(user_id_error(name).is_some(), "{name:?}");
        }
    }

    #[test]
    fn names_that_earlier_versions_accepted_can_still_be_used() {
        for name in ["a\nb", &"x".repeat(1024)] {
            assert_eq!(stored_user_id_error(name), None, "{name:?}");
        }
        for name in ["", "a\0b", &"x".repeat(1025)] {
            assert!(stored_user_id_error(name).is_some(), "{name:?}");
        }
    }

    #[test]
    fn only_a_scram_database_changes_names() {
        assert_eq!(stored_name("\u{2168}", false).as_deref(), Ok("\u{2168}"));
        assert_eq!(stored_name("\u{2168}", true).as_deref(), Ok("IX"));
        assert_eq!(stored_name("ann, \"b\"", true).as_deref(), Ok("ann, \"b\""));
        assert!(stored_name("\u{202e}ann", false).is_ok());
        let why = stored_name("\u{202e}ann", true).unwrap_err();
        assert!(why.contains("SASLprep") && !why.contains("ann"), "{why}");
        assert!(stored_name("\u{ad}", true).unwrap_err().starts_with("is empty"));
    }

    #[test]
    fn a_name_that_saslprep_makes_too_long_is_refused() {
        // One character of three bytes becomes eighteen characters.
        let name = "\u{fdfa}".repeat(100);
        assert!(stored_name(&name, false).is_ok());
        assert!(stored_name(&name, true).unwrap_err().contains("512 bytes"));
    }

    #[test]
    fn only_names_that_saslprep_changes_have_another_form() {
        assert_eq!(saslprep_form("ann"), None);
        assert_eq!(saslprep_form("zo\u{eb}"), None);
        assert_eq!(saslprep_form("zoe\u{308}").as_deref(), Some("zo\u{eb}"));
        assert_eq!(saslprep_form("\u{202e}ann"), None);
    }
}
