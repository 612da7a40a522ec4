//! Keys of the database: a byte for the table, then names with a NUL between them, so that a scan returns records in the order of names.

use portcullis_model::auth::{AuthenticatorKey, ClientSelector, RuleSetKey, RuleSetKind, UserKey, UserOwner};

use crate::sites::Position;

/// How far the log has been applied. The only record that differs between nodes.
pub(crate) const META: u8 = 0;
pub(crate) const USERS: u8 = 1;
pub(crate) const AUTHENTICATORS: u8 = 2;
/// The order of each chain.
pub(crate) const CHAINS: u8 = 3;
pub(crate) const OPERATORS: u8 = 4;
/// The cluster's settings; one record.
pub(crate) const SETTINGS: u8 = 5;
/// Ids of nodes that were removed for good.
pub(crate) const RETIRED_NODES: u8 = 6;
/// Outcomes of requests with an id, by Raft index.
pub(crate) const REQUESTS: u8 = 7;
/// Bootstrap files that were read to their end, by authenticator.
pub(crate) const BOOTSTRAPS: u8 = 8;
/// Random values from which the key ring derives the shared keys; one record.
pub(crate) const SHARED_KEYS: u8 = 9;
pub(crate) const ACCOUNTS: u8 = 10;
/// Sessions of accounts, by the hash of their cookie.
pub(crate) const SESSIONS: u8 = 11;
/// The token that creates the first account; one record.
pub(crate) const SETUP_TOKEN: u8 = 12;
/// Deleted users that can be restored, by time of deletion and Raft index.
pub(crate) const DELETED_USERS: u8 = 13;
/// The permission rules of each chain.
pub(crate) const CHAIN_RULES: u8 = 14;
/// The encrypted keys of the cluster; one record.
pub(crate) const KEY_RING: u8 = 15;
/// Who changed what, numbered from 1.
pub(crate) const CHANGES: u8 = 16;
/// Versions, by Raft index and key of the record.
pub(crate) const HISTORY: u8 = 17;
/// The cluster version; one record, which is missing at version 1.
pub(crate) const CLUSTER_VERSION: u8 = 18;
/// Shared secrets that a compromised node has known, by hash.
const REVOKED_JOIN_SECRETS: u8 = 19;
/// Rule sets, by chain, namespace, kind and name.
pub(crate) const RULE_SETS: u8 = 20;
/// Bans, by namespace, kind and value.
pub(crate) const BANS: u8 = 21;
/// Revocations, numbered from 1.
pub(crate) const REVOCATIONS: u8 = 22;
/// When the cluster began to record last logins; one record.
pub(crate) const LOGINS_SINCE: u8 = 23;
/// The revision at which each object was last applied from a configuration, by the key of its record.
const APPLIED: u8 = 24;
/// Who has deleted the rules of a group or a namespace, as a set without rules, by the key that its record had.
pub(crate) const DELETED_RULE_SETS: u8 = 25;
/// When a cluster with authenticators was finalised to the version with tickets; one record.
pub(crate) const UPGRADED_TO_TICKETS: u8 = 26;
/// The moment from which the logins at each authenticator are valid.
pub(crate) const VALID_FROM: u8 = 27;
/// The last deletion of each namespace, by its name.
pub(crate) const DELETED_NAMESPACES: u8 = 28;
/// When each node was removed that has not confirmed its removal, by id.
pub(crate) const UNCONFIRMED_REMOVALS: u8 = 29;
/// The revision at which `apply` last found each object equal to its files, by the key of its record.
const MATCHED: u8 = 30;
/// Whether each admitted node may get a vote, by its id and its incarnation.
pub(crate) const ADMITTED_NODES: u8 = 31;
/// The sign-in settings. The table has one further record, the draft of a provider.
pub(crate) const SIGN_IN: u8 = 32;
pub(crate) const PROVIDER_DRAFT: [u8; 2] = [SIGN_IN, 1];
/// The sites of a centre, by name.
pub(crate) const SITES: u8 = 33;
/// Deleted sites, by name and by the revision of their deletion.
pub(crate) const DELETED_SITES: u8 = 34;
/// The centre of a site; one record.
pub(crate) const FOLLOWING: u8 = 35;
/// What a site knows about its copy as a whole; one record.
pub(crate) const COPIED_CHAIN: u8 = 36;
/// A mark for each record of the copy, by its position.
pub(crate) const COPY_MARKS: u8 = 37;
/// The changes of the copy that wait for the switch, by position.
pub(crate) const STAGED: u8 = 38;
/// The last [`COPIED_CHAIN`] of a cluster that has stopped following; one record.
pub(crate) const FORMER_COPY: u8 = 39;
/// The pieces of the public files that a site has from its centre, by authenticator, name and number.
pub(crate) const COPIED_FILES: u8 = 40;
/// The last runs of a site; one record.
pub(crate) const SITE_RUNS: u8 = 41;
/// The revision that ends each range of lost revisions, by the first one of the range. Releases up to 0.5.0 keep this table unread.
pub(crate) const LOST_REVISIONS: u8 = 42;

