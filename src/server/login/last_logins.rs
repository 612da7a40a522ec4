//! Collects the first login of each user on each day, and writes them in batches. A login itself must not write.

use std::collections::HashMap;
use std::hash::BuildHasher as _;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use portcullis_model::auth::{BoundedTable, BoxFuture, LastLogin, UserMatch, UserOwner};
use portcullis_model::slices::is_same_text;
use portcullis_model::tasks::run_blocking;
use portcullis_store::WriteOptions;
use portcullis_store::command::{RecordLogins, RecordedLogin};
use tokio::sync::Notify;

use super::service::LoginService;

/// This number of waiting logins starts a write before the interval has passed.
const ENOUGH: usize = 50_000;
/// Further logins are dropped. The next login of their user repeats them.
const MAX_PENDING: usize = 200_000;
/// The limits of one log entry.
const MAX_BATCH: usize = 10_000;
const MAX_BATCH_BYTES: usize = 400 << 10;

/// The size of a login in a log entry, besides its user ID.
const LOGIN_BYTES: usize = 20;

#[derive(Clone, PartialEq, Eq)]
struct WaitingLogin {
    /// A hash of the owner and the user ID. It lets a repeated login find its entry without an allocation.
    tag: u64,
    owner: Arc<UserOwner>,
    user_id: String,
    /// The revision of the user at the login.
    revision: u64,
    login: LastLogin,
}

#[derive(Default)]
struct WaitingLogins {
    by_tag: HashMap<u64, WaitingLogin>,
    /// Successive logins mostly have the same owner, and share this copy.
    last_owner: Arc<UserOwner>,
}

/// The logins of one log entry.
type Batch = Vec<WaitingLogin>;

#[derive(Default)]
pub(crate) struct LastLogins {
    waiting: Mutex<WaitingLogins>,
    has_enough: Notify,
}

impl WaitingLogins {
    fn shared_owner(&mut self, chain: &str, authenticator: &str, namespace: &str) -> Arc<UserOwner> {
        let last = &self.last_owner;
        if last.chain() != chain
            || last.authenticator_id() != authenticator
            || !is_same_text(last.namespace(), namespace)
        {
            self.last_owner = Arc::new(UserOwner::from_stored(chain, authenticator).in_namespace(namespace));
        }
        Arc::clone(&self.last_owner)
    }
}

impl LastLogins {
    pub(crate) fn add(&self, chain: &str, authenticator: &str, user: &UserMatch) {
        let Some(login) = user.new_login else { return };
        let mut waiting = self.waiting.lock();
        let hasher = waiting.by_tag.hasher();
        let tag = hasher.hash_one((chain, authenticator, &user.namespace, &user.user_id));
        if let Some(known) = waiting.by_tag.get_mut(&tag) {
            known.revision = user.revision;
            known.login = login;
            return;
        }
        if BoundedTable::UnwrittenLastLogins.overflows(waiting.by_tag.len() + 1, MAX_PENDING) {
            return;
        }

        let new = WaitingLogin {
            tag,
            owner: waiting.shared_owner(chain, authenticator, &user.namespace),
            user_id: user.user_id.clone(),
            revision: user.revision,
            login,
        };
        waiting.by_tag.insert(tag, new);
        if waiting.by_tag.len() == ENOUGH {
            self.has_enough.notify_one();
        }
    }

    /// All waiting logins, in the order of the store. So a batch changes neighbours, and each block of users is written once.
    fn batches(&self) -> Vec<Batch> {
        let mut all: Batch = self.waiting.lock().by_tag.values().cloned().collect();
        all.sort_unstable_by(|one, other| (&one.owner, &one.user_id).cmp(&(&other.owner, &other.user_id)));

        let mut batches = Vec::new();
        let mut batch = Batch::new();
        let mut bytes = 0;
        for login in all {
            if batch.len() >= MAX_BATCH || bytes > MAX_BATCH_BYTES {
                batches.push(std::mem::take(&mut batch));
                bytes = 0;
            }
            if batch.last().is_none_or(|last| last.owner != login.owner) {
                bytes += login.owner.chain().len() + login.owner.stored_id().len();
            }
            bytes += login.user_id.len() + LOGIN_BYTES;
            batch.push(login);
        }
        if !batch.is_empty() {
            batches.push(batch);
        }
        batches
    }

