//! Replaces a stored password hash after a login if the authenticator's algorithm is stronger by now.
//!
//! This runs in the background, at a bounded rate, and behind the hashes of logins. Dropped requests are harmless:
//! the next login of the user repeats them.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use portcullis_backends::CredentialCache;
use portcullis_hash::{HashError, Lane, StoredHash};
use portcullis_model::auth::{PasswordRecord, Rehasher, Secret, UserDirectory as _, UserKey};
use portcullis_store::{PasswordUpgrade, WriteOptions, command};
use tokio::sync::mpsc;
use tokio::sync::mpsc::error::TrySendError;
use tokio::time::{Interval, MissedTickBehavior, interval};

use crate::admin::AdminContext;

/// Few requests may wait, because each holds a plain password.
const MAX_WAITING: usize = 256;

/// Accepts requests from logins.
pub struct RehashQueue {
    state: Arc<RehashState>,
    requests: mpsc::Sender<RehashRequest>,
}

/// Works on the queue.
pub struct RehashWorker {
    state: Arc<RehashState>,
    requests: mpsc::Receiver<RehashRequest>,
    per_second: u32,
}

#[derive(Default)]
struct RehashState {
    /// Users that wait or are being written. Each is queued once.
    pending: Mutex<HashSet<UserKey>>,
    replaced: AtomicU64,
    dropped: AtomicU64,
}

enum RehashResult {
    Replaced,
    Kept,
    Dropped { reason: String },
}

/// A request has no `Debug`, because it holds a plain password.
struct RehashRequest {
    user: UserKey,
    revision: u64,
    password: Secret,
}

/// Creates a queue and its worker. With a rate of zero nothing is ever rehashed.
pub fn rehash_queue(per_second: u32) -> (RehashQueue, RehashWorker) {
    let state = Arc::new(RehashState::default());
    let (sender, receiver) = mpsc::channel(MAX_WAITING);
    let queue = RehashQueue {
        state: Arc::clone(&state),
        requests: sender,
    };
    let worker = RehashWorker {
        state,
        requests: receiver,
        per_second,
    };
    (queue, worker)
}

impl RehashQueue {
    /// The number of hashes that were replaced since the start.
    pub fn replaced(&self) -> u64 {
        self.state.replaced.load(Ordering::Relaxed)
    }

    /// The number of requests that were dropped since the start.
    pub fn dropped(&self) -> u64 {
        self.state.dropped.load(Ordering::Relaxed)
    }
}

impl Rehasher for RehashQueue {
    fn offer(&self, user: UserKey, revision: u64, password: &Secret) {
        if !self.state.pending.lock().insert(user.clone()) {
            return;
        }
        let request = RehashRequest {
            user,
            revision,
            password: password.clone(),
        };
        match self.requests.try_send(request) {
            Ok(()) => {}
            Err(TrySendError::Full(request)) => self.state.finish(
                &request.user,
                RehashResult::Dropped {
                    reason: "the queue is full".into(),
                },
            ),
            // The rate is zero, or the node is stopping.
            Err(TrySendError::Closed(request)) => self.state.finish(&request.user, RehashResult::Kept),
        }
    }
}

impl RehashState {
    fn finish(&self, user: &UserKey, result: RehashResult) {
        self.pending.lock().remove(user);
        match result {
            RehashResult::Replaced => {
                self.replaced.fetch_add(1, Ordering::Relaxed);
            }
            RehashResult::Kept => {}
            RehashResult::Dropped { reason } => {
                self.dropped.fetch_add(1, Ordering::Relaxed);
                let chain = &user.chain;
                let authenticator = &user.authenticator;
                tracing::debug!(chain, authenticator, reason, "password not rehashed");
            }
        }
    }
}

impl RehashWorker {
    /// Runs until the queue is dropped.
    pub async fn run(&mut self, context: &AdminContext, passwords: &CredentialCache) {
        // After a panic, the user of the interrupted request would never be queued again.
        self.state.pending.lock().clear();
        let Some(pace) = Duration::from_secs(1).checked_div(self.per_second) else {
            return;
        };
        let mut ticks = interval(pace);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while let Some(request) = self.requests.recv().await {
            let result = rehash(context, passwords, &request, &mut ticks).await;
            self.state.finish(&request.user, result);
        }
    }
}