/// The kind in the key of a ban of addresses.
const NETWORK_BAN: &str = "3";

pub(crate) fn valid_from(authenticator: &AuthenticatorKey) -> Vec<u8> {
    named(VALID_FROM, &[&authenticator.chain, &authenticator.id])
}

pub(crate) fn site(name: &str) -> Vec<u8> {
    named(SITES, &[name])
}

pub(crate) fn deleted_sites_named(name: &str) -> Vec<u8> {
    named(DELETED_SITES, &[name, ""])
}

pub(crate) fn deleted_site(name: &str, revision: u64) -> Vec<u8> {
    [deleted_sites_named(name), revision.to_be_bytes().to_vec()].concat()
}

pub(crate) fn copy_mark(position: &Position) -> Vec<u8> {
    [vec![COPY_MARKS], position.to_bytes()].concat()
}

/// The prefix of the copied files of an authenticator.
pub(crate) fn files_of(owner: &AuthenticatorKey) -> Vec<u8> {
    named(COPIED_FILES, &[&owner.chain, &owner.id, ""])
}

pub(crate) fn file_piece(owner: &AuthenticatorKey, name: &str, number: u16) -> Vec<u8> {
    [&files_of(owner), name.as_bytes(), &[0], &number.to_be_bytes()].concat()
}

pub(crate) fn staged(position: &Position) -> Vec<u8> {
    [vec![STAGED], position.to_bytes()].concat()
}

/// The prefix of the users, authenticators or rule sets of a chain.
pub(crate) fn within_chain(table: u8, chain: &str) -> Vec<u8> {
    named(table, &[chain, ""])
}

/// Whether the record is a part of the content of this chain.
pub(crate) fn is_of_chain(key: &[u8], chain: &str) -> bool {
    let Some((&(USERS | AUTHENTICATORS | CHAINS | CHAIN_RULES | RULE_SETS), names)) = key.split_first() else {
        return false;
    };
    names.split(|byte| *byte == 0).next() == Some(chain.as_bytes())
}

pub(crate) fn deleted_namespace(name: &str) -> Vec<u8> {
    named(DELETED_NAMESPACES, &[name])
}

pub(crate) fn applied(record: &[u8]) -> Vec<u8> {
    [&[APPLIED], record].concat()
}

pub(crate) fn matched(record: &[u8]) -> Vec<u8> {
    [&[MATCHED], record].concat()
}

pub(crate) fn deleted_rule_set(record: &[u8]) -> Vec<u8> {
    [&[DELETED_RULE_SETS], record].concat()
}

pub(crate) fn rule_set(chain: &str, namespace: &str, kind: RuleSetKind, name: &str) -> Vec<u8> {
    let mut key = named(RULE_SETS, &[chain, namespace, ""]);
    key.push(kind as u8);
    key.extend_from_slice(name.as_bytes());
    key
}

pub(crate) fn of_rule_set(set: &RuleSetKey) -> Vec<u8> {
    rule_set(&set.chain, &set.namespace, set.kind, &set.name)
}

