//! Lists users page by page, in the order of their names.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use parking_lot::Mutex;
use portcullis_model::auth::{Reason, Timestamp, UserKey, UserOwner, UserRecord};

use crate::error::StoreError;
use crate::state::blocks::KeyValue;
use crate::state::group_index::{MemberNames, UserSet};
use crate::state::view::View;
use crate::state::{key, value};

/// Users read for one page at most. If a filter matches few of them, the page is short and `more` is set.
const MAX_READ: usize = 20_000;
/// The same limit with the users that [`UserQuery::may_select`] rules out.
const MAX_SEARCHED: usize = 1_000_000;

/// Which users to list.
#[derive(Clone, Debug, Default)]
pub struct UserQuery {
    pub owner: UserOwner,
    /// Selects users whose names begin with this.
    pub prefix: String,
    /// Selects users whose names contain this.
    pub contains: String,
    pub is_superuser: Option<bool>,
    /// Selects users that are blocked for this reason at this time, or for none.
    pub blocked: Option<(Option<Reason>, Timestamp)>,
    /// Selects the members of this group.
    pub group: String,
    pub has_own_rules: bool,
    /// Selects users that have all these attributes.
    pub attributes: BTreeMap<String, String>,
    /// Selects only users with one of these names.
    pub names: Option<BTreeSet<String>>,
    /// Selects users that have not logged in since then.
    pub unused_since: Option<Timestamp>,
    /// Selects users that depend on their old password at this time.
    pub with_old_password_at: Option<Timestamp>,
    /// Selects users after this name.
    pub after: String,
    pub limit: usize,
    /// Whether to count all users with the prefix. Counting can take as long as reading them.
    pub with_total: bool,
}

impl UserQuery {
    fn selects_whole_prefix(&self) -> bool {
        self.contains.is_empty()
            && self.is_superuser.is_none()
            && self.blocked.is_none()
            && self.indexed_set().is_none()
            && self.attributes.is_empty()
            && self.names.is_none()
            && self.unused_since.is_none()
            && self.with_old_password_at.is_none()
    }

    fn indexed_set(&self) -> Option<UserSet<'_>> {
        if !self.group.is_empty() {
            return Some(UserSet::Group(&self.group));
        }
        self.has_own_rules.then_some(UserSet::WithOwnRules)
    }

    /// The record of a selected user contains the name of the group and the values of the attributes. This search is much faster than
    /// decoding, so the users that it rules out do not count towards [`MAX_READ`].
    fn may_select(&self, record: &[u8]) -> bool {
        contains(record, &self.group) && self.attributes.values().all(|value| contains(record, value))
    }

    /// Whether a user passes the filters on its fields.
    fn selects(&self, record: &UserRecord, logins_since: Timestamp) -> bool {
        self.is_superuser.is_none_or(|wanted| wanted == record.is_superuser)
            && self.blocked.is_none_or(|(reason, now)| record.blocked(now) == reason)
            && (self.group.is_empty() || record.groups.contains(&self.group))
            && self
                .attributes
                .iter()
                .all(|(name, value)| record.attributes.get(name) == Some(value))
            && (!self.has_own_rules || !record.acl.is_empty())
            && self
                .unused_since
                .is_none_or(|since| record.used_until(logins_since) <= since)
            && self
                .with_old_password_at
                .is_none_or(|now| record.uses_old_password(now))
    }
}

/// A page of users in ascending order.
#[derive(Clone, Debug, Default)]
pub struct UserPage {
    pub users: Vec<(UserKey, Arc<UserRecord>)>,
    /// Whether there may be more users. Even an empty page can have more after it.
    pub more: bool,
    /// The `after` of the next page.
    pub next_after: String,
    /// The number of users with the prefix. `None` if it was not requested or another filter is set.
    pub total: Option<u64>,
}