/// Replaces the hash if it is weaker than the authenticator's algorithm, which may have changed since the login.
async fn rehash(
    context: &AdminContext,
    passwords: &CredentialCache,
    request: &RehashRequest,
    ticks: &mut Interval,
) -> RehashResult {
    let UserKey {
        chain,
        authenticator,
        user_id,
    } = &request.user;
    let record = context.store.authenticator(&request.user.owner().authenticator());
    let algorithm = record.and_then(|record| {
        portcullis_backends::ParsedSettings::stored(&record)
            .password_algorithm()
            .cloned()
    });
    let (Some(user), Some(algorithm)) = (context.store.user(chain, authenticator, user_id), algorithm) else {
        return RehashResult::Kept;
    };
    let is_weaker = StoredHash::parse(user.password.expose()).is_ok_and(|stored| stored.is_weaker_than(&algorithm));
    if user.revision != request.revision || !is_weaker {
        return RehashResult::Kept;
    }

    ticks.tick().await;
    let hashed = context
        .hasher
        .hash_in(Lane::Background, &algorithm, request.password.expose());
    let password = match hashed.await {
        Ok(hash) => PasswordRecord::new(hash),
        // The old algorithm accepts longer passwords than the new one.
        Err(HashError::TooLong { .. }) => return RehashResult::Kept,
        Err(error) => {
            return RehashResult::Dropped {
                reason: error.to_string(),
            };
        }
    };
    passwords.add_new_hash(password.expose(), request.password.expose());
    let command = command::UpgradePasswords {
        owner: request.user.owner(),
        upgrades: vec![PasswordUpgrade {
            user_id: user_id.clone(),
            if_revision: request.revision,
            password,
        }],
    };
    let written = context.cluster.write(&WriteOptions::system(), command).await;
    match written {
        Ok(_) => RehashResult::Replaced,
        Err(error) => RehashResult::Dropped {
            reason: error.to_string(),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user(user_id: &str) -> UserKey {
        UserKey {
            chain: "global".into(),
            authenticator: "main".into(),
            user_id: user_id.into(),
        }
    }

    fn offer(queue: &RehashQueue, user_id: &str) {
        queue.offer(user(user_id), 3, &Secret::new("pw"));
    }

    fn waiting(worker: &mut RehashWorker) -> Vec<String> {
        let requests = std::iter::from_fn(|| worker.requests.try_recv().ok());
        requests.map(|request| request.user.user_id).collect()
    }

    #[test]
    fn a_user_is_queued_once_until_its_hash_is_written() {
        let (queue, mut worker) = rehash_queue(20);
        for user_id in ["ann", "bob", "ann"] {
            offer(&queue, user_id);
        }
        assert_eq!(waiting(&mut worker), ["ann", "bob"]);
        offer(&queue, "ann");
        assert_eq!(waiting(&mut worker), [""; 0]);
        worker.state.finish(&user("ann"), RehashResult::Replaced);
        offer(&queue, "ann");
        assert_eq!(waiting(&mut worker), ["ann"]);
        assert_eq!((queue.replaced(), queue.dropped()), (1, 0));
    }

    #[test]
    fn a_full_queue_drops_requests_and_accepts_them_later() {
        let (queue, mut worker) = rehash_queue(20);
        for number in 0..=MAX_WAITING {
            offer(&queue, &format!("user-{number}"));
        }
        assert_eq!((queue.replaced(), queue.dropped()), (0, 1));
        assert_eq!(waiting(&mut worker).len(), MAX_WAITING);
        let dropped = format!("user-{MAX_WAITING}");
        offer(&queue, &dropped);
        assert_eq!(waiting(&mut worker), [dropped]);
    }

    #[test]
    fn without_a_worker_no_password_is_kept() {
        let (queue, worker) = rehash_queue(0);
        drop(worker);
        offer(&queue, "ann");
        assert!(queue.state.pending.lock().is_empty());
        assert_eq!((queue.replaced(), queue.dropped()), (0, 0));
    }
}
