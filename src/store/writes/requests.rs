//! Remembers requests by their ids: a retry gets the first outcome and changes nothing. Another change with that id is refused.

use portcullis_model::auth::BoundedTable;
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::reply::{Outcome, Refusal, Reply};
use crate::command::Command;
use crate::error::StoreError;
use crate::history::changes::ChangeRecord;
use crate::state::transaction::Transaction;
use crate::state::view::View;
use crate::state::{key, value};

/// The number of remembered requests. It cannot be configured, because all nodes must answer a retry alike.
pub(crate) const MAX_REMEMBERED: usize = 10_000;

const IMPORT_PREFIX: &str = "import/";

/// The request id of one batch of an import. It lets the store recognise users that an earlier batch of the same import has
/// written: they are no conflict for a later row of the same name.
pub fn import_request_id(import: &str, batch: &str) -> String {
    format!("{IMPORT_PREFIX}{import}/{batch}")
}

/// The import that a request belongs to.
pub(crate) fn import_of(request_id: &str) -> Option<&str> {
    let (import, _batch) = request_id.strip_prefix(IMPORT_PREFIX)?.rsplit_once('/')?;
    Some(import)
}

/// Who sent a request, and its id: two operators can use the same id.
type RequestName = Arc<str>;

/// `check_options` refuses a NUL in either part.
fn request_name(by: &str, request_id: &str) -> String {
    [by, request_id].join("\0")
}

/// A remembered request. Its key is the Raft index at which it was applied.
#[derive(Serialize, Deserialize)]
pub(crate) struct RememberedRequest {
    pub by: String,
    pub request_id: String,
    outcome: Outcome,
}

/// Finds remembered requests by their names.
#[derive(Clone, Default)]
pub(crate) struct RequestIndex {
    indexes: HashMap<RequestName, u64>,
    oldest_first: VecDeque<(u64, RequestName)>,
}

impl RequestIndex {
    pub(crate) fn load(view: &View) -> Result<Self, StoreError> {
        let mut index = Self::default();
        for request in view.list::<RememberedRequest>(key::REQUESTS)? {
            index.add(
                request.outcome.revision,
                request_name(&request.by, &request.request_id).into(),
            );
        }
        Ok(index)
    }

    /// The outcome of the first attempt, if this is a retry.
    pub(crate) fn recall(&self, tx: &Transaction<'_>) -> Result<Option<Outcome>, StoreError> {
        let options = tx.options;
        let name = request_name(options.by.name(), &options.request_id);
        let Some(index) = self.indexes.get(name.as_str()) else {
            return Ok(None);
        };
        let request: Option<RememberedRequest> = tx.get(&key::numbered(key::REQUESTS, &[*index]))?;
        Ok(request.map(|request| request.outcome))
    }

    /// Remembers the request if it has an id, and forgets the oldest one beyond the limit.
    pub(crate) fn remember(&mut self, tx: &mut Transaction<'_>, outcome: &Outcome) -> Result<(), StoreError> {
        let options = tx.options;
        if options.request_id.is_empty() {
            return Ok(());
        }
        let request = RememberedRequest {
            by: options.by.name().to_owned(),
            request_id: options.request_id.clone(),
            outcome: outcome.clone(),
        };
        let key = key::numbered(key::REQUESTS, &[outcome.revision]);
        tx.set(key, Some(value::encode_unhashed(tx.version, &request)?));
        self.add(outcome.revision, request_name(&request.by, &request.request_id).into());
        if BoundedTable::RequestIds.overflows(self.oldest_first.len(), MAX_REMEMBERED)
            && let Some((oldest, name)) = self.oldest_first.pop_front()
        {
            self.indexes.remove(&name);
            tx.remove(key::numbered(key::REQUESTS, &[oldest]));
        }
        Ok(())
    }

    fn add(&mut self, index: u64, name: RequestName) {
        self.indexes.insert(name.clone(), index);
        self.oldest_first.push_back((index, name));
    }
}

/// Whether a command differs from the first one with its request id, as far as the state shows: in its kind, its objects or its fields.
pub(crate) fn is_other_change(tx: &Transaction<'_>, first: &Outcome, command: &Command) -> Result<bool, StoreError> {
    // Repeating a refusal cannot make the caller believe that its change was made.
    if matches!(first.reply, Reply::Refused(_)) {
        return Ok(false);
    }
    Ok(match command.is_other_change(tx, &first.reply) {
        Some(is_other) => is_other,
        None => change_at(tx, first.revision)?.map(|change| change.summary) != command.summary(),
    })
}

/// Finds the last change of a revision by binary search. Earlier ones are its parts. Only the newest changes are kept.
fn change_at(tx: &Transaction<'_>, revision: u64) -> Result<Option<ChangeRecord>, StoreError> {
    let mut numbers = 1..tx.last_number(key::CHANGES) + 1;
    let mut last = None;
    while !numbers.is_empty() {
        let middle = numbers.start.midpoint(numbers.end);
        match tx.get::<ChangeRecord>(&key::numbered(key::CHANGES, &[middle]))? {
            Some(change) if change.revision > revision => numbers.end = middle,
            change => {
                last = change;
                numbers.start = middle + 1;
            }
        }
    }
    Ok(last.filter(|change| change.revision == revision))
}

impl Refusal {
    /// Refuses a change with the request id of another one, which was applied at `revision`. This refusal is never stored.
    pub fn reused_request_id(revision: u64) -> Self {
        let why =
            format!("was already used for another change, at revision {revision}. Nothing was changed: use a new id");
        Self::invalid("request_id", why)
    }
}
