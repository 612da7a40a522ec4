//! Collects the first login of each user on each day, and writes them in batches. A login itself must not write.

use std::collections::HashMap;
use std::hash::BuildHasher as _;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use portcullis_model::auth::{BoxFuture, UserMatch, UserOwner};
use portcullis_model::tasks::run_blocking;
use portcullis_store::WriteOptions;
use portcullis_store::command::{RecordLogins, RecordedLogin};
use tokio::sync::Notify;

use super::service::LoginService;

/// So many are written before the interval has passed.
const ENOUGH: usize = 50_000;
/// Further ones are dropped. The next login of their user repeats them.
const MAX_PENDING: usize = 200_000;
/// Of one log entry.
const MAX_BATCH: usize = 10_000;
const MAX_BATCH_BYTES: usize = 400 << 10;

/// By a hash of the user, so that a repeated login allocates nothing.
type Pending = HashMap<u64, (Arc<UserOwner>, RecordedLogin)>;
/// The logins of one log entry, each with its key in [`Pending`].
type Batch = Vec<(u64, Arc<UserOwner>, RecordedLogin)>;

#[derive(Default)]
pub(super) struct LastLogins {
    pending: Mutex<(Pending, Arc<UserOwner>)>,
    has_enough: Notify,
}

impl LastLogins {
    pub(super) fn add(&self, chain: &str, authenticator: &str, user: &UserMatch) {
        let Some(login) = user.new_login else { return };
        let (pending, owner) = &mut *self.lock();
        let tag = pending
            .hasher()
            .hash_one((chain, authenticator, &user.namespace, &user.user_id));
        if let Some((_, known)) = pending.get_mut(&tag) {
            (known.1, known.2) = (user.revision, login);
        } else if pending.len() < MAX_PENDING {
            if (owner.chain(), owner.authenticator_id(), owner.namespace()) != (chain, authenticator, &user.namespace) {
                *owner = UserOwner::from_stored(chain, authenticator)
                    .in_namespace(&user.namespace)
                    .into();
            }
            pending.insert(
                tag,
                (
                    Arc::clone(owner),
                    RecordedLogin(user.user_id.clone(), user.revision, login),
                ),
            );
            if pending.len() == ENOUGH {
                self.has_enough.notify_one();
            }
        }
    }

    /// All waiting logins, in the order of the store. So a batch changes neighbours, and each block of users is written once.
    fn batches(&self) -> Vec<Batch> {
        let copy = |(tag, (owner, login)): (&u64, &(_, RecordedLogin))| (*tag, Arc::clone(owner), login.clone());
        let mut all: Batch = self.lock().0.iter().map(copy).collect();
        all.sort_unstable_by(|(_, one, login), (_, other, next)| (one, &login.0).cmp(&(other, &next.0)));
        let mut batches = Vec::<Batch>::new();
        let mut bytes = 0;
        for (tag, owner, login) in all {
            let own_bytes = login.0.len() + 20;
            let owner_bytes = owner.chain().len() + owner.stored_id().len();
            match batches.last_mut() {
                Some(batch) if batch.len() < MAX_BATCH && bytes <= MAX_BATCH_BYTES => {
                    let has_owner = batch.last().is_some_and(|(_, last, _)| *last == owner);
                    bytes += own_bytes + if has_owner { 0 } else { owner_bytes };
                    batch.push((tag, owner, login));
                }
                _ => {
                    bytes = own_bytes + owner_bytes;
                    batches.push(vec![(tag, owner, login)]);
                }
            }
        }
        batches
    }

    fn remove(&self, written: Batch) {
        let pending = &mut self.lock().0;
        for (tag, _, login) in written {
            if pending.get(&tag).is_some_and(|(_, newest)| *newest == login) {
                pending.remove(&tag);
            }
        }
        if pending.is_empty() {
            pending.shrink_to_fit();
        }
    }

    fn lock(&self) -> MutexGuard<'_, (Pending, Arc<UserOwner>)> {
        self.pending.lock()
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
    let by_owner = batch.chunk_by(|(_, one, _), (_, other, _)| one == other);
    let by_owner = by_owner.filter_map(|same| {
        let logins = same.iter().map(|(.., login)| login.clone()).collect();
        Some((UserOwner::clone(&same.first()?.1), logins))
    });
    RecordLogins(by_owner.collect())
}

#[cfg(test)]
mod tests {
    use portcullis_model::auth::{LastLogin, encoding};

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
                    written.extend(logins.iter().map(|login| (owner.namespace(), login.0.clone())));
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
        let left: Vec<_> = left.iter().map(|(.., login)| (&*login.0, login.2.day)).collect();
        assert_eq!(left, [("ada", 2)]);
    }
}
