//! Remembers clients for callers that ask without a ticket: by the caller's operator, the namespace and both names.

use std::cell::RefCell;
use std::time::Duration;

use portcullis_model::auth::encoding::encode_frame;
use portcullis_model::auth::{CacheTag, ClientNames, Credentials, LoginEntry, LoginEntryKey, Timestamp};
use portcullis_model::slices::is_same_text;
use portcullis_store::Store;
use serde::{Deserialize, Serialize};

use super::client::{Client, LoginTime, Source, StoreView};
use super::cut_off::cut_off;
use super::facts::KeptLogin;
use super::memory::{AddedLogin, NewLogin};
use super::question::Question;
use super::table::{LoginTable, digest};

/// An entry is kept for this time after the client's last login or question.
pub(super) const KEPT_FOR: Duration = Duration::from_secs(30 * 24 * 3600);
/// An entry is written again at most this often while the table has room, so that most logins and questions write nothing.
const EXTENDED_AFTER: Duration = Duration::from_secs(24 * 3600);
/// The entry of an ended session stays for this time. It lets a device that calls each hour count as returning.
const KEPT_AFTER_END: Duration = Duration::from_secs(2 * 3600);

/// The bytes of an entry. An entry without bytes says that its client was dropped.
#[derive(Serialize, Deserialize)]
struct StoredLogin {
    listener: String,
    client: Client,
}

/// A client that has logged in with the names of a question.
pub(super) struct RememberedClient {
    pub(super) client: Client,
    listener: String,
    entry: LoginEntry,
}

/// What a question and a login must share.
#[derive(Clone, Copy)]
pub(super) struct LoginPlace<'a> {
    pub(super) names: ClientNames<'a>,
    pub(super) namespace: &'a str,
    /// Either the listener or the chain must be equal, because a listener can get another chain while its clients are connected.
    pub(super) listener: &'a str,
    pub(super) chain: &'a str,
    /// The user name is the one that the login has proved in place of the sent one. Only the checks of operators look here.
    pub(super) is_proven_name: bool,
}

impl<'a> LoginPlace<'a> {
    pub(super) fn of(question: Question<'a>) -> Self {
        let sent = question.view.sent;
        Self {
            names: sent.names(),
            namespace: &sent.namespace.name,
            listener: &sent.listener,
            chain: &question.chain.name,
            is_proven_name: false,
        }
    }

    /// The tag is a digest, because a user name can be a token.
    pub(super) fn tag(self) -> CacheTag {
        let [username, client_id, namespace] =
            [self.names.username, self.names.client_id, self.namespace].map(str::as_bytes);
        if self.is_proven_name {
            return digest(&[b"proven", username, client_id, namespace]);
        }
        digest(&[username, client_id, namespace])
    }

    /// Whether a question at this place would find the client cut off.
    fn is_cut_off(self, client: &Client, view: StoreView<'_>) -> bool {
        let user = client.user(view.store);
        if is_same_text(self.namespace, &view.sent.namespace.name) {
            return cut_off(client, user.as_ref(), view).is_some();
        }
        let mut sent = Credentials {
            username: self.names.username.to_owned(),
            client_id: self.names.client_id.to_owned(),
            ..Credentials::default()
        };
        self.namespace.clone_into(&mut sent.namespace.name);
        cut_off(client, user.as_ref(), StoreView { sent: &sent, ..view }).is_some()
    }

    /// The clients among the entries with its names, the latest login first.
    fn clients(self, entries: Vec<LoginEntry>) -> Vec<RememberedClient> {
        let mut clients = Vec::new();
        for entry in entries {
            if let Some((StoredLogin { listener, client }, kept)) = KeptLogin::decode_behind(&entry.bytes)
                && (listener == self.listener || client.chain == self.chain)
            {
                let client = Client { kept, ..client };
                clients.push(RememberedClient {
                    client,
                    listener,
                    entry,
                });
            }
        }
        clients.sort_by_key(|found| std::cmp::Reverse(found.entry.written_at));
        clients
    }
}

impl RememberedClient {
    pub(super) const fn logged_in_at(&self) -> Timestamp {
        self.entry.written_at
    }

