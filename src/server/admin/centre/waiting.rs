//! Holds the index of a centre, and wakes the sites whose scope has changed. One task does that for all of them.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use portcullis_backends::Reconciler;
use portcullis_model::auth::AuthenticatorFeed as _;
use portcullis_model::tasks::run_blocking;
use portcullis_store::sites::{ScopeIndex, SiteRecord};
use portcullis_store::{Store, StoreError};
use tokio::runtime::Handle;
use tokio::sync::{Notify, oneshot};
use tokio::time::{MissedTickBehavior, interval};

use super::service::CentreService;
use crate::admin::error::{AdminError, UnavailableReason};
use crate::admin::hidden_secrets::has_secrets;

/// During a series of writes, the waiting sites are compared this often.
const COMPARE_INTERVAL: Duration = Duration::from_millis(400);
/// A site makes one call at a time. The others are those of a connection that has broken unnoticed.
const MAX_CALLS_OF_SITE: usize = 4;

#[derive(Default)]
pub(crate) struct SiteFeed {
    /// The callers wait for this lock before they take a blocking thread, so a thousand of them need only one.
    index: Arc<tokio::sync::Mutex<Option<ScopeIndex>>>,
    waiting: Mutex<Vec<WaitingSite>>,
    has_waiting: Notify,
    /// The number of running calls of each site.
    calls: Mutex<HashMap<String, usize>>,
}

struct WaitingSite {
    site: SiteRecord,
    version: u32,
    digest: u64,
    wake: oneshot::Sender<()>,
}

/// Counts a call of a site until it is dropped.
pub(crate) struct SiteCall<'a> {
    feed: &'a SiteFeed,
    name: String,
}

impl Drop for SiteCall<'_> {
    fn drop(&mut self) {
        let mut calls = self.feed.calls.lock();
        match calls.get_mut(&self.name) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(calls.remove(&self.name)),
        }
    }
}

impl SiteFeed {
    pub(crate) fn begin_call(&self, name: &str) -> Result<SiteCall<'_>, AdminError> {
        let mut calls = self.calls.lock();
        let count = calls.entry(name.to_owned()).or_default();
        if *count >= MAX_CALLS_OF_SITE {
            let why = format!("the site has {MAX_CALLS_OF_SITE} calls running: give each site a token of its own");
            return Err(AdminError::unavailable(UnavailableReason::Overloaded, why));
        }
        *count += 1;
        let name = name.to_owned();
        Ok(SiteCall { feed: self, name })
    }

    /// The result completes when the record of the site changes, or its scope no longer has this digest.
    pub(crate) fn wait_for_change(&self, site: SiteRecord, version: u32, digest: u64) -> oneshot::Receiver<()> {
        let (wake, woken) = oneshot::channel();
        let mut waiting = self.waiting.lock();
        if waiting.len() == waiting.capacity() {
            waiting.retain(|one| !one.wake.is_closed());
        }
        waiting.push(WaitingSite {
            site,
            version,
            digest,
            wake,
        });
        self.has_waiting.notify_one();
        woken
    }

    /// Frees the memory of the index, unless it is in use.
    pub(super) fn drop_index(&self) {
        if let Ok(mut index) = self.index.try_lock() {
            *index = None;
        }
    }
}

/// A site must never get settings without the files that they name. Blocking.
fn refresh_with_files(index: &mut ScopeIndex, store: &Store, reconciler: &Reconciler) -> Result<(), StoreError> {
    loop {
        let version = store.authenticators_version();
        index.refresh()?;
        index.set_files(Handle::current().block_on(reconciler.public_files()))?;
        if store.authenticators_version() == version {
            return Ok(());
        }
    }
}

impl CentreService {
    /// The running calls of the sites.
    pub(crate) fn site_feed(&self) -> &SiteFeed {
        &self.site_feed
    }

    /// Runs `read` with an index that has all changes which this node had applied before the call.
    pub(crate) async fn with_index<T: Send + 'static>(
        &self,
        read: impl FnOnce(&mut ScopeIndex) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, AdminError> {
        let mut locked = Arc::clone(&self.site_feed.index).lock_owned().await;
        let store = self.context.store.clone();
        let reconciler = Arc::clone(&self.context.reconciler);
        let result = run_blocking(move || {
            // After an error the index can lack changes, so it is put back only at the end.
            let mut index = match locked.take() {
                Some(index) => index,
                None => ScopeIndex::build(&store, has_secrets)?,
            };
            refresh_with_files(&mut index, &store, &reconciler)?;
            let value = read(&mut index)?;
            *locked = Some(index);
            Ok::<_, StoreError>(value)
        });
        Ok(result.await?)
    }

    /// This task does nothing while no site waits.
    pub async fn keep_waking_sites(self: Arc<Self>) {
        let mut applied = self.context.store.watch_applied();
        let mut files = self.context.reconciler.watch_files();
        let mut ticks = interval(COMPARE_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let is_idle = self.site_feed.waiting.lock().is_empty();
            if is_idle {
                self.site_feed.has_waiting.notified().await;
            }
            let changed = tokio::select! {
                changed = applied.changed() => changed,
                changed = files.changed() => changed,
            };
            if changed.is_err() {
                return;
            }
            ticks.tick().await;
            applied.mark_unchanged();
            self.wake_changed_sites().await;
        }
    }

    async fn wake_changed_sites(&self) {
        let mut waiting = std::mem::take(&mut *self.site_feed.waiting.lock());
        waiting.retain(|one| !one.wake.is_closed());
        if waiting.is_empty() {
            return;
        }
        let store = self.context.store.clone();
        // Dropping a sender wakes its site, also after an error.
        let unchanged = self.with_index(move |index| {
            waiting.retain(|one| {
                let has_same_scope = index
                    .summary(&one.site, one.version)
                    .is_ok_and(|scope| scope.digest == one.digest);
                has_same_scope && store.site(&one.site.name).as_ref() == Some(&one.site)
            });
            Ok(waiting)
        });
        let unchanged = unchanged.await.unwrap_or_default();
        self.site_feed.waiting.lock().extend(unchanged);
    }
}
