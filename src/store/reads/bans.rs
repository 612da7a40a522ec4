//! Finds the ban of a client without a search through the stored records, and lists bans.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::sync::atomic::{AtomicUsize, Ordering};

use ipnet::IpNet;
use parking_lot::RwLock;
use portcullis_model::auth::{Ban, ClientSelector, Timestamp, parse_address};

use crate::handle::Store;
use crate::state::{key, value};

/// What bans can match of a client. Empty values match none.
#[derive(Clone, Copy, Debug, Default)]
pub struct BannedNames<'a> {
    pub namespace: &'a str,
    pub username: &'a str,
    pub client_id: &'a str,
    pub address: &'a str,
    /// The client has proved that it belongs to `namespace`.
    pub is_tenants: bool,
}

/// When a ban ends.
#[derive(Clone, Copy)]
struct BanTerms {
    end: Timestamp,
    end_for_tenants: Timestamp,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct NetworkSize {
    is_ipv6: bool,
    prefix_length: u8,
}

/// When each ban of one namespace ends.
#[derive(Clone, Default)]
struct BanExpiries {
    usernames: HashMap<String, BanTerms>,
    client_ids: HashMap<String, BanTerms>,
    /// Networks are grouped by size, so an address costs one lookup for each length in use.
    networks: BTreeMap<NetworkSize, HashMap<IpNet, BanTerms>>,
}

impl BanExpiries {
    fn set(&mut self, subject: ClientSelector, terms: Option<BanTerms>) {
        fn set<K: std::hash::Hash + Eq>(ends: &mut HashMap<K, BanTerms>, key: K, terms: Option<BanTerms>) {
            match terms {
                Some(terms) => ends.insert(key, terms),
                None => ends.remove(&key),
            };
        }
        match subject {
            ClientSelector::Username(name) => set(&mut self.usernames, name, terms),
            ClientSelector::ClientId(id) => set(&mut self.client_ids, id, terms),
            ClientSelector::Network(network) => {
                let size = NetworkSize {
                    is_ipv6: network.addr().is_ipv6(),
                    prefix_length: network.prefix_len(),
                };
                set(self.networks.entry(size).or_default(), network, terms);
                self.networks.retain(|_, networks| !networks.is_empty());
            }
        }
    }

    fn find(&self, names: BannedNames<'_>, now: Timestamp) -> Option<ClientSelector> {
        let is_active = |terms: Option<&BanTerms>| {
            terms.is_some_and(|terms| {
                now < if names.is_tenants {
                    terms.end_for_tenants
                } else {
                    terms.end
                }
            })
        };
        if is_active(self.usernames.get(names.username)) {
            return Some(ClientSelector::Username(names.username.to_owned()));
        }
        if is_active(self.client_ids.get(names.client_id)) {
            return Some(ClientSelector::ClientId(names.client_id.to_owned()));
        }
        if self.networks.is_empty() {
            return None;
        }
        let address: IpAddr = parse_address(names.address)?;
        for (size, ends) in &self.networks {
            if size.is_ipv6 != address.is_ipv6() {
                continue;
            }
            let network = IpNet::new(address, size.prefix_length).ok()?.trunc();
            if is_active(ends.get(&network)) {
                return Some(ClientSelector::Network(network));
            }
        }
        None
    }

    fn is_empty(&self) -> bool {
        self.usernames.is_empty() && self.client_ids.is_empty() && self.networks.is_empty()
    }
}

#[derive(Default)]
pub(crate) struct BanIndex {
    /// Lets logins skip the lock in a cluster without bans.
    namespaces: AtomicUsize,
    by_namespace: RwLock<BTreeMap<String, BanExpiries>>,
}

impl Clone for BanIndex {
    fn clone(&self) -> Self {
        let by_namespace = self.by_namespace.read().clone();
        Self {
            namespaces: by_namespace.len().into(),
            by_namespace: RwLock::new(by_namespace),
        }
    }
}

impl BanIndex {
    /// Follows the change of a stored ban.
    pub(crate) fn update(&self, new: Option<&[u8]>, old: Option<&[u8]>) {
        let Some(Ok(ban)) = new.or(old).map(value::decode::<Ban>) else {
            return;
        };
        let mut by_namespace = self.by_namespace.write();
        let ends = by_namespace.entry(ban.namespace.clone()).or_default();
        if new.is_some() {
            let terms = BanTerms {
                end: ban.end(),
                end_for_tenants: ban.end_for_tenants(),
            };
            ends.set(ban.subject, Some(terms));
        } else {
            ends.set(ban.subject, None);
        }
        if ends.is_empty() {
            by_namespace.remove(&ban.namespace);
        }
        self.namespaces.store(by_namespace.len(), Ordering::Release);
    }

    pub(crate) fn namespaces(&self) -> Vec<String> {
        self.by_namespace.read().keys().cloned().collect()
    }
}

impl Store {
    pub fn has_bans(&self) -> bool {
        self.view().bans.namespaces.load(Ordering::Acquire) > 0
    }

    /// A ban that applies to the client now: one without a namespace, or one of its own.
    pub fn ban_of(&self, names: BannedNames<'_>, now: Timestamp) -> Option<Ban> {
        let view = self.view();
        let by_namespace = view.bans.by_namespace.read();
        let find_in = |namespace: &str| by_namespace.get(namespace)?.find(names, now);
        let (namespace, subject) = match find_in("") {
            Some(subject) => ("", subject),
            None if names.namespace.is_empty() => return None,
            None => (names.namespace, find_in(names.namespace)?),
        };
        drop(by_namespace);
        self.get(&key::ban(namespace, &subject))
    }

    pub fn ban(&self, namespace: &str, subject: &ClientSelector) -> Option<Ban> {
        self.get(&key::ban(namespace, subject))
    }

    /// Counts all stored bans. An expired ban counts until it is deleted.
    pub fn ban_count(&self) -> u64 {
        self.view().blocks.count(&[key::BANS])
    }

    /// Shows the bans behind a position to `visit`, with their positions, until it returns false. Blocking.
    pub fn visit_bans(&self, namespace: Option<&str>, after: &str, mut visit: impl FnMut(&str, Ban) -> bool) {
        let prefix = namespace.map_or_else(|| vec![key::BANS], key::bans_of);
        let from = prefix.clone().max(key::page_start(&[key::BANS], after));
        let view = self.view_for_long();
        for (key, bytes) in view
            .blocks
            .records_from(&[key::BANS], &from)
            .take_while(|(key, _)| key.starts_with(&prefix))
        {
            if let (Some(position), Ok(ban)) = (key::name_after(&key, &[key::BANS]), value::decode(&bytes))
                && !visit(position, ban)
            {
                return;
            }
        }
    }
}
