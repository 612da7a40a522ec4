//! Keeps the client IDs of tenants apart. A broker finds a session by its client ID alone, so a client with another's ID takes it over.

use portcullis_model::auth::{Chain, UserDirectory as _, UserName, namespace_error};
use portcullis_store::Store;

/// The clients of one namespace in one chain.
#[derive(Clone, Copy)]
pub(crate) struct Tenant<'a> {
    pub(crate) store: &'a Store,
    pub(crate) chain: &'a str,
    /// Empty for the clients without a namespace.
    pub(crate) namespace: &'a str,
}

/// An authenticator whose users have a namespace in front of their names.
pub(crate) struct Separator<'a> {
    pub(crate) authenticator: &'a str,
    pub(crate) sign: char,
}

impl Tenant<'_> {
    /// Like [`Self::client_id_error`], for a client of a running chain. A client without a namespace must stay out of the prefixes.
    pub(crate) fn client_id_error_in(self, client_id: &str, chain: &Chain) -> Option<String> {
        if self.namespace.is_empty() {
            let rules = self.store.chain_rules(self.chain);
            let owner = rules.namespace_in_client_id(client_id)?;
            let databases = chain
                .links
                .iter()
                .filter(|link| link.users.is_some())
                .map(|link| link.id.as_str());
            let is_tenant = self.store.has_namespace(self.chain, databases, owner);
            return is_tenant.then(|| format!("has the prefix of the namespace `{owner}`"));
        }
        let separators = chain.links.iter().filter_map(|link| {
            Some(Separator {
                authenticator: &link.id,
                sign: link.users?.separator?,
            })
        });
        self.client_id_error(client_id, separators)
    }

    /// Whether the first user of another namespace could forbid this client ID.
    pub(crate) fn can_lose_client_id(self, client_id: &str, chain: &Chain) -> bool {
        if self.namespace.is_empty() {
            let rules = self.store.chain_rules(self.chain);
            return rules.namespace_in_client_id(client_id).is_some();
        }
        let mut starts = chain.separators().filter_map(|sign| client_id.split_once(sign));
        starts.any(|(namespace, _)| namespace != self.namespace)
    }

    /// Why the tenant cannot have this client ID, as the end of a sentence about the ID. `separators` are those of its chain.
    pub(crate) fn client_id_error<'s>(
        self,
        client_id: &str,
        mut separators: impl Iterator<Item = Separator<'s>>,
    ) -> Option<String> {
        if self.namespace.is_empty() || client_id.is_empty() {
            return None;
        }
        if let Some(prefix) = self.store.chain_rules(self.chain).client_id_prefix_of(self.namespace) {
            // A token can name any text as its namespace, also one that continues the prefix of another.
            let is_inside = client_id.starts_with(&prefix) && namespace_error(self.namespace).is_none();
            if is_inside {
                return None;
            }
            return Some(format!("must begin with `{prefix}`"));
        }
        let is_foreign = separators.any(|separator| self.names_other_namespace(client_id, &separator));
        is_foreign.then(|| "must not begin with the name of another namespace".to_owned())
    }

    fn names_other_namespace(self, client_id: &str, separator: &Separator<'_>) -> bool {
        let Some((namespace, user_id)) = client_id.split_once(separator.sign) else {
            return false;
        };
        let owner = UserName { namespace, user_id }.owner(separator.authenticator);
        namespace != self.namespace && namespace_error(namespace).is_none() && self.store.has_users(self.chain, &owner)
    }
}
