//! Lists namespaces. A namespace has no record: it exists while something belongs to it.

use std::collections::BTreeMap;
use std::sync::Arc;

use portcullis_model::auth::{AuthenticatorKey, RuleSetKind, UserDirectory as _, UserName, UserOwner};

use crate::handle::Store;
use crate::sites::CopiedChain;
use crate::state::key;

impl Store {
    /// Each namespace with the number of its users.
    pub fn namespaces(&self) -> BTreeMap<String, u64> {
        let of_keys = self
            .operators()
            .into_iter()
            .filter_map(|key| key.scope.namespace.clone());
        let of_accounts = self
            .accounts()
            .into_iter()
            .filter_map(|account| account.namespace.clone());
        let of_rules = self.rule_set_tables().into_iter().map(|table| table.namespace);
        let names = of_keys
            .chain(of_accounts)
            .chain(of_rules)
            .chain(self.view().bans.namespaces());
        let mut namespaces: BTreeMap<_, _> = names.map(|name| (name, 0)).collect();
        for (owner, users) in self.owners(&[key::USERS]) {
            *namespaces.entry(owner.namespace().to_owned()).or_default() += users;
        }
        namespaces.remove("");
        namespaces
    }

    /// Whether a namespace has an API key, or has rules or users in a chain with these databases. This is quick enough for a login.
    pub fn has_namespace<'a>(
        &self,
        chain: &str,
        mut databases: impl Iterator<Item = &'a str>,
        namespace: &str,
    ) -> bool {
        let view = self.view();
        let has_sets = |kind| view.blocks.has_table(&key::rule_set(chain, namespace, kind, ""));
        let decoded = view.decoded.load();
        let is_at_centre = |copy: &Arc<CopiedChain>| copy.scope.chain == chain && copy.lists_namespace(namespace);
        databases.any(|id| self.has_users(chain, &UserName { namespace, user_id: "" }.owner(id)))
            || has_sets(RuleSetKind::Namespace)
            || has_sets(RuleSetKind::Group)
            || decoded.site_limits().is_some_and(is_at_centre)
            || decoded
                .operators
                .values()
                .any(|key| key.scope.namespace.as_deref() == Some(namespace))
    }

    /// For each namespace in which an authenticator has users, returns their owner and their number.
    pub fn namespaces_of(&self, authenticator: &AuthenticatorKey) -> Vec<(UserOwner, u64)> {
        self.owners(&key::namespaces_of(&authenticator.chain, &authenticator.id))
    }

    /// The users of an authenticator in all namespaces, and those without one.
    pub fn all_users_of(&self, authenticator: &AuthenticatorKey) -> u64 {
        let without_namespace = self.users_of(&authenticator.clone().into());
        let namespaces = key::namespaces_of(&authenticator.chain, &authenticator.id);
        without_namespace + self.view().blocks.count(&namespaces)
    }

    /// Whether the ID of some user of this owner begins with the prefix.
    pub fn has_user_with_prefix(&self, owner: &UserOwner, prefix: &str) -> bool {
        let table = key::users_of(owner);
        let start = key::user(owner.chain(), owner.stored_id(), prefix);
        let view = self.view();
        let first = view.blocks.records_from(&table, &start).next();
        first.is_some_and(|(key, _)| key.starts_with(&start))
    }

    fn owners(&self, start: &[u8]) -> Vec<(UserOwner, u64)> {
        let tables = self.view().blocks.prefixes(start, usize::MAX);
        tables
            .iter()
            .filter_map(|(table, users)| Some((key::to_user(table)?.owner(), *users)))
            .collect()
    }
}
