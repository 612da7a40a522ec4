//! What nodes remember of logins and copy from each other: verified passwords, wrong ones, and who the clients are.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::join;
use parking_lot::Mutex;
use portcullis_backends::{CredentialCache, GuessLimiter};
use portcullis_cluster::Cluster;
use portcullis_model::auth::{AuthenticatorKey, BoxFuture, Clock, Instant, Origin};
use portcullis_model::tasks::run_blocking;
use portcullis_store::Store;
use tokio::time::{MissedTickBehavior, interval};

use super::last_logins::LastLogins;

use super::copies::{ClusterLinks, Peers};
use super::copy_age::CopyAge;
use super::readmissions::Windows;
use super::saved::SavedLogins;
use crate::permissions::{LoginMemory, LoginTable};
use crate::telemetry::RememberedCounts;

/// How often a node that starts checks whether it has the keys of the cluster.
const KEY_INTERVAL: Duration = Duration::from_millis(20);

/// The caches of this node.
pub struct LoginCaches {
    pub guesses: Arc<GuessLimiter>,
    pub copy_age: CopyAge,
    pub(crate) memory: LoginMemory,
    pub(super) peers: Peers,
    pub(super) saved: SavedLogins,
    pub(crate) last_logins: LastLogins,
    pub(super) readmission_windows: Windows,
    pub passwords: Arc<CredentialCache>,
    /// Identifies this process.
    pub(crate) run: Origin,
    /// The revision at which this process has begun to serve.
    pub(super) first_revision: OnceLock<u64>,
    is_filled: AtomicBool,
    /// The node has read the others to their end since its start. With a large table, it is ready long before.
    pub(super) has_all_logins: AtomicBool,
    pub(super) displaced_at: Mutex<Option<Instant>>,
    pub(super) clock: Arc<dyn Clock>,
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
            copy_age: CopyAge::default(),
            memory: LoginMemory::default(),
            peers: Peers::default(),
            saved,
            last_logins: LastLogins::default(),
            readmission_windows: Windows::default(),
            passwords,
            // The lower half of a UUID has its highest bit set, so it is no reserved origin.
            run: Origin(uuid::Uuid::new_v4().as_u64_pair().1),
            first_revision: OnceLock::new(),
            is_filled: AtomicBool::new(false),
            has_all_logins: AtomicBool::new(false),
            displaced_at: Mutex::default(),
            clock,
        }
    }

    /// Limits the memory of the remembered logins.
    #[must_use]
    pub fn with_table_bytes(mut self, bytes: usize) -> Self {
        self.memory.table = LoginTable::with_limit(bytes);
        self
    }

    /// Whether this node has asked the others for their entries since its start.
    pub fn is_filled(&self) -> bool {
        self.is_filled.load(Ordering::Acquire)
    }

    /// The number of verified passwords and of remembered logins.
    pub fn counts(&self) -> RememberedCounts {
        RememberedCounts {
            passwords: self.passwords.verified.count(),
            displaced_logins: self.memory.table.displaced(),
            logins: self.memory.table.count() + self.memory.grants.0.count(),
        }
    }

    /// Withdraws the grants that logins at this authenticator have given before there were tickets. These clients are denied until they log in again.
    pub fn revoke(&self, authenticator: &AuthenticatorKey) {
        self.memory.grants.revoke(authenticator, self.clock.now());
    }

    /// Loads what this node has saved, and copies all entries of the other nodes once. Then copies their new ones every second.
    pub fn keep_copying(self: Arc<Self>, cluster: Cluster, store: Store) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            cluster.caught_up().await;
            self.load_when_unsealed(&cluster, &store).await;
            let links = ClusterLinks {
                cluster: &cluster,
                store: &store,
            };
            let become_ready = async {
                self.wait_for_first_copies(&links).await;
                self.is_filled.store(true, Ordering::Release);
                cluster.update_readiness();
                self.wait_for_all_logins().await;
            };
            join(self.copy_from_all(&links), become_ready).await;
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
}