    /// Removes the logins of a batch, except those that a newer login has replaced meanwhile.
    fn remove(&self, written: Batch) {
        let by_tag = &mut self.waiting.lock().by_tag;
        for login in written {
            if by_tag.get(&login.tag) == Some(&login) {
                by_tag.remove(&login.tag);
            }
        }
        if by_tag.is_empty() {
            by_tag.shrink_to_fit();
        }
    }
}

impl LoginService {
    pub async fn keep_recording_logins(self: Arc<Self>, interval: Duration) {
        loop {
            let _elapsed = tokio::time::timeout(interval, self.caches.last_logins.has_enough.notified()).await;
            self.record_logins().await;
        }
    }

    /// Writes the waiting logins. After an error they wait for the next call.
    pub fn record_logins(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let caches = Arc::clone(&self.caches);
            for batch in run_blocking(move || caches.last_logins.batches()).await {
                if let Err(error) = self.cluster.write(&WriteOptions::system(), command(&batch)).await {
                    return tracing::debug!(%error, "last logins not recorded yet");
                }
                self.caches.last_logins.remove(batch);
            }
        })
    }
}

fn command(batch: &Batch) -> RecordLogins {
    let recorded = |waiting: &WaitingLogin| RecordedLogin {
        user_id: waiting.user_id.clone(),
        revision: waiting.revision,
        login: waiting.login,
    };
    let mut by_owner = Vec::new();
    for logins in batch.chunk_by(|one, other| one.owner == other.owner) {
        if let Some(first) = logins.first() {
            by_owner.push((UserOwner::clone(&first.owner), logins.iter().map(recorded).collect()));
        }
    }
    RecordLogins(by_owner)
}

#[cfg(test)]
mod tests {
    use portcullis_model::auth::encoding;

    use super::*;

    fn log_in(logins: &LastLogins, namespace: &str, user_id: &str, day: u32) {
        let user = UserMatch {
            namespace: namespace.to_owned(),
            user_id: user_id.to_owned(),
            new_login: Some(LastLogin {
                day,
                is_old_password: false,
            }),
            ..UserMatch::default()
        };
        logins.add("global", "users", &user);
    }

    #[test]
    fn batches_follow_the_order_of_the_store_and_stay_within_their_limits() {
        for (users, length, expected) in [(2 * MAX_BATCH + 1, 6, 3), (1000, 1000, 3)] {
            let logins = LastLogins::default();
            let name = |user: usize| (["", "acme"][user % 2], format!("{user:0length$}"));
            let mut names: Vec<_> = (0..users).map(name).collect();
            for (namespace, user_id) in &names {
                log_in(&logins, namespace, user_id, 1);
            }
            let commands: Vec<_> = logins.batches().iter().map(command).collect();
            assert_eq!(commands.len(), expected);
            let mut written = Vec::new();
            for command in &commands {
                assert!(encoding::encode(2, command).unwrap().len() < MAX_BATCH_BYTES + 2 * length + 100);
                for (owner, logins) in &command.0 {
                    written.extend(logins.iter().map(|login| (owner.namespace(), login.user_id.clone())));
                }
            }
            names.sort();
            assert!(written == names);
        }
    }

    #[test]
    fn a_login_during_the_write_waits_for_the_next_one() {
        let logins = LastLogins::default();
        log_in(&logins, "", "ada", 1);
        log_in(&logins, "", "bob", 1);
        let batch = logins.batches().remove(0);
        log_in(&logins, "", "ada", 2);
        logins.remove(batch);
        let left = logins.batches().concat();
        let left: Vec<_> = left.iter().map(|left| (&*left.user_id, left.login.day)).collect();
        assert_eq!(left, [("ada", 2)]);
    }
}
