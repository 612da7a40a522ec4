//! What this node knows of past logins, and how a new login adds to it.

use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwapOption;
use portcullis_model::auth::{
    Chain, ClientIdentity, ClientNames, Credentials, Feature, LoginEntry, NAMESPACE_ATTRIBUTE,
};
use portcullis_model::slices::is_same_text;
use portcullis_store::Store;

use super::client::{AllowedLogin, Client, StoreView};
use super::key::LoginKey;
use super::question::{Asker, LaterQuestions};
use super::remembered;
use super::remembered::LoginPlace;
use super::removals::Removals;
use super::table::LoginTable;
use super::ticket::Tickets;
use crate::legacy;
use crate::legacy::permissions::Grants;

#[derive(Default)]
pub(crate) struct LoginMemory {
    pub(crate) table: LoginTable,
    pub(crate) grants: Grants,
    pub(crate) removals: Removals,
    cluster_id: OnceLock<String>,
    key: ArcSwapOption<LoginKey>,
}

/// An allowed login, and who has asked for it.
#[derive(Clone, Copy)]
pub(crate) struct NewLogin<'a> {
    pub(crate) client: &'a Client,
    pub(crate) allowed: AllowedLogin<'a>,
    pub(crate) chain: &'a Chain,
    pub(crate) asker: Asker,
    pub(crate) later: LaterQuestions,
    /// The id of the caller's API key.
    pub(crate) operator: &'a str,
}

/// What the caller of a login and the other nodes must get.
#[derive(Default)]
pub(crate) struct AddedLogin {
    /// The ticket is empty if the caller cannot use one.
    pub(crate) ticket: String,
    /// The broker must tag the connection, and send that tag with each question.
    pub(crate) is_tagged: bool,
    /// An earlier login with the names of this one is remembered.
    pub(crate) has_known_names: bool,
    /// Without these entries, another node would give the client the rights of an earlier login with its names.
    pub(crate) urgent_entries: Vec<LoginEntry>,
}

impl LoginMemory {
    /// The node calls this before it becomes ready.
    pub(crate) fn join_cluster(&self, cluster_id: &str) {
        self.cluster_id.get_or_init(|| cluster_id.to_owned());
    }

    /// `None` until the node has a cluster and its root key.
    ///
    /// When the key changes, the node forgets all logins, because a compromised node can have forged them.
    pub(crate) fn key(&self, store: &Store) -> Option<Arc<LoginKey>> {
        let open = store.open_keys()?;
        let known = self.key.load_full();
        if known.as_ref().is_some_and(|key| key.is_derived_from(&open.keys.logins)) {
            return known;
        }
        let key = Arc::new(LoginKey::new(&open.keys.logins, self.cluster_id.get()?)?);
        let replaced = self.key.swap(Some(Arc::clone(&key)));
        if replaced.is_some_and(|old| old.id != key.id) {
            self.table.clear();
        }
        Some(key)
    }

    /// Reads all remembered logins, so it blocks.
    pub(crate) fn has_login_in(&self, namespace: &str, store: &Store) -> bool {
        remembered::has_login_in(&self.table, namespace, store)
    }

    /// Prepares for questions about the client of a login.
    pub(crate) fn add_login(&self, login: NewLogin<'_>, view: StoreView<'_>) -> AddedLogin {
        let mut added = AddedLogin::default();
        if login.later == LaterQuestions::None {
            return added;
        }
        if !view.store.has(Feature::Tickets) {
            legacy::permissions::remember(self, login, view);
            return added;
        }
        added.is_tagged = login.client.is_tagged();
        let key = self.key(view.store);
        let names = later_names(view.sent, login.allowed.identity);
        if login.later != LaterQuestions::ByTicket {
            self.remember(login, &names, view, &mut added);
        }
        let takes_ticket = matches!(login.later, LaterQuestions::ByTicket | LaterQuestions::ByTicketOrNames);
        if !takes_ticket {
            return added;
        }
        let Some(key) = key else {
            return added;
        };
        let tickets = Tickets {
            key: &key,
            table: &self.table,
            now: view.now,
        };
        added.ticket = tickets.issue(login.client, &names).unwrap_or_default();
        added
    }

