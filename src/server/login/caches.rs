//! What nodes remember of logins and copy from each other: verified passwords, wrong ones, and who the clients are.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::{join, join_all};
use portcullis_backends::{CredentialCache, GuessLimiter};
use portcullis_cluster::{CacheCursor, Cluster, request};
use portcullis_model::auth::{AuthenticatorKey, BoxFuture, CachePages, Clock, GuessCursor};
use portcullis_model::tasks::run_blocking;
use portcullis_store::Store;
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::last_logins::LastLogins;
use super::login_copies::LoginSources;
use super::saved::SavedLogins;
use crate::permissions::LoginMemory;
use crate::telemetry::RememberedCounts;

/// How often a node asks the others for new entries, and how long it waits for a page.
pub(super) const INTERVAL: Duration = Duration::from_secs(1);
/// Limits one round of copying, and so the delay of a node's start.
pub(super) const ROUND_TIMEOUT: Duration = Duration::from_secs(10);

/// How often a node that starts checks whether it has the keys of the cluster.
const KEY_INTERVAL: Duration = Duration::from_millis(20);

/// The caches of this node.
pub struct LoginCaches {
    pub guesses: Arc<GuessLimiter>,
    pub(crate) memory: LoginMemory,
    pub(super) login_sources: LoginSources,
    pub(super) saved: SavedLogins,
    pub(super) last_logins: LastLogins,
    passwords: Arc<CredentialCache>,
    /// A random number that identifies this process.
    pub(super) run: u64,
    is_filled: AtomicBool,
    pub(super) clock: Arc<dyn Clock>,
}

/// How far this node has copied the caches of another.
#[derive(Clone, Copy, Default)]
struct NodeCursors {
    caches: CacheCursor,
    guesses: GuessCursor,
}

impl LoginCaches {
    pub fn new(
        passwords: Arc<CredentialCache>,
        guesses: Arc<GuessLimiter>,
        saved: SavedLogins,
        clock: Arc<dyn Clock>,
    ) -> Self {
        Self {
            guesses,
            memory: LoginMemory::default(),
            login_sources: LoginSources::default(),
            saved,
            last_logins: LastLogins::default(),
            passwords,
            run: uuid::Uuid::new_v4().as_u64_pair().1,
            is_filled: AtomicBool::new(false),
            clock,
        }
    }

    /// Whether this node has asked the others for their entries since its start.
    pub fn is_filled(&self) -> bool {
        self.is_filled.load(Ordering::Acquire)
    }

    /// The number of verified passwords and of remembered logins.
    pub fn counts(&self) -> RememberedCounts {
        RememberedCounts {
            passwords: self.passwords.verified.count(),
            logins: self.memory.table.count() + self.memory.grants.0.count(),
        }
    }

    /// Withdraws the grants that logins at this authenticator have given before there were tickets. These clients are denied until they log in again.
    pub fn revoke(&self, authenticator: &AuthenticatorKey) {
        self.memory.grants.revoke(authenticator, self.clock.now());
    }

    /// The next entries for another node.
    pub fn pages(&self, mut cursor: CacheCursor) -> CachePages {
        // Positions begin at 0 again after a restart.
        if cursor.run != self.run {
            cursor.grants = 0;
            cursor.passwords = 0;
        }
        let with_copies = !cursor.has_copies;
        CachePages {
            run: self.run,
            grants: self.memory.grants.0.page(cursor.grants, with_copies),
            passwords: self
                .passwords
                .is_shared
                .then(|| self.passwords.verified.page(cursor.passwords, with_copies)),
        }
    }

    /// Loads what this node has saved, and copies all entries of the other nodes once. Then copies their new ones every second.
    pub fn keep_copying(self: Arc<Self>, cluster: Cluster, store: Store) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            cluster.caught_up().await;
            self.load_when_unsealed(&cluster, &store).await;
            let mut cursors = BTreeMap::<u64, NodeCursors>::new();
            let mut ticks = interval(INTERVAL);
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            loop {
                ticks.tick().await;
                let others = cluster
                    .membership()
                    .members
                    .into_keys()
                    .filter(|id| *id != cluster.node_id());
                cursors = others
                    .map(|id| (id, cursors.get(&id).copied().unwrap_or_default()))
                    .collect();
                let nodes: Vec<_> = cursors.keys().copied().collect();
                let copies = cursors.iter_mut().map(|(id, NodeCursors { caches, guesses })| {
                    join(
                        self.copy_from(&cluster, *id, caches),
                        self.copy_guesses(&cluster, *id, guesses),
                    )
                });
                join(join_all(copies), self.copy_logins(&cluster, &store, &nodes)).await;
                if !self.is_filled.swap(true, Ordering::AcqRel) {
                    cluster.update_readiness();
                }
            }
        })
    }

    /// The file needs the id of the cluster and its keys, and so does a node that is to be ready.
    async fn load_when_unsealed(self: &Arc<Self>, cluster: &Cluster, store: &Store) {
        let mut ticks = interval(KEY_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            if let Some(id) = cluster.cluster_id() {
                self.memory.join_cluster(&id);
            }
            let caches = Arc::clone(self);
            let store = store.clone();
            if run_blocking(move || caches.load(&store)).await {
                return;
            }
        }
    }

    /// A node of release 0.1.0 answers with an error.
    async fn copy_guesses(&self, cluster: &Cluster, node: u64, cursor: &mut GuessCursor) {
        let started = Instant::now();
        let mut has_more = true;
        while has_more && started.elapsed() < ROUND_TIMEOUT {
            let request = request::ReadGuesses { cursor: *cursor };
            let Some((_, Ok(page))) = cluster.send_to(Some(node), request, INTERVAL).await.pop() else {
                return;
            };
            *cursor = page.next;
            has_more = page.has_more;
            self.guesses.merge(page.events);
        }
    }

    /// After an error, the next round continues at the same position.
    async fn copy_from(&self, cluster: &Cluster, node: u64, cursor: &mut CacheCursor) {
        let started = Instant::now();
        while started.elapsed() < ROUND_TIMEOUT {
            let mut responses = cluster
                .send_to(Some(node), request::ReadCaches { cursor: *cursor }, INTERVAL)
                .await;
            let Some((_, Ok(pages))) = responses.pop() else {
                return;
            };
            let mut has_more = pages.grants.has_more;
            cursor.run = pages.run;
            cursor.grants = pages.grants.next;
            self.memory.grants.0.merge(pages.grants, self.clock.now());
            if let Some(page) = pages.passwords {
                cursor.passwords = page.next;
                if self.passwords.is_shared {
                    has_more |= page.has_more;
                    self.passwords.verified.merge(page, self.clock.now());
                }
            }
            if !has_more {
                cursor.has_copies = true;
                return;
            }
        }
    }
}
