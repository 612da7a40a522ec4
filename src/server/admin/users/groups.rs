//! Finds groups that have rules but no members, which often means that a name is misspelt.

use portcullis_model::auth::{ANONYMOUS, AuthenticatorFeed as _, RuleSetKind, UserOwner};
use portcullis_store::command::NewRuleSet;
use portcullis_store::{Store, UserQuery};
use tokio::task::spawn_blocking;

use crate::admin::access::{Call, op};
use crate::admin::handle::Admin;

/// A search through more users would delay the change of the rules.
const MAX_SEARCHED_USERS: u64 = 200_000;

impl Admin {
    /// Returns a hint if `sets` gives rules to a single group that no built-in user is in, as far as this node knows.
    pub async fn empty_group_hint(
        &self,
        call: &Call<op::SetRuleSets>,
        namespace: &str,
        sets: &[NewRuleSet],
    ) -> Option<String> {
        let [set] = sets else {
            return None;
        };
        if set.kind != RuleSetKind::Group || set.acl.is_empty() || set.name == ANONYMOUS {
            return None;
        }
        let namespace = call.namespace(namespace).ok()?;
        let mut authenticators = self.store.authenticators();
        authenticators.retain(|record| record.key.chain == call.target.name());
        let owners: Vec<_> = authenticators
            .iter()
            .map(|record| UserOwner::new(&record.key, &namespace))
            .collect();
        let users: u64 = owners.iter().map(|owner| self.store.users_of(owner)).sum();
        if users > MAX_SEARCHED_USERS {
            return None;
        }

        let group = &set.name;
        let store = self.store.clone();
        let name = group.clone();
        let search = spawn_blocking(move || owners.into_iter().any(|owner| may_have_member(&store, owner, &name)));
        if search.await.ok()? {
            return None;
        }
        Some(format!(
            "The group “{group}” has no members among the built-in users. Check its name, or add users to it."
        ))
    }
}

/// Blocks while it reads the users. After an error the answer is yes, so that no wrong hint is shown.
fn may_have_member(store: &Store, owner: UserOwner, group: &str) -> bool {
    let mut query = UserQuery {
        owner,
        group: group.to_owned(),
        limit: 1,
        ..UserQuery::default()
    };
    while let Ok(page) = store.users(&query) {
        if !page.users.is_empty() {
            return true;
        }
        if !page.more {
            return false;
        }
        query.after = page.next_after;
    }
    true
}
