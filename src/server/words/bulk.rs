//! What a change of many users will do, and what it has done.

use std::time::Duration;

use portcullis_client::pb::v1::batch_update_users_request::Edit;
use portcullis_client::pb::v1::{BadRow, BatchUsersResponse};

use super::{count, count_of};

/// The action as an order, and what follows from it.
pub struct BulkWords {
    /// Such as "Disable 12 users". Viewers can read it, so it has no value of an attribute.
    pub title: String,
    /// Whole sentences, or empty.
    pub effect: String,
    pub cuts_off: bool,
}

impl BulkWords {
    fn harmless(title: String, effect: &str) -> Self {
        Self {
            title,
            effect: effect.to_owned(),
            cuts_off: false,
        }
    }

    fn cutting_off(title: String, effect: &str) -> Self {
        Self {
            cuts_off: true,
            ..Self::harmless(title, effect)
        }
    }

    pub fn of_edit(edit: &Edit, users: u64) -> Self {
        let users = count_of(users, "user");
        match edit {
            Edit::AddGroup(group) => {
                let place = if group.first { "before" } else { "after" };
                let effect = format!("Its rules are checked {place} those of their other groups.");
                Self::harmless(format!("Add {users} to the group `{}`", group.name), &effect)
            }
            Edit::RemoveGroup(name) => Self::harmless(
                format!("Remove {users} from the group `{name}`"),
                "Its rules stop applying to them, also while they are connected.",
            ),
            Edit::SetAttribute(attribute) => Self::harmless(
                format!("Set the attribute `{}` of {users}", attribute.name),
                &format!("Its value will be `{}`. Their other attributes stay.", attribute.value),
            ),
            Edit::RemoveAttribute(name) => Self::harmless(
                format!("Remove the attribute `{name}` from {users}"),
                "Rules that use it then allow them nothing.",
            ),
            Edit::ExpiresAt(end) => {
                let end = jiff::Timestamp::from_second(end.seconds).unwrap_or_default();
                let effect = format!(
                    "From {} on, they cannot log in or use a topic.",
                    end.strftime("%F %T UTC")
                );
                Self::cutting_off(format!("Set the expiry of {users}"), &effect)
            }
            Edit::NeverExpires(_) => Self::harmless(format!("Remove the expiry of {users}"), ""),
            Edit::Disabled(true) => Self::cutting_off(
                format!("Disable {users}"),
                "They can no longer log in, and their connections end.",
            ),
            Edit::Disabled(false) => Self::harmless(format!("Enable {users}"), ""),
            Edit::EndOverlap(_) => Self::cutting_off(
                format!("End the overlap of {users}"),
                "Their old passwords stop working now. Connections stay.",
            ),
        }
    }

    /// `length` is the overlap as people write it.
    pub fn of_rotation(overlap: Duration, length: &str, users: u64) -> Self {
        let title = format!("Rotate the passwords of {}", count_of(users, "user"));
        if overlap.is_zero() {
            return Self::cutting_off(
                title,
                "Their old passwords stop working now, and their connections end.",
            );
        }
        Self::harmless(title, &format!("Their old passwords work for another {length}."))
    }

    pub fn of_deletion(users: u64) -> Self {
        Self::cutting_off(
            format!("Delete {}", count_of(users, "user")),
            "Their passwords are lost, and their connections end. This cannot be undone.",
        )
    }
}

/// Such as "1,990 changed, 10 unchanged". `verb` is the word for the changed users.
pub fn counts(counts: &BatchUsersResponse, verb: &str) -> String {
    let mut parts = vec![format!("{} {verb}", count(counts.changed))];
    for (number, result) in [
        (counts.unchanged, "unchanged"),
        (counts.missing, "not found"),
        (counts.refused, "refused"),
    ] {
        if number > 0 {
            parts.push(format!("{} {result}", count(number)));
        }
    }
    parts.join(", ")
}

pub fn refusal(row: &BadRow) -> String {
    format!("`{}` is refused: `{}` {}", row.user_id, row.column, row.reason)
}