    fn remember(&self, login: NewLogin<'_>, names: &[ClientNames<'_>], view: StoreView<'_>, added: &mut AddedLogin) {
        let is_found_by_name = is_found_by_name(login, view);
        let without_client_id = ClientNames {
            username: &view.sent.username,
            client_id: "",
        };
        let asks_by_username = login.later == LaterQuestions::ByUsername && !view.sent.client_id.is_empty();
        for names in names
            .iter()
            .copied()
            .chain(asks_by_username.then_some(without_client_id))
        {
            for namespace in later_namespaces(view.sent, login.client) {
                let place = LoginPlace {
                    names,
                    namespace,
                    listener: &view.sent.listener,
                    chain: &login.chain.name,
                    is_proven_name: false,
                };
                if !is_found_by_name || remembered::has_any(&self.table, place, view.now) {
                    remembered::add(&self.table, place, login, view, added);
                }
            }
        }
        self.remember_proven_name(login, view);
    }

    /// An operator knows the client of a token by the name in its claim, which the denials show.
    fn remember_proven_name(&self, login: NewLogin<'_>, view: StoreView<'_>) {
        if view.sent.username.is_empty() || !login.client.has_alias(view.sent) {
            return;
        }
        for namespace in later_namespaces(view.sent, login.client) {
            let place = LoginPlace {
                names: ClientNames {
                    username: &login.client.subject,
                    ..view.sent.names()
                },
                namespace,
                listener: &view.sent.listener,
                chain: &login.chain.name,
                is_proven_name: true,
            };
            remembered::add(&self.table, place, login, view, &mut AddedLogin::default());
        }
    }
}

/// Whether a caller that vouches for the names will get this client without a remembered login: only one user can have them.
fn is_found_by_name(login: NewLogin<'_>, view: StoreView<'_>) -> bool {
    let (Some(user), Some(users)) = (&login.allowed.identity.user, login.allowed.users) else {
        return false;
    };
    let claimed = users.claimed(&view.sent.namespace, users.id_type.pick(view.sent.names()));
    login.asker == Asker::Service
        && login.chain.links.len() == 1
        && login.chain.sources.is_empty()
        && login.client.ends_at().is_none()
        && is_same_text(claimed.namespace, &user.namespace)
        && claimed.user_id == user.user_id
        && !has_namespace_from_attribute(view.sent)
        && !view.store.chain_rules(&login.chain.name).denies_forgotten
}

/// A broker can replace the client ID, and can take the proven name for a client that has sent none.
fn later_names<'a>(sent: &'a Credentials, identity: &'a ClientIdentity) -> Vec<ClientNames<'a>> {
    let mut all = vec![sent.names()];
    if !identity.client_id_override.is_empty() {
        all.push(ClientNames {
            client_id: &identity.client_id_override,
            ..sent.names()
        });
    }
    if sent.username.is_empty()
        && let Some(username) = identity.proven_username()
    {
        let with_proven_name: Vec<_> = all.iter().map(|names| ClientNames { username, ..*names }).collect();
        all.extend(with_proven_name);
    }
    all
}

/// EMQX asks with the namespace that the login has returned.
pub(super) fn later_namespaces<'a>(sent: &'a Credentials, client: &'a Client) -> Vec<&'a str> {
    let mut all = vec![sent.namespace.name.as_str()];
    if !client.namespace.is_empty() && client.namespace != sent.namespace.name {
        all.push(&client.namespace);
    }
    if has_namespace_from_attribute(sent) {
        all.push("");
    }
    all
}

/// Callers of release 0.1.0 send this attribute with a login, but no namespace with an authorization.
fn has_namespace_from_attribute(sent: &Credentials) -> bool {
    let attribute = sent.client_attrs.get(NAMESPACE_ATTRIBUTE);
    !sent.namespace.is_from_key && attribute.is_some_and(|name| !name.is_empty() && *name == sent.namespace.name)
}
