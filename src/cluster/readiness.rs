//! Whether this node answers logins.

use std::sync::Weak;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use portcullis_model::auth::{BoxFuture, KeyRing as _};
use tokio::sync::{SetOnce, watch};

use super::background::ticks_every;
use super::error::ClusterError;
use super::handle::{Cluster, Inner};

const CHECK_INTERVAL: Duration = Duration::from_millis(250);

pub(super) struct ReadinessState {
    /// The result of the last check.
    pub(super) is_ready: watch::Sender<bool>,
    /// This is set when the node first catches up with a leader after its start.
    pub(super) caught_up: SetOnce<()>,
    is_stopping: AtomicBool,
}

impl ReadinessState {
    pub(super) fn new() -> Self {
        Self {
            is_ready: watch::Sender::new(false),
            caught_up: SetOnce::new(),
            is_stopping: AtomicBool::new(false),
        }
    }
}

impl Cluster {
    /// `Ok` if this node answers logins: it is a member, has caught up since its start, is not stale and is not stopping.
    pub fn ready(&self) -> Result<(), ClusterError> {
        self.serving()?;
        self.check_fresh().map_err(|error| ClusterError::NotReady(error.why))
    }

    /// Like [`Cluster::ready`], but the node may be stale. A quorum can still confirm a read then.
    pub(super) fn serving(&self) -> Result<(), ClusterError> {
        // Every login calls this. The reason is worked out only if there is one.
        if *self.inner.readiness.is_ready.borrow() {
            return Ok(());
        }
        self.inner.check_serving()
    }

    /// Returns a channel that follows [`Cluster::ready`].
    pub fn watch_ready(&self) -> watch::Receiver<bool> {
        self.inner.readiness.is_ready.subscribe()
    }

    /// Waits until this node has caught up with a leader for the first time since its start.
    pub async fn caught_up(&self) {
        self.inner.readiness.caught_up.wait().await;
    }

    /// Checks at once whether this node is ready, instead of at the next probe.
    pub fn update_readiness(&self) {
        self.inner.update_readiness();
    }

    /// Before a stop: makes this node not ready, and hands leadership over if it leads.
    pub fn step_down(&self, timeout: Duration) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.inner.readiness.is_stopping.store(true, Ordering::Release);
            self.inner.update_readiness();
            let raft = &self.inner.raft;
            let status = raft.status();
            if status.leader != Some(self.inner.node_id) || status.membership.voters.len() < 2 {
                return;
            }
            match tokio::time::timeout(timeout, raft.transfer_leadership(None, timeout)).await {
                Ok(Ok(leader)) => tracing::info!(leader, "leadership handed over"),
                Ok(Err(error)) => {
                    tracing::warn!(%error, "leadership not handed over; the other nodes will elect a leader")
                }
                Err(_) => tracing::warn!("leadership not handed over in time; the other nodes will elect a leader"),
            }
        })
    }
}

/// Updates the readiness until the cluster is dropped. A node becomes stale without any event.
pub(super) async fn keep_checking(inner: Weak<Inner>) {
    let mut ticks = ticks_every(CHECK_INTERVAL);
    loop {
        ticks.tick().await;
        let Some(inner) = inner.upgrade() else { return };
        inner.update_readiness();
    }
}

impl Inner {
    pub(super) fn update_readiness(&self) {
        // The check runs under the lock of the channel, so that a check that began before a stop cannot make the node ready again.
        self.readiness.is_ready.send_if_modified(|is_ready| {
            let checked = self.check_ready();
            let has_changed = *is_ready != checked.is_ok();
            *is_ready = checked.is_ok();
            match checked {
                Ok(()) if has_changed => tracing::info!("node ready"),
                Err(why) if has_changed => tracing::info!(%why, "node not ready"),
                _ => {}
            }
            has_changed
        });
    }

    /// Why this node answers no logins; empty if it does.
    pub(super) fn not_ready_reason(&self) -> String {
        self.check_ready().err().map(ClusterError::why).unwrap_or_default()
    }

    fn check_ready(&self) -> Result<(), ClusterError> {
        self.check_serving()?;
        self.check_fresh().map_err(|error| ClusterError::NotReady(error.why))
    }

    fn check_serving(&self) -> Result<(), ClusterError> {
        self.initialized()?;
        let raft = &self.raft;
        let why = if self.readiness.is_stopping.load(Ordering::Acquire) {
            "it is stopping".to_owned()
        } else if self.store.is_retired(self.node_id) {
            "it was removed from the cluster".to_owned()
        } else if let Some(lost) = raft.lost_entries() {
            lost.to_string()
        } else if !raft.status().membership.members.contains_key(&self.node_id) {
            let address = &self.addresses.peer;
            self.last_refusal.explain(&format!(
                "it is not a member of the cluster yet; if this lasts, check that the leader reaches `{address}` (`peer.advertise`)"
            ))
        } else if !self.reads.confirmed_at.exists() {
            self.last_refusal
                .explain("since its start it has not caught up with a leader that has a quorum; a majority of the voters must run")
        } else if !self.store.has_operators() {
            "the cluster has no admin yet".to_owned()
        } else if self.store.shared_keys().is_none() {
            self.open_keys()?;
            "the cluster has no keys yet".to_owned()
        } else if !self.services.has_caches() {
            "it is copying the caches of the other nodes".to_owned()
        } else {
            return Ok(());
        };
        Err(ClusterError::NotReady(why))
    }
}
