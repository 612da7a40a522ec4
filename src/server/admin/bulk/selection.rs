//! Finds and counts all users that a filter selects.

use std::time::Duration;

use portcullis_model::auth::{UserKey, UserRecord};
use portcullis_store::{Role, UserQuery};
use tokio::time::Instant;

use super::service::BulkService;
use crate::admin::access::{Call, op};
use crate::admin::context::handle::ReadFor;
use crate::admin::directory::list::UserListRequest;
use crate::admin::directory::status::{StatusReader, UserStatus};
use crate::admin::error::AdminError;

/// A change in the dashboard has at most this many users, because its node holds their names.
const MAX_SELECTED: usize = 1_000_000;
const USERS_PER_READ: usize = 10_000;
/// A page waits this long for a count.
const COUNT_TIME: Duration = Duration::from_millis(300);

/// The users that a filter selects.
#[derive(Clone, Debug, Default)]
pub struct SelectedUsers {
    /// Their stored names, in ascending order.
    pub names: Vec<String>,
    /// How many are in the overlap of a rotation.
    pub in_overlap: u64,
    /// How many of those have not used their new password yet.
    pub on_old_password: u64,
}

impl BulkService {
    pub async fn select_users(
        &self,
        call: &Call<op::ListUsers>,
        mut filter: UserListRequest,
    ) -> Result<SelectedUsers, AdminError> {
        filter.owner.clone_from(&call.target);
        self.context.ensure_linearizable(ReadFor::Change).await?;
        let now = self.context.clock.now();
        let mut selected = SelectedUsers::default();
        let is_complete = self.visit_users(call.role, &filter, None, |key, user| {
            selected.names.push(key.user_id);
            selected.in_overlap += u64::from(user.old_password_at(now).is_some());
            selected.on_old_password += u64::from(user.uses_old_password(now));
            selected.names.len() <= MAX_SELECTED
        });
        if !is_complete.await? {
            return Err(AdminError::Precondition(format!(
                "more than {MAX_SELECTED} users match: choose fewer, or use `portcullis user bulk`"
            )));
        }
        Ok(selected)
    }

    /// Counts the users as this node has them. `None` if that takes longer than a page should.
    pub async fn count_selected_users(
        &self,
        call: &Call<op::ListUsers>,
        mut filter: UserListRequest,
    ) -> Result<Option<u64>, AdminError> {
        filter.owner.clone_from(&call.target);
        let mut count = 0;
        let deadline = Instant::now() + COUNT_TIME;
        let is_complete = self.visit_users(call.role, &filter, Some(deadline), |_, _| {
            count += 1;
            true
        });
        Ok(is_complete.await?.then_some(count))
    }

    /// Returns false if the deadline has passed before the last user, or `visit` has returned false.
    async fn visit_users(
        &self,
        role: Role,
        filter: &UserListRequest,
        deadline: Option<Instant>,
        mut visit: impl FnMut(UserKey, &UserRecord) -> bool,
    ) -> Result<bool, AdminError> {
        let mut query = UserQuery {
            limit: USERS_PER_READ,
            ..self.directory.user_query(role, filter).await?
        };
        // The store does not know of bans and locks.
        let wants_active = filter.blocked == Some(None);
        loop {
            let page = self.directory.read_users(&query).await?;
            let reader = StatusReader::new(&self.directory, &filter.owner);
            for (key, user) in page.users {
                if wants_active && reader.user(key.clone(), &user).status != UserStatus::Active {
                    continue;
                }
                if !visit(key, &user) {
                    return Ok(false);
                }
            }
            if !page.more || deadline.is_some_and(|deadline| Instant::now() >= deadline) {
                return Ok(!page.more);
            }
            query.after = page.next_after;
        }
    }
}
