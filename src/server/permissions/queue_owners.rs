//! Remembers who has declared each queue that RabbitMQ has named, because RabbitMQ does not say so in later questions.
//!
//! The owners are entries in the table of remembered logins, so the nodes copy and save them in the same way. The key of an entry has
//! a bucket in place of the names, and the user in place of the operator. The table's limit on namesakes then limits the queues of
//! each user, and a user with many queues displaces only its own.

use std::time::Duration;

use portcullis_model::auth::encoding::{decode_frame, encode_frame};
use portcullis_model::auth::{Credentials, LoginEntry, LoginEntryKey, Timestamp};
use serde::{Deserialize, Serialize};

use super::client::{Client, StoreView};
use super::remembered::{KEPT_FOR, identity_of};
use super::table::{LoginTable, digest};
use crate::legacy::permissions::is_guess_in_force;

/// Each bucket holds 16 queues of a user.
const BUCKETS: u64 = 4096;
/// The entry of a queue that is in use is written again this often, so that unused queues are forgotten first.
const RENEWED_AFTER: Duration = Duration::from_secs(60);

/// A queue with a random name that the broker has chosen.
#[derive(Clone, Copy)]
pub(crate) struct ServerNamedQueue<'a> {
    pub(crate) vhost: &'a str,
    pub(crate) name: &'a str,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum QueueOwner {
    ThisClient,
    AnotherClient,
    Unknown,
}

/// The bytes of an entry, in format 1.
#[derive(Serialize, Deserialize)]
struct StoredOwner {
    declared_at: Timestamp,
    /// The identity of each client that the declaration can have come from.
    identities: Vec<u64>,
}

/// A client that asks for a queue.
pub(crate) struct QueueClaim {
    key: LoginEntryKey,
    identities: Vec<u64>,
    /// When the client's namespace was last deleted. Older queues have belonged to an earlier tenant.
    deleted_at: Option<Timestamp>,
}

/// Whether queues can be in use that were declared under a release which did not record their owners.
pub(crate) fn expects_queues_without_owner(view: StoreView<'_>) -> bool {
    is_guess_in_force(view)
}

impl QueueClaim {
    /// `clients` are all that the sent names can mean.
    fn new(queue: ServerNamedQueue<'_>, sent: &Credentials, clients: &[Client]) -> Self {
        let number = u64::from_le_bytes(digest(&[queue.vhost.as_bytes(), queue.name.as_bytes()]));
        let user = digest(&[sent.namespace.name.as_bytes(), sent.username.as_bytes()]);
        let key = LoginEntryKey {
            // The digests of logins and tickets have another number of parts, so they never equal this one.
            names: digest(&[b"queues", &(number % BUCKETS).to_le_bytes()]),
            operator: u64::from_le_bytes(user),
            client: number,
        };
        Self {
            key,
            identities: clients.iter().map(identity_of).collect(),
            deleted_at: None,
        }
    }

    /// The claim of clients whose namespace can have had an earlier tenant.
    pub(crate) fn in_store(queue: ServerNamedQueue<'_>, view: StoreView<'_>, clients: &[Client]) -> Self {
        let deletions = clients
            .iter()
            .filter_map(|client| view.store.namespace_deletion(&client.namespace));
        Self {
            deleted_at: deletions.map(|deletion| deletion.moment.at).max(),
            ..Self::new(queue, view.sent, clients)
        }
    }

    /// Finds the owner of the queue. If that is this client, the table keeps the queue for longer.
    pub(crate) fn check(&self, table: &LoginTable, now: Timestamp) -> QueueOwner {
        let mut entries = table.find(self.key.names, None, now);
        entries.retain(|entry| entry.key.client == self.key.client);
        // Nodes that could not reach each other can have recorded different owners.
        let owners = entries.into_iter().filter_map(|entry| {
            let (owner, _): (StoredOwner, _) = decode_frame(&entry.bytes).ok()?;
            Some((owner, entry))
        });
        let Some((owner, entry)) = owners.min_by_key(|(owner, _)| owner.declared_at) else {
            return QueueOwner::Unknown;
        };
        // The holder of a token can log in with the user name of another client.
        let is_same_client = self
            .identities
            .iter()
            .all(|identity| owner.identities.contains(identity));
        if entry.key != self.key || !is_same_client || Some(owner.declared_at) <= self.deleted_at {
            return QueueOwner::AnotherClient;
        }
        if entry.written_at.plus(RENEWED_AFTER) <= now {
            table.put(self.entry(entry.bytes, now), now);
        }
        QueueOwner::ThisClient
    }

    /// Records this client as the owner, and returns the entry for the other nodes.
    pub(crate) fn record(&self, table: &LoginTable, now: Timestamp) -> Option<LoginEntry> {
        let owner = StoredOwner {
            declared_at: now,
            identities: self.identities.clone(),
        };
        let entry = self.entry(encode_frame(&owner).ok()?, now);
        table.put(entry.clone(), now);
        Some(entry)
    }

    fn entry(&self, bytes: Vec<u8>, now: Timestamp) -> LoginEntry {
        LoginEntry {
            key: self.key,
            bytes,
            written_at: now,
            kept_until: now.plus(KEPT_FOR),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn claim(username: &str, name: &str) -> QueueClaim {
        let sent = Credentials {
            username: username.to_owned(),
            ..Credentials::default()
        };
        let queue = ServerNamedQueue { vhost: "/", name };
        QueueClaim::new(queue, &sent, &[Client::without_login("global", "")])
    }

    #[test]
    fn a_user_with_many_queues_displaces_only_its_own_unused_ones() {
        let table = LoginTable::default();
        let of_ada = claim("ada", "a");
        let mut now = Timestamp(0);
        of_ada.record(&table, now);
        let in_same_bucket = |number| {
            let mut of_bob = claim("bob", &format!("b{number}"));
            of_bob.key.names = of_ada.key.names;
            of_bob
        };
        for number in 0..100 {
            now = now.plus(RENEWED_AFTER);
            in_same_bucket(number).record(&table, now);
            assert_eq!(in_same_bucket(0).check(&table, now), QueueOwner::ThisClient);
        }
        assert_eq!(table.count(), 1 + 16);
        assert_eq!(in_same_bucket(1).check(&table, now), QueueOwner::Unknown);
        assert_eq!(of_ada.check(&table, now), QueueOwner::ThisClient);
    }

    #[test]
    fn the_first_of_two_recorded_owners_keeps_the_queue() {
        let table = LoginTable::default();
        claim("bob", "q").record(&table, Timestamp(2));
        claim("ada", "q").record(&table, Timestamp(1));
        let later = Timestamp(2).plus(RENEWED_AFTER);
        assert_eq!(claim("ada", "q").check(&table, later), QueueOwner::ThisClient);
        assert_eq!(claim("bob", "q").check(&table, later), QueueOwner::AnotherClient);
    }
}