/// Reads one page. Blocks for as long as it takes to read [`MAX_READ`] users, and to count them if requested.
pub(crate) fn list_users(view: &View, query: &UserQuery) -> Result<UserPage, StoreError> {
    let owner = key::users_of(&query.owner);
    let prefix = key::user(query.owner.chain(), query.owner.stored_id(), &query.prefix);
    let mut page = UserPage::default();
    if query.with_total && query.selects_whole_prefix() {
        page.total = Some(count(view, &owner, &prefix));
    }
    let logins_since: Timestamp = view.get(&[key::LOGINS_SINCE])?.unwrap_or_default();

    let from = prefix.clone().max(key::page_start(&owner, &query.after));
    let users = candidates(view, query, &owner, from).take_while(|(key, _)| key.starts_with(&prefix));
    let mut read = 0;
    for (searched, (key, bytes)) in users.enumerate() {
        let is_candidate = query.may_select(&bytes);
        let is_full = page.users.len() == query.limit || read == MAX_READ;
        if is_candidate && is_full || searched == MAX_SEARCHED {
            page.more = true;
            break;
        }
        let name = key::name_after(&key, &owner).ok_or_else(|| StoreError::damaged("user", "its name is not text"))?;
        name.clone_into(&mut page.next_after);
        if !is_candidate {
            continue;
        }
        read += 1;
        if name.contains(&query.contains) {
            let mut record: UserRecord = value::decode(&bytes)?;
            if query.selects(&record, logins_since) {
                view.decoded.load().decrypt_user(&key, &mut record);
                page.users.push((query.owner.user(name), Arc::new(record)));
            }
        }
    }
    Ok(page)
}

/// The users from the key `from` on, without those that an index rules out.
fn candidates<'a>(
    view: &'a View,
    query: &'a UserQuery,
    owner: &'a [u8],
    from: Vec<u8>,
) -> Box<dyn Iterator<Item = KeyValue> + 'a> {
    let with_record = move |key: Vec<u8>| view.read(&key, |user| user.map(<[u8]>::to_vec)).map(|user| (key, user));
    let key_of = move |name: Box<[u8]>| [owner, &name].concat();
    if let Some(names) = &query.names {
        let later = names.range::<str, _>((Bound::Excluded(query.after.as_str()), Bound::Unbounded));
        let keys = later.map(move |name| key_of(name.as_bytes().into()));
        return Box::new(keys.skip_while(move |key| *key < from).filter_map(with_record));
    }
    if query.is_superuser == Some(true) || matches!(query.blocked, Some((Some(_), _))) {
        return Box::new(view.users.flagged_from(&from).filter_map(with_record));
    }
    let Some(set) = query.indexed_set() else {
        return Box::new(view.blocks.records_from(owner, &from));
    };
    match view.users.groups.names(owner, set) {
        MemberNames::Exactly(names) => {
            let keys = names.into_iter().map(key_of).skip_while(move |key| *key < from);
            Box::new(keys.filter_map(with_record))
        }
        MemberNames::Between { first, last } => {
            let end = key_of(last);
            let users = view.blocks.records_from(owner, &from.max(key_of(first)));
            Box::new(users.take_while(move |(key, _)| *key <= end))
        }
    }
}

/// Searches from the end, where a record has its groups.
fn contains(record: &[u8], text: &str) -> bool {
    let name = text.as_bytes();
    name.is_empty()
        || record
            .windows(name.len())
            .rev()
            .any(|part| part.first() == name.first() && part == name)
}

/// The last count of a prefix. Clients that page through a list request the same count with each page.
#[derive(Default)]
pub(crate) struct PrefixCount {
    last: Mutex<Option<CountedPrefix>>,
}

struct CountedPrefix {
    prefix: Vec<u8>,
    /// The version of the user index before counting.
    version: u64,
    count: u64,
}

fn count(view: &View, owner: &[u8], prefix: &[u8]) -> u64 {
    if owner == prefix {
        return view.blocks.count(owner);
    }
    let version = view.users.version();
    if let Some(last) = &*view.prefix_count.last.lock()
        && last.prefix == prefix
        && last.version == version
    {
        return last.count;
    }
    let users = view.blocks.records_from(owner, prefix);
    let count = users.take_while(|(key, _)| key.starts_with(prefix)).count() as u64;
    *view.prefix_count.last.lock() = Some(CountedPrefix {
        prefix: prefix.to_vec(),
        version,
        count,
    });
    count
}
