//! The limits that changes and receipts share.

use portcullis_model::auth::group_error;
use portcullis_model::fields::Violation;

const MAX_GROUPS: usize = 32;
/// The most users in one batch.
pub const BATCH_USERS: usize = 1000;

pub(crate) fn check_groups(groups: &[String]) -> Option<Violation> {
    if groups.len() > MAX_GROUPS {
        return Some(Violation::new(
            "groups",
            format!("must have at most {MAX_GROUPS} entries"),
        ));
    }
    let why = groups.iter().find_map(|name| group_error(name))?;
    Some(Violation::new(
        "groups",
        format!("has a name that is not valid: it {why}"),
    ))
}