/// The opposite of [`rule_set`].
pub(crate) fn to_rule_set(key: &[u8]) -> Option<RuleSetKey> {
    let mut parts = name_after(key, &[RULE_SETS])?.splitn(3, '\0');
    let chain = parts.next()?;
    let namespace = parts.next()?;
    let (kind, name) = parts.next()?.split_at_checked(1)?;
    let kind = RuleSetKind::ALL
        .into_iter()
        .find(|known| kind.as_bytes() == [*known as u8])?;
    Some(RuleSetKey {
        chain: chain.to_owned(),
        namespace: namespace.to_owned(),
        kind,
        name: name.to_owned(),
    })
}

pub(crate) fn ban(namespace: &str, subject: &ClientSelector) -> Vec<u8> {
    let kind = match subject {
        ClientSelector::Username(_) => "1",
        ClientSelector::ClientId(_) => "2",
        ClientSelector::Network(_) => NETWORK_BAN,
    };
    named(BANS, &[namespace, kind, &subject.to_string()])
}

/// The prefix of the bans of a namespace.
pub(crate) fn bans_of(namespace: &str) -> Vec<u8> {
    named(BANS, &[namespace, ""])
}

/// The prefix of the users of all namespaces of an authenticator.
pub(crate) fn namespaces_of(chain: &str, id: &str) -> Vec<u8> {
    [named(USERS, &[chain, id]), vec![b'/']].concat()
}

/// The opposite of [`user`].
pub(crate) fn to_user(key: &[u8]) -> Option<UserKey> {
    let mut parts = name_after(key, &[USERS])?.splitn(3, '\0').map(str::to_owned);
    Some(UserKey {
        chain: parts.next()?,
        authenticator: parts.next()?,
        user_id: parts.next()?,
    })
}

pub(crate) fn revoked_join_secret(hash: &[u8; 32]) -> Vec<u8> {
    [&[REVOKED_JOIN_SECRETS][..], hash].concat()
}

pub(crate) fn version(revision: u64, record: &[u8]) -> Vec<u8> {
    [&numbered(HISTORY, &[revision]), record].concat()
}

pub(crate) fn is_version_of(key: &[u8], record: &[u8]) -> bool {
    key.get(1 + size_of::<u64>()..) == Some(record)
}

pub(crate) fn user(chain: &str, authenticator: &str, user_id: &str) -> Vec<u8> {
    named(USERS, &[chain, authenticator, user_id])
}

/// The prefix of all users of an authenticator.
pub(crate) fn users_of(owner: &UserOwner) -> Vec<u8> {
    user(owner.chain(), owner.stored_id(), "")
}

pub(crate) fn authenticator(chain: &str, id: &str) -> Vec<u8> {
    named(AUTHENTICATORS, &[chain, id])
}

pub(crate) fn chain_rules(chain: &str) -> Vec<u8> {
    named(CHAIN_RULES, &[chain])
}

pub(crate) fn bootstraps(owner: &AuthenticatorKey) -> Vec<u8> {
    named(BOOTSTRAPS, &[&owner.chain, &owner.id])
}

pub(crate) fn chain(chain: &str) -> Vec<u8> {
    named(CHAINS, &[chain])
}

pub(crate) fn operator(id: &str) -> Vec<u8> {
    named(OPERATORS, &[id])
}

/// Names of accounts are ASCII. Their case makes no difference.
pub(crate) fn account(name: &str) -> Vec<u8> {
    named(ACCOUNTS, &[&name.to_ascii_lowercase()])
}

/// The place to which the secret of a second factor is bound. It is stored in its account, and is no key of a record.
pub(crate) fn second_factor_secret(account: &str) -> Vec<u8> {
    named(ACCOUNTS, &[&account.to_ascii_lowercase(), "second factor"])
}

pub(crate) fn session(hash: &[u8; 32]) -> Vec<u8> {
    [&[SESSIONS][..], hash].concat()
}

/// A key of numbers, in their order.
pub(crate) fn numbered(table: u8, numbers: &[u64]) -> Vec<u8> {
    let digits = numbers.iter().flat_map(|number| number.to_be_bytes());
    std::iter::once(table).chain(digits).collect()
}

