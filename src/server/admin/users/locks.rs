//! Shows and lifts the locks that wrong passwords cause.

use std::time::Duration;

use crate::admin::access::{Call, op};
use crate::admin::audit::audit_object;
use crate::admin::error::AdminError;
use crate::admin::handle::Admin;
use crate::admin::users::names::stored_user_id_error;
use crate::auth::{LookupName, NameKind, UserOwner};
use crate::backends::NameLock;
use crate::cluster::request;

const UNLOCK_TIMEOUT: Duration = Duration::from_secs(2);

/// The result of an unlock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unlocked {
    /// As it was before.
    pub lock: NameLock,
    /// One for each node that has not confirmed it.
    pub warnings: Vec<String>,
}

/// User names and client IDs share their budgets.
fn name_of<'a>(namespace: &'a str, user_id: &'a str) -> LookupName<'a> {
    LookupName {
        kind: NameKind::Username,
        text: user_id.into(),
        namespace: namespace.into(),
    }
}

impl Admin {
    pub(crate) fn lock_of(&self, namespace: &str, user_id: &str) -> NameLock {
        self.guesses
            .lock_of(&name_of(namespace, user_id), self.store.settings().guess_limit)
    }

    /// Forgets the wrong passwords for a name. That applies to all chains, so a key that is limited to one may not do it.
    pub async fn unlock_user(
        &self,
        call: &Call<op::UnlockUser>,
        namespace: &str,
        user_id: &str,
    ) -> Result<Unlocked, AdminError> {
        let namespace = call.namespace(namespace)?;
        let claimed = self.claimed_user_in(None, &namespace, user_id);
        let mut warnings = Vec::new();
        if claimed.is_some() {
            // Backends, and databases without the separator, count the whole name.
            warnings = self.unlock(&name_of(&namespace, user_id)).await;
        }
        let user = claimed.unwrap_or_else(|| UserOwner::whole_namespace(&namespace).user(user_id));
        let owner = user.owner();
        let namespace = owner.namespace();
        let user_id = user.user_id.as_str();
        audit_object(&owner, user_id);
        if let Some(why) = stored_user_id_error(user_id) {
            return Err(AdminError::invalid("user_id", why));
        }
        let lock = self.lock_of(namespace, user_id);
        warnings.extend(self.unlock(&name_of(namespace, user_id)).await);
        warnings.dedup();
        Ok(Unlocked { lock, warnings })
    }

    /// Asks all nodes, so that the next login need not wait until they have copied it. Returns the warnings.
    pub(crate) async fn unlock(&self, name: &LookupName<'_>) -> Vec<String> {
        let name = self.guesses.name_tag(name);
        self.guesses.unlock(name);
        let nodes = self
            .ask_nodes(None, request::Unlock { name }, UNLOCK_TIMEOUT)
            .await
            .into_iter();
        let others = nodes.filter(|node| node.node != self.cluster.node_id());
        let errors = others.filter_map(|node| node.result.err());
        errors
            .map(|why| format!("{why}. It lifts the lock when it reaches this node again"))
            .collect()
    }
}