    pub(super) fn is_of(&self, operator: &str) -> bool {
        self.entry.key.operator == operator_digest(operator)
    }

    /// Extends the entry. Otherwise a client that stays connected would be forgotten.
    pub(super) fn keep(&self, table: &LoginTable, now: Timestamp) {
        extend(table, &self.entry, now);
    }

    /// An earlier login of the same names may expire, but a full table must not take its denials away.
    pub(super) fn keep_if_at_risk(&self, table: &LoginTable, now: Timestamp) {
        if table.is_at_risk(self.entry.key) {
            self.keep(table, now);
        }
    }
}

/// Reads the bytes of an entry. Returns `None` if the entry is no login.
pub(super) fn client_in(entry: &[u8]) -> Option<Client> {
    let (StoredLogin { client, .. }, _) = KeptLogin::decode_behind(entry)?;
    Some(client)
}

/// The clients that have logged in at this place, with one operator or with any. The latest login comes first.
pub(super) fn find(
    table: &LoginTable,
    place: LoginPlace<'_>,
    operator: Option<&str>,
    now: Timestamp,
) -> Vec<RememberedClient> {
    place.clients(table.find(place.tag(), operator.map(operator_digest), now))
}

/// Extends the latest login of an operator at this place. Returns whether there is one.
pub(super) fn keep_latest(table: &LoginTable, place: LoginPlace<'_>, operator: &str, now: Timestamp) -> bool {
    let entries = table.find(place.tag(), Some(operator_digest(operator)), now);
    let logins = entries.iter().filter(|entry| !entry.bytes.is_empty());
    let Some(latest) = logins.max_by_key(|entry| entry.written_at) else {
        return false;
    };
    extend(table, latest, now);
    true
}

/// Writes a missing entry again, from the ticket of its client.
pub(super) fn restore(table: &LoginTable, client: &Client, question: Question<'_>) {
    let place = LoginPlace::of(question);
    let now = question.view.now;
    let key = LoginEntryKey {
        names: place.tag(),
        operator: operator_digest(question.operator),
        client: number_of_session(client),
    };
    let Some(bytes) = encode(place, client) else {
        return;
    };
    let entry = LoginEntry {
        key,
        bytes,
        // The ticket can be older than a login that this node has not copied yet, which must win.
        written_at: table.written_at(key).unwrap_or_default(),
        kept_until: now.plus(KEPT_FOR),
    };
    table.put(entry, now);
}

/// Lets the entry of a client expire soon. Any use extends it again.
pub(super) fn shorten(table: &LoginTable, place: LoginPlace<'_>, client: &Client, question: Question<'_>) {
    let now = question.view.now;
    for found in find(table, place, Some(question.operator), now) {
        if has_same_rights(&found.client, client) {
            let entry = LoginEntry {
                // Otherwise the longer entry would win.
                written_at: found.entry.written_at.plus(Duration::from_millis(1)),
                kept_until: now.plus(KEPT_AFTER_END),
                ..found.entry
            };
            table.put(entry, now);
        }
    }
}

pub(super) fn has_any(table: &LoginTable, place: LoginPlace<'_>, now: Timestamp) -> bool {
    table.count() > 0 && !table.find(place.tag(), None, now).is_empty()
}

