//! Finds out whether any client of a chain could work after the move.

use std::collections::HashSet;

use portcullis_model::auth::AclRule;

use crate::migrate::output::{MigratedChain, can_log_in};
use crate::users::ForeignUser;

#[derive(Default)]
pub(super) struct ChainClients {
    /// The built-in users that can log in.
    pub(super) users: HashSet<String>,
    /// A database or a certificate admits clients whose names are in no file.
    pub(super) has_others: bool,
    pub(super) has_anonymous: bool,
    /// The user names that have a rule of their own that allows something.
    with_permission: HashSet<String>,
}

impl ChainClients {
    /// A later user replaces an earlier one with its name.
    pub(super) fn add_user(&mut self, user: &ForeignUser) {
        if !can_log_in(user) {
            self.users.remove(&user.user_id);
            return;
        }
        self.users.insert(user.user_id.clone());
        self.add_rules(&user.user_id, &user.acl);
    }

    pub(super) fn add_rules(&mut self, name: &str, rules: &[AclRule]) {
        if rules.iter().any(AclRule::allows) {
            self.with_permission.insert(name.to_owned());
        }
    }

    /// Returns the cause and the remedy if no client could work.
    pub(super) fn obstacle(&self, chain: &MigratedChain) -> Option<String> {
        let name = &chain.name;
        if self.users.is_empty() && !self.has_others && !self.has_anonymous {
            return Some(format!(
                "No client can log in to the chain `{name}`: no enabled user is carried over, and anonymous clients \
                 are denied. Add users or an authenticator."
            ));
        }
        if chain.allows_no_match
            || !chain.sources.is_empty()
            || chain.rules.iter().chain(&chain.anonymous_rules).any(AclRule::allows)
        {
            return None;
        }
        if self
            .with_permission
            .iter()
            .any(|user| self.has_others || self.users.contains(user))
        {
            return None;
        }
        Some(format!(
            "The clients of the chain `{name}` may use no topic: no rule that allows them one is carried \
                 over. Add rules."
        ))
    }
}
