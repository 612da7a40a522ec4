//! The clients that have logged in with a name.

use std::time::Duration;

use parking_lot::Mutex;
use portcullis_model::auth::{BoundedTable, GuessEvent, Timestamp};

use super::tables::{Shards, Times};

const KNOWN_FOR: Duration = Duration::from_secs(30 * 24 * 3600);
/// A login renews its entry at most this often, so that most logins write nothing.
const RENEWED_AFTER: Duration = Duration::from_secs(3600);
/// A hash table of 65,536 slots holds this many entries: 3,670,016 in all shards. A client takes one for its ID and one for its network.
const MAX_IN_SHARD: usize = 57_344;

#[derive(Default)]
pub(super) struct KnownClients {
    shards: Shards<Mutex<Times<MAX_IN_SHARD>>>,
}

impl KnownClients {
    /// The last recorded login, if the client is known.
    pub(super) fn last_login(&self, client: u64, now: Timestamp) -> Option<Timestamp> {
        let last = self.shards.of(client).lock().get(client);
        last.filter(|at| now < at.plus(KNOWN_FOR))
    }

    pub(super) fn add(&self, client: u64, at: Timestamp) {
        self.shards
            .of(client)
            .lock()
            .raise(BoundedTable::KnownClientsOfShard, client, at);
    }

    /// The count includes expired entries, which stay until their room is needed.
    pub(super) fn count(&self) -> usize {
        self.shards.iter().map(|shard| shard.lock().by_tag.len()).sum()
    }

    pub(super) fn copy_shard(&self, shard: u64, events: &mut Vec<GuessEvent>) {
        let clients = self.shards.of(shard).lock();
        events.extend(
            clients
                .by_tag
                .iter()
                .map(|(&client, &at)| GuessEvent::Known { client, at }),
        );
    }
}

pub(super) fn needs_renewal(last_login: Option<Timestamp>, now: Timestamp) -> bool {
    last_login.is_none_or(|at| at.plus(RENEWED_AFTER) <= now)
}
