//! Reads all names of a client. Bans, rules of names and the buckets of leases use them, so they cannot disagree.

use std::borrow::Cow;

use portcullis_model::auth::{Ban, Credentials, NAMESPACE_ATTRIBUTE, NameKind, UserName};
use portcullis_store::BannedNames;

use super::client::{Client, Source, StoreView};

/// The two ways to write a name of a tenant's client.
pub(super) struct NameForms<'a> {
    /// The name without the namespace in front.
    pub(super) short: &'a str,
    /// The name with the namespace in front, for each separator of the chain.
    pub(super) whole: Vec<String>,
}

/// Every name by which an operator can mean a client: what it has sent, what its login has proved, and their forms.
#[derive(Default)]
pub(super) struct AllNames<'a> {
    pub(super) usernames: Vec<Cow<'a, str>>,
    pub(super) client_ids: Vec<Cow<'a, str>>,
}

/// The separators with which the client's names can begin with its namespace. A client without a namespace has none.
pub(super) fn separators_of(client: &Client, view: StoreView<'_>) -> Vec<char> {
    if client.namespace.is_empty() {
        return Vec::new();
    }
    if let Source::User { separator, .. } = &client.source {
        return Vec::from_iter(*separator);
    }
    let chain = view.chains.named(&client.chain);
    chain.iter().flat_map(|chain| chain.separators()).collect()
}

impl<'a> NameForms<'a> {
    /// The ID of a built-in user has no namespace in front, even if it looks so.
    pub(super) fn of(name: &'a str, client: &Client, separators: &[char]) -> Self {
        let namespace = client.namespace.as_str();
        let is_user_id = matches!(&client.source, Source::User { user_id, .. } if user_id == name);
        let short = match name
            .strip_prefix(namespace)
            .and_then(|rest| rest.strip_prefix(separators))
        {
            Some(short) if !is_user_id => short,
            _ => name,
        };
        let user = UserName {
            namespace,
            user_id: short,
        };
        Self {
            short,
            whole: separators.iter().map(|separator| user.whole(*separator)).collect(),
        }
    }
}

impl<'a> AllNames<'a> {
    pub(super) fn of(client: &'a Client, view: StoreView<'a>) -> Self {
        let separators = separators_of(client, view);
        let add_forms = |list: &mut Vec<Cow<'a, str>>, name: &'a str| {
            if name.is_empty() {
                return;
            }
            let forms = NameForms::of(name, client, &separators);
            add(list, name.into());
            add(list, forms.short.into());
            forms.whole.into_iter().for_each(|whole| add(list, whole.into()));
        };

        let mut names = Self::default();
        let rule_name = client.rule_name.as_deref().unwrap_or_default();
        for name in [&view.sent.username, &client.subject, rule_name] {
            add_forms(&mut names.usernames, name);
        }
        add(&mut names.client_ids, view.sent.client_id.as_str().into());
        if let Source::User { user_id, id_type, .. } = &client.source {
            add_forms(&mut names.usernames, user_id);
            if *id_type == NameKind::ClientId {
                add_forms(&mut names.client_ids, user_id);
            }
        }
        if let Some(facts) = client.kept.facts() {
            for name in &facts.stored_usernames {
                add_forms(&mut names.usernames, name);
            }
            facts
                .client_ids
                .iter()
                .for_each(|id| add(&mut names.client_ids, id.into()));
        }
        names
    }
}

fn add<'a>(list: &mut Vec<Cow<'a, str>>, name: Cow<'a, str>) {
    if !name.is_empty() && !list.contains(&name) {
        list.push(name);
    }
}

/// A ban of one of the client's names, or of its address.
pub(crate) fn ban_of(client: &Client, view: StoreView<'_>) -> Option<Ban> {
    if !view.store.has_bans() {
        return None;
    }
    let ban_of_names = |names| view.store.ban_of(names, view.now);
    let in_own_namespace = BannedNames {
        namespace: &client.namespace,
        address: client.address(view.sent),
        is_tenants: has_proved_namespace(client, view.sent),
        ..BannedNames::default()
    };
    let names = AllNames::of(client, view);
    let mut usernames = names.usernames.iter();
    let mut client_ids = names.client_ids.iter();
    for _ in 0..names.usernames.len().max(names.client_ids.len()).max(1) {
        let some_names = BannedNames {
            username: usernames.next().map_or("", |name| name),
            client_id: client_ids.next().map_or("", |id| id),
            ..in_own_namespace
        };
        if let Some(ban) = ban_of_names(some_names) {
            return Some(ban);
        }
    }

    // A login can fall back to a user outside the namespace that its broker names.
    let requested = &view.sent.namespace.name;
    if requested.is_empty() || *requested == client.namespace {
        return None;
    }
    ban_of_names(BannedNames {
        namespace: requested,
        username: &view.sent.username,
        client_id: &view.sent.client_id,
        ..in_own_namespace
    })
}

/// A client can choose the namespace that its broker names, and must not escape a ban in that way.
fn has_proved_namespace(client: &Client, sent: &Credentials) -> bool {
    let is_proved = match &client.source {
        Source::User { .. } => true,
        Source::Backend(rights) => rights.attributes.contains_key(NAMESPACE_ATTRIBUTE),
        Source::NoLogin => false,
    };
    !client.namespace.is_empty() && (is_proved || sent.namespace.is_from_key)
}

pub(crate) fn sent_names(sent: &Credentials) -> BannedNames<'_> {
    BannedNames {
        namespace: &sent.namespace.name,
        username: &sent.username,
        client_id: &sent.client_id,
        address: &sent.peer_host,
        is_tenants: false,
    }
}