/// The first number of a key.
pub(crate) fn number(key: &[u8]) -> Option<u64> {
    Some(u64::from_be_bytes(*key.get(1..)?.first_chunk()?))
}

pub(crate) fn is_user(key: &[u8]) -> bool {
    key.first() == Some(&USERS)
}

/// The part of a user's key that all users of its authenticator share; `None` for other keys.
pub(crate) fn owner(key: &[u8]) -> Option<&[u8]> {
    if !is_user(key) {
        return None;
    }
    key.get(..=second_separator(key)?)
}

/// The position of the NUL behind the second name of a key.
fn second_separator(key: &[u8]) -> Option<usize> {
    memchr::memchr_iter(0, key).nth(1)
}

/// The first key of a page that follows the name `after`. An empty name means the first page.
pub(crate) fn page_start(prefix: &[u8], after: &str) -> Vec<u8> {
    if after.is_empty() {
        return prefix.to_vec();
    }
    [prefix, after.as_bytes(), &[0]].concat()
}

/// The part of a key that all records of a block share; `None` if the table has no blocks (see [`super::blocks`]).
pub(crate) fn block_prefix(key: &[u8]) -> Option<&[u8]> {
    match *key.first()? {
        // Each write adds a record to these tables and deletes the oldest one.
        REQUESTS | CHANGES | REVOCATIONS => key.get(..1),
        BANS | COPY_MARKS | STAGED => key.get(..1),
        // One table for each kind, so that a chain without such sets costs one search among the tables.
        RULE_SETS => {
            let position_of_kind = second_separator(key)? + 1;
            key.get(..=position_of_kind)
        }
        _ => owner(key),
    }
}

/// The connected clients whose rights depend on a record.
pub(crate) enum RightsHolder<'k> {
    NoClient,
    /// The clients that have this user name, user ID or client ID.
    Name(&'k [u8]),
    AnyClient,
}

/// A new table concerns any client until it is listed here.
pub(crate) fn rights_holder(key: &[u8]) -> RightsHolder<'_> {
    let mut parts = key.splitn(3, |byte| *byte == 0).skip(1);
    let second = parts.next().unwrap_or_default();
    let third = parts.next().unwrap_or_default();
    let is_of_name = |kind: u8| kind == RuleSetKind::Username as u8 || kind == RuleSetKind::ClientId as u8;
    match key.first().copied() {
        Some(USERS) => RightsHolder::Name(third),
        Some(BANS) if second != NETWORK_BAN.as_bytes() => RightsHolder::Name(third),
        Some(RULE_SETS) => match third.split_first() {
            Some((kind, name)) if is_of_name(*kind) => RightsHolder::Name(name),
            _ => RightsHolder::AnyClient,
        },
        Some(
            OPERATORS | RETIRED_NODES | REQUESTS | BOOTSTRAPS | SHARED_KEYS | ACCOUNTS | SESSIONS | SETUP_TOKEN
            | DELETED_USERS | CHANGES | HISTORY | REVOCATIONS | APPLIED | DELETED_RULE_SETS | UNCONFIRMED_REMOVALS
            | MATCHED | ADMITTED_NODES | SIGN_IN | SITES | DELETED_SITES | FOLLOWING | SITE_RUNS | COPY_MARKS | STAGED,
        ) => RightsHolder::NoClient,
        _ => RightsHolder::AnyClient,
    }
}

/// The part of a key behind `prefix`, as text.
pub(crate) fn name_after<'k>(key: &'k [u8], prefix: &[u8]) -> Option<&'k str> {
    std::str::from_utf8(key.strip_prefix(prefix)?).ok()
}

fn named(table: u8, names: &[&str]) -> Vec<u8> {
    let length: usize = names.iter().map(|name| name.len() + 1).sum();
    let mut key = Vec::with_capacity(length);
    for (at, name) in names.iter().enumerate() {
        key.push(if at == 0 { table } else { 0 });
        key.extend_from_slice(name.as_bytes());
    }
    key
}
