//! What nodes remember of logins and copy from each other: verified passwords, wrong ones, and the rules of tokens and backends.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::{join, join_all};
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::grants::Grants;
use super::last_logins::LastLogins;
use super::removals::Removals;
use crate::auth::{AuthenticatorKey, BoxFuture, CachePages, Clock, GuessCursor};
use crate::backends::{CredentialCache, GuessLimiter};
use crate::cluster::{CacheCursor, Cluster, request};

/// How often a node asks the others for new entries, and how long it waits for a page.
const INTERVAL: Duration = Duration::from_secs(1);
/// Limits one round of copying, and so the delay of a node's start.
const ROUND_TIMEOUT: Duration = Duration::from_secs(10);

/// The caches of this node.
pub struct LoginCaches {
    pub guesses: Arc<GuessLimiter>,
    pub(super) grants: Grants,
    pub(super) removals: Removals,
    pub(super) last_logins: LastLogins,
    passwords: Arc<CredentialCache>,
    /// Random for each start.
    run: u64,
    is_filled: AtomicBool,
    clock: Arc<dyn Clock>,
}

impl LoginCaches {
    pub fn new(passwords: Arc<CredentialCache>, guesses: Arc<GuessLimiter>, clock: Arc<dyn Clock>) -> Self {
        Self {
            guesses,
            grants: Grants::new(),
            removals: Removals::default(),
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

    /// The number of verified passwords and of clients with rules.
    pub fn counts(&self) -> (usize, usize) {
        (self.passwords.verified.count(), self.grants.0.count())
    }

    /// Withdraws the rights that logins at this authenticator have given. These clients are denied until they log in again.
    pub fn revoke(&self, authenticator: &AuthenticatorKey) {
        self.grants.revoke(authenticator, self.clock.now());
    }

    /// The next entries for another node.
    pub fn pages(&self, cursor: CacheCursor) -> CachePages {
        let (grants, passwords) = if cursor.run == self.run {
            (cursor.grants, cursor.passwords)
        } else {
            (0, 0)
        };
        let with_copies = !cursor.has_copies;
        CachePages {
            run: self.run,
            grants: self.grants.0.page(grants, with_copies),
            passwords: self
                .passwords
                .is_shared
                .then(|| self.passwords.verified.page(passwords, with_copies)),
        }
    }

    /// Copies all entries of the other nodes once, and then their new ones every second.
    pub fn keep_copying(self: Arc<Self>, cluster: Cluster) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            cluster.caught_up().await;
            let mut cursors = BTreeMap::<u64, (CacheCursor, GuessCursor)>::new();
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
                let copies = cursors.iter_mut().map(|(id, (caches, guesses))| {
                    join(
                        self.copy_from(&cluster, *id, caches),
                        self.copy_guesses(&cluster, *id, guesses),
                    )
                });
                join_all(copies).await;
                if !self.is_filled.swap(true, Ordering::AcqRel) {
                    cluster.update_readiness();
                }
            }
        })
    }

    /// A node of release 0.1.0 answers with an error.
    async fn copy_guesses(&self, cluster: &Cluster, node: u64, cursor: &mut GuessCursor) {
        let (started, mut has_more) = (Instant::now(), true);
        while has_more && started.elapsed() < ROUND_TIMEOUT {
            let request = request::ReadGuesses { cursor: *cursor };
            let Some((_, Ok(page))) = cluster.send_to(Some(node), request, INTERVAL).await.pop() else {
                return;
            };
            (*cursor, has_more) = (page.next, page.has_more);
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
            (cursor.run, cursor.grants) = (pages.run, pages.grants.next);
            self.grants.0.merge(pages.grants, self.clock.now());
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