/// Replaces the earlier login of the same client. Other clients with these names stay, unless they are cut off: they would deny the new
/// one everything.
pub(super) fn add(
    table: &LoginTable,
    place: LoginPlace<'_>,
    login: NewLogin<'_>,
    view: StoreView<'_>,
    added: &mut AddedLogin,
) {
    let NewLogin { operator, client, .. } = login;
    let names = place.tag();
    let entries = table.find(names, None, view.now);
    // The earlier entry can come from a node with a fast clock.
    let latest = entries.iter().map(|entry| entry.written_at).max();
    added.has_known_names |= latest.is_some();
    let mut earlier_logins = place.clients(entries);
    let key = LoginEntryKey {
        names,
        operator: operator_digest(operator),
        client: number_among(&earlier_logins, client),
    };
    let written_at = match latest {
        Some(latest) => view.now.max(latest.plus(Duration::from_millis(1))),
        None => view.now,
    };
    let new_entry = |key, bytes| LoginEntry {
        key,
        bytes,
        written_at,
        kept_until: view.now.plus(KEPT_FOR),
    };

    let mut is_urgent = false;
    let mut is_known = false;
    earlier_logins.retain(|earlier| {
        earlier.entry.key.operator == key.operator
            && (earlier.entry.key == key || can_be_confused(&earlier.client, client))
    });
    for earlier in &earlier_logins {
        let is_cut_off = || place.is_cut_off(&earlier.client, view);
        let has_other_values = !login.chain.sources.is_empty() && earlier.client.connection() != client.connection();
        let is_different = earlier.entry.key != key || has_other_rules(&earlier.client, client) || has_other_values;
        // A question that is denied fetches the new logins by itself.
        is_urgent |= is_different && !is_cut_off();
        if earlier.entry.key != key {
            // Release 0.3.0 has kept the client under a key without its mountpoint.
            let is_same_session = earlier.entry.key.client == identity_of(client)
                && earlier.listener == place.listener
                && earlier.client.kept == KeptLogin::WithoutFacts;
            if is_same_session || is_cut_off() {
                table.put(new_entry(earlier.entry.key, Vec::new()), view.now);
            }
        } else if Some(earlier.logged_in_at()) == latest
            // The listener can get a chain of its own, and then only its name finds the entry.
            && earlier.listener == place.listener
            && has_same_rights(&earlier.client, client)
            && (is_as_valid_as(&earlier.client, login, view) || !is_cut_off())
        {
            earlier.keep(table, view.now);
            is_known = true;
        }
    }
    if is_known {
        return;
    }
    let Some(bytes) = encode(place, client) else {
        return;
    };
    let entry = new_entry(key, bytes);
    if is_urgent {
        added.urgent_entries.push(entry.clone());
    }
    table.put(entry, view.now);
}

fn encode(place: LoginPlace<'_>, client: &Client) -> Option<Vec<u8>> {
    client.kept.encode_behind(&StoredLogin {
        listener: place.listener.to_owned(),
        client: client.clone(),
    })
}

/// Remembers a client that is too long for a ticket. Returns the digest by which [`of_ticket`] finds it.
pub(super) fn keep_for_tickets(table: &LoginTable, client: &Client, now: Timestamp) -> Option<CacheTag> {
    let without_time = Client {
        login: LoginTime::Unknown,
        ..client.clone()
    };
    let bytes = client.kept.encode_behind(&without_time)?;
    let names = digest(&[&bytes]);
    if of_ticket(table, names, now).is_none() {
        let key = LoginEntryKey {
            names,
            operator: 0,
            client: 0,
        };
        let kept_until = now.plus(KEPT_FOR);
        table.put(
            LoginEntry {
                key,
                bytes,
                written_at: now,
                kept_until,
            },
            now,
        );
    }
    Some(names)
}

pub(super) fn of_ticket(table: &LoginTable, digest: CacheTag, now: Timestamp) -> Option<Client> {
    let entry = table.find(digest, None, now).pop()?;
    extend(table, &entry, now);
    let (client, kept) = KeptLogin::decode_behind(&entry.bytes)?;
    Some(Client { kept, ..client })
}

fn extend(table: &LoginTable, entry: &LoginEntry, now: Timestamp) {
    let kept_until = now.plus(KEPT_FOR);
    if entry.kept_until.plus(EXTENDED_AFTER) <= kept_until || table.is_at_risk(entry.key) {
        table.put(
            LoginEntry {
                kept_until,
                ..entry.clone()
            },
            now,
        );
    }
}

/// The id of an API key as the keys of entries have it.
pub(crate) fn operator_digest(operator: &str) -> u64 {
    thread_local! {
        /// Successive requests mostly come from the same broker.
        static LAST: RefCell<Option<(String, u64)>> = const { RefCell::new(None) };
    }
    LAST.with_borrow_mut(|last| match last {
        Some((known, number)) if known == operator => *number,
        _ => {
            let number = u64::from_le_bytes(digest(&[operator.as_bytes()]));
            *last = Some((operator.to_owned(), number));
            number
        }
    })
}

