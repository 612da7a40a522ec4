//! Denied topics, and a table of limited size that tenants and clients share fairly.

use std::cmp::Reverse;
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::auth::{Action, BoundedTable, PermissionOrigin, Timestamp};

/// A table keeps so many topics for each action of one client.
const MAX_TOPICS_OF_CLIENT: usize = 20;

/// A denied access, with its texts as the log shows them. Nodes send it without field names, so the fields keep their order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeniedTopic {
    pub chain: String,
    pub namespace: String,
    pub username: String,
    pub client_id: String,
    /// Whether the client has sent an ID. Mosquitto otherwise invents one for each connection.
    pub has_own_client_id: bool,
    pub peer_host: String,
    /// The authenticator that has allowed the client's login; empty if it is not known.
    pub authenticator: String,
    /// The client's built-in user at that authenticator; empty if it has none, or if the log would not show its whole name.
    pub user_id: String,
    pub action: Action,
    /// The topic is empty if the log hides names.
    pub topic: String,
    pub qos: Option<u32>,
    pub retain: Option<bool>,
    /// Whether the names and the topic are complete, so that an operator can ask the same question again.
    pub can_be_checked: bool,
    pub origin: PermissionOrigin,
    /// The text of the rule; empty if no rule has decided, or if the log hides names.
    pub rule: String,
}

/// The denials of one client, action and topic on one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicDenial {
    /// The last of these denials.
    pub denied: Arc<DeniedTopic>,
    pub first_at: Timestamp,
    pub last_at: Timestamp,
    pub count: u64,
}

/// Identifies a row. Each hash also covers the fields before it, so sorted keys are grouped by tenant, user and client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TopicRowKey {
    tenant: u64,
    user: u64,
    pub client: u64,
    action: u64,
    pub topic: u64,
}

impl DeniedTopic {
    pub fn key(&self) -> TopicRowKey {
        let device = if self.has_own_client_id {
            &self.client_id
        } else {
            &self.peer_host
        };
        // A user that logs in by its client ID can send any user name.
        let user = if self.user_id.is_empty() {
            &self.username
        } else {
            &self.user_id
        };
        let mut hasher = DefaultHasher::new();
        TopicRowKey {
            tenant: add_to_hash(&mut hasher, (&self.chain, &self.namespace)),
            user: add_to_hash(&mut hasher, user),
            client: add_to_hash(&mut hasher, device),
            action: add_to_hash(&mut hasher, self.action),
            topic: add_to_hash(&mut hasher, &self.topic),
        }
    }
}

fn add_to_hash(hasher: &mut DefaultHasher, value: impl Hash) -> u64 {
    value.hash(hasher);
    hasher.finish()
}

/// A value for each client, action and topic. In a full table, the tenant with the most rows gives one up, and within that
/// tenant the user and then the client with the most.
pub struct TopicRows<T> {
    /// The rows are sorted by key.
    rows: Vec<TopicRow<T>>,
    max_rows: usize,
}

struct TopicRow<T> {
    key: TopicRowKey,
    last_at: Timestamp,
    value: T,
}

impl<T> TopicRows<T> {
    pub const fn new(max_rows: usize) -> Self {
        Self {
            rows: Vec::new(),
            max_rows,
        }
    }

    /// Returns the value of an existing row, and notes that it had a denial at this time.
    pub fn touch(&mut self, key: TopicRowKey, at: Timestamp) -> Option<&mut T> {
        let index = self.rows.binary_search_by_key(&key, |row| row.key).ok()?;
        let row = self.rows.get_mut(index)?;
        row.last_at = row.last_at.max(at);
        Some(&mut row.value)
    }

    /// Adds a row that [`Self::touch`] has not found, and drops one if that exceeds a limit.
    pub fn insert(&mut self, key: TopicRowKey, last_at: Timestamp, value: T) {
        let index = self.rows.partition_point(|row| row.key < key);
        self.rows.insert(index, TopicRow { key, last_at, value });
        if let Some(surplus) = self.surplus_row(key) {
            self.rows.retain(|row| row.key != surplus);
        }
    }

    fn surplus_row(&self, added: TopicRowKey) -> Option<TopicRowKey> {
        let of_client = self.rows.iter().filter(|row| row.key.action == added.action);
        if of_client.clone().count() > MAX_TOPICS_OF_CLIENT {
            return Some(of_client.min_by_key(|row| row.last_at)?.key);
        }
        if !BoundedTable::DeniedTopics.overflows(self.rows.len(), self.max_rows) {
            return None;
        }
        let of_tenant = largest_group(&self.rows, |key| key.tenant);
        let of_user = largest_group(of_tenant, |key| key.user);
        let of_action = largest_group(of_user, |key| key.action);
        Some(of_action.iter().min_by_key(|row| row.last_at)?.key)
    }

    pub fn drop_older(&mut self, max_age: Duration, now: Timestamp) {
        self.rows.retain(|row| now < row.last_at.plus(max_age));
    }

    pub fn retain(&mut self, mut keeps: impl FnMut(&T) -> bool) {
        self.rows.retain(|row| keeps(&row.value));
    }

    pub fn values(&self) -> impl Iterator<Item = &T> {
        self.rows.iter().map(|row| &row.value)
    }
}

/// Among groups of equal size, this returns the one with the oldest row.
fn largest_group<T>(rows: &[TopicRow<T>], group_of: impl Fn(TopicRowKey) -> u64) -> &[TopicRow<T>] {
    rows.chunk_by(|one, other| group_of(one.key) == group_of(other.key))
        .max_by_key(|group| (group.len(), Reverse(group.iter().map(|row| row.last_at).min())))
        .unwrap_or_default()
}