/// Returns the [`number_of_session`] of a client. If an earlier login is equal, the number comes from its key, which saves a hash.
fn number_among(earlier_logins: &[RememberedClient], client: &Client) -> u64 {
    let is_repeated = |earlier: &&RememberedClient| {
        earlier.client.chain == client.chain
            && earlier.client.authenticator == client.authenticator
            && is_same_text(&earlier.client.namespace, &client.namespace)
            && has_same_rights(&earlier.client, client)
    };
    match earlier_logins.iter().find(is_repeated) {
        Some(earlier) => earlier.entry.key.client,
        None => number_of_session(client),
    }
}

/// Separates the logins of one client at several mountpoints, whose connections do not replace each other.
fn number_of_session(client: &Client) -> u64 {
    let identity = identity_of(client);
    match client.session_scope() {
        Some(scope) => u64::from_le_bytes(digest(&[&identity.to_le_bytes(), scope.as_bytes()])),
        None => identity,
    }
}

/// Whether a question of one client can find the login of the other, if their names are equal.
fn can_be_confused(one: &Client, other: &Client) -> bool {
    one.is_in_scope(other.session_scope()) && one.is_tagged() == other.is_tagged()
}

/// Returns a number that is equal for all logins of one user or subject. The names at the login identify the client of a backend, but prove nothing about the
/// holder of a token without a subject. Two such tokens are one client only if they give the same rights.
pub(super) fn identity_of(client: &Client) -> u64 {
    let proof = match &client.source {
        Source::User { user_id, .. } => encode_frame(&("user", user_id)),
        Source::Backend(rights) if rights.proof.lacks_subject => {
            encode_frame(&(rights.is_superuser, &rights.acl, &rights.attributes))
        }
        Source::Backend(_) | Source::NoLogin => encode_frame(&("subject", &client.subject)),
    };
    let chain = client.chain.as_bytes();
    let authenticator = client.authenticator.as_bytes();
    let namespace = client.namespace.as_bytes();
    u64::from_le_bytes(digest(&[chain, authenticator, namespace, &proof.unwrap_or_default()]))
}

/// Whether nothing can have ended an earlier login of the same client: its user has not changed since, and it has no namespace that
/// could have been deleted. That saves reading the user again.
fn is_as_valid_as(earlier: &Client, login: NewLogin<'_>, view: StoreView<'_>) -> bool {
    let (Some(user), LoginTime::Revision(revision)) = (&login.allowed.identity.user, earlier.login) else {
        return false;
    };
    user.revision <= revision && earlier.namespace.is_empty() && view.sent.namespace.name.is_empty()
}

fn has_same_rights(earlier: &Client, later: &Client) -> bool {
    earlier.source == later.source
        && earlier.kept == later.kept
        && is_same_text(&earlier.subject, &later.subject)
        && earlier.rule_name == later.rule_name
}

/// Most new tokens of a client differ only in their expiry, which does not count here.
fn has_other_rules(earlier: &Client, later: &Client) -> bool {
    let (Source::Backend(earlier), Source::Backend(later)) = (&earlier.source, &later.source) else {
        return false;
    };
    earlier.is_superuser != later.is_superuser || earlier.acl != later.acl || earlier.attributes != later.attributes
}

/// Whether the table has a login in this namespace that is newer than its last deletion. Blocking.
pub(super) fn has_login_in(table: &LoginTable, namespace: &str, store: &Store) -> bool {
    let deletion = store.namespace_deletion(namespace);
    let is_in_namespace = |entry: &LoginEntry| {
        let Some(client) = client_in(&entry.bytes) else {
            return false;
        };
        client.namespace == namespace && deletion.is_none_or(|deletion| !client.login.is_before(deletion.moment))
    };
    let mut position = 0;
    loop {
        let page = table.page(position, true);
        if page.entries.iter().any(is_in_namespace) {
            return true;
        }
        if !page.has_more {
            return false;
        }
        position = page.next;
    }
}
