//! Keeps the chains of this node equal to the stored authenticators.

mod changed_files;

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use portcullis_model::auth::{
    AuthenticatorFeed, AuthenticatorKey, AuthenticatorRecord, AuthenticatorReport, Chain, Clock, Health, Link,
    LiveChains, LoginMetrics, OnFailure, Provider, ProviderError, ProviderStatus, PublicFiles, STORED_RULES,
    SourceLink, SourcePlace, TrustedAuthority,
};
use portcullis_model::tasks::run_blocking;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, interval, timeout, timeout_at};

use super::instance::{Instance, OpenAuthenticator};
use crate::backend::{Context, unavailable};
use crate::secrets::values::{doubtful_passwords, unfilled_source};
use crate::sources::uses_sent_username;
use crate::{AuthenticatorTexts, SecretAccess, anonymous_rights};
use crate::{catalog, jwt};

const HEALTH_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Opens and closes authenticators as they are stored, changed and deleted.
pub struct Reconciler {
    feed: Arc<dyn AuthenticatorFeed>,
    context: Context,
    chains: LiveChains,
    /// The authenticators in the order of their chains. An update holds the lock throughout, so that an older state cannot replace a newer
    /// one. Logins may wait for the lock, so nothing is read from disk or opened under it.
    running: Mutex<Vec<RunningAuthenticator>>,
    reopened: watch::Sender<()>,
}

/// A stored authenticator with its instance on this node.
#[derive(Clone)]
struct RunningAuthenticator {
    record: AuthenticatorRecord,
    copied_files: Arc<PublicFiles>,
    instance: Arc<Instance>,
    metrics: Arc<LoginMetrics>,
}

type RunningByKey = HashMap<AuthenticatorKey, RunningAuthenticator>;

/// Waits until the state of the backend is known.
async fn wait_for_probe(instance: &Instance) {
    let mut ticks = interval(HEALTH_POLL_INTERVAL);
    while instance.health().status == ProviderStatus::Connecting {
        ticks.tick().await;
    }
}

impl Reconciler {
    /// Starts to open all authenticators. Must be called within a runtime.
    pub fn new(feed: Arc<dyn AuthenticatorFeed>, context: Context) -> Self {
        let reconciler = Self {
            feed,
            context,
            chains: LiveChains::default(),
            running: Mutex::default(),
            reopened: watch::Sender::new(()),
        };
        drop_later(reconciler.update(&mut reconciler.running.lock()));
        reconciler
    }

    pub fn secret_access(&self) -> SecretAccess {
        SecretAccess {
            folder: self.context.secrets_dir.clone(),
            hosts: Arc::clone(&self.context.secret_hosts),
        }
    }

    /// Updates the chains if a change was applied since. Called by every login, because the background task may not have run yet, and a
    /// chain without a new authenticator could let a client in.
    fn catch_up(&self) {
        drop_later(self.update_if_behind());
    }

    /// Returns the authenticators before the update, or nothing without one.
    #[must_use]
    fn update_if_behind(&self) -> RunningByKey {
        if !self.is_behind() {
            return HashMap::new();
        }
        let mut running = self.running.lock();
        // Another login may have updated the chains while this one waited for the lock.
        if !self.is_behind() {
            return HashMap::new();
        }
        self.update(&mut running)
    }

    fn is_behind(&self) -> bool {
        self.chains.version() < self.feed.authenticators_version()
    }

    /// Opens what has changed, and replaces all chains. Returns the previous authenticators, which must not be dropped under the lock.
    #[must_use]
    fn update(&self, running: &mut Vec<RunningAuthenticator>) -> RunningByKey {
        // The version is read before the authenticators, so that the next update finds changes in between.
        let version = self.feed.authenticators_version();
        let before: HashMap<_, _> = running
            .drain(..)
            .map(|entry| (entry.record.key.clone(), entry))
            .collect();
        let records = self.feed.authenticators().into_iter();
        *running = records.map(|record| self.keep_or_open(&before, record)).collect();
        self.chains.replace(version, chains_of(running));
        before
    }

    /// Updates the chains after every change, until the sender is dropped.
    pub async fn run(self: Arc<Self>, mut changes: watch::Receiver<u64>) {
        loop {
            self.catch_up();
            if changes.changed().await.is_err() {
                return;
            }
        }
    }

    /// Removes files that backends have stored for deleted authenticators, once the node is ready and after every change. Before it is
    /// ready, stored authenticators may still be missing, and their files would be lost.
    pub async fn remove_old_files(
        self: Arc<Self>,
        mut ready: watch::Receiver<bool>,
        mut changes: watch::Receiver<u64>,
    ) {
        while ready.wait_for(|ready| *ready).await.is_ok() {
            changes.mark_unchanged();
            let before = self.update_if_behind();
            let keys: Vec<_> = self
                .feed
                .authenticators()
                .into_iter()
                .map(|record| record.key)
                .collect();
            let folder = self.context.cache_dir.clone();
            let removed = run_blocking(move || {
                // A running instance could write its file again.
                drop(before);
                jwt::remove_unused_files(&folder, &keys)
            });
            if let Err(error) = removed.await {
                tracing::warn!(%error, "cannot remove files of deleted authenticators");
            }
            if changes.changed().await.is_err() {
                return;
            }
        }
    }

    /// Health and metrics of all authenticators on this node.
    pub fn status(&self) -> Vec<AuthenticatorReport> {
        // The list is cloned, so that a slow provider does not delay an update.
        let running = self.running.lock().clone();
        let now = self.context.clock.instant();
        let report = |entry: RunningAuthenticator| AuthenticatorReport {
            health: entry.instance.health(),
            metrics: entry.metrics.snapshot(now),
            usage: entry.instance.usage(),
            key: entry.record.key,
        };
        running.into_iter().map(report).collect()
    }

    /// The CAs that an authenticator trusts on this node. The list is empty until the authenticator is open.
    pub fn authorities(&self, key: &AuthenticatorKey) -> Vec<TrustedAuthority> {
        self.catch_up();
        let instance = self
            .running
            .lock()
            .iter()
            .find(|entry| entry.record.key == *key)
            .map(|entry| Arc::clone(&entry.instance));
        instance.map(|instance| instance.authorities()).unwrap_or_default()
    }

    /// The metrics of all authenticators on this node.
    pub fn metrics(&self) -> Vec<(AuthenticatorKey, Arc<LoginMetrics>)> {
        let running = self.running.lock();
        let metrics = |entry: &RunningAuthenticator| (entry.record.key.clone(), Arc::clone(&entry.metrics));
        running.iter().map(metrics).collect()
    }

    fn new_metrics(&self) -> Arc<LoginMetrics> {
        Arc::new(LoginMetrics::starting_at(self.context.clock.now()))
    }

    /// Sets the metrics of an authenticator to zero. Returns whether this node has the authenticator.
    pub fn reset_metrics(&self, key: &AuthenticatorKey) -> bool {
        let mut running = self.running.lock();
        let Some(entry) = running.iter_mut().find(|entry| entry.record.key == *key) else {
            return false;
        };
        entry.metrics = self.new_metrics();
        self.chains.replace(self.chains.version(), chains_of(&running));
        true
    }

    /// Clears the cache of an authenticator. Returns whether this node has the authenticator.
    pub fn purge(&self, key: &AuthenticatorKey) -> bool {
        let running = self.running.lock();
        let Some(entry) = running.iter().find(|entry| entry.record.key == *key) else {
            return false;
        };
        entry.instance.purge();
        true
    }

    /// Opens an unsaved authenticator, and returns the state of its backend.
    pub async fn test_backend(&self, record: &AuthenticatorRecord, limit: Duration) -> Health {
        let settings = record.settings.clone();
        let secrets_dir = self.context.secrets_dir.clone();
        if let Ok(Some(why)) = spawn_blocking(move || unfilled_source(&settings, &secrets_dir)).await {
            return Health::new(ProviderStatus::Disconnected, why, self.clock().now());
        }
        let mut health = self.unsaved_health(record, limit).await;
        if health.status != ProviderStatus::Connected {
            let settings = record.settings.clone();
            let secrets_dir = self.context.secrets_dir.clone();
            let doubts = spawn_blocking(move || doubtful_passwords(&settings, &secrets_dir)).await;
            health.error = [vec![health.error], doubts.unwrap_or_default()].concat().join("; ");
        }
        health
    }

    async fn unsaved_health(&self, record: &AuthenticatorRecord, limit: Duration) -> Health {
        let deadline = Instant::now() + limit;
        let instance = match self.open_unsaved(record, limit).await {
            Ok(instance) => instance,
            Err(error) => return Health::new(ProviderStatus::Disconnected, error.to_string(), self.clock().now()),
        };
        let health = instance.health();
        if health.status != ProviderStatus::Connected {
            return health;
        }
        let error = match timeout_at(deadline, instance.test()).await {
            Ok(Ok(())) => return health,
            Ok(Err(warning)) if warning.is_health_check => {
                return Health {
                    error: warning.detail,
                    ..health
                };
            }
            Ok(Err(error)) => error.detail,
            Err(_) => format!("the test did not end within {limit:?}"),
        };
        Health::new(ProviderStatus::Failing, error, self.clock().now())
    }

    /// Opens an unsaved authenticator and waits until the state of its backend is known, at most for `limit`.
    pub(crate) async fn open_unsaved(
        &self,
        record: &AuthenticatorRecord,
        limit: Duration,
    ) -> Result<Arc<Instance>, ProviderError> {
        let record = record.clone();
        let saved = self
            .running
            .lock()
            .iter()
            .find(|entry| entry.record.key == record.key)
            .cloned();
        let context = self.context_after(saved.as_ref(), &record, &Arc::new(self.feed.copied_files(&record.key)));
        let opened = spawn_blocking(move || OpenAuthenticator::open(&record, &context)).await;
        let opened = opened.map_err(|error| unavailable(error.to_string()))??;
        let instance = Instance::opened(opened, self.clock().now());
        // After the limit, the caller sees that it is still connecting.
        let _ = timeout(limit, wait_for_probe(&instance)).await;
        Ok(instance)
    }

    /// The chain for a listener, with all changes that this node has applied. Empty if there is none.
    pub fn chain(&self, listener: &str) -> Arc<Chain> {
        self.catch_up();
        self.chains.for_listener(listener).unwrap_or_default()
    }

    /// The separators with which the names of built-in users can select a namespace, in any chain.
    pub fn namespace_separators(&self) -> BTreeSet<char> {
        self.catch_up();
        let chains = self.chains.all();
        let links = chains.iter().flat_map(|chain| &chain.links);
        links.filter_map(|link| link.users?.separator).collect()
    }

    /// The chain with this name, if it has an authenticator.
    pub(crate) fn chain_named(&self, name: &str) -> Option<Arc<Chain>> {
        self.chains().named(name).filter(|chain| !chain.links.is_empty())
    }

    /// All chains, with all changes that this node has applied.
    pub fn chains(&self) -> &LiveChains {
        self.catch_up();
        &self.chains
    }

    pub fn clock(&self) -> &Arc<dyn Clock> {
        &self.context.clock
    }

    /// Keeps the instance of an authenticator if its settings are the same, and the metrics in any case.
    fn keep_or_open(&self, before: &RunningByKey, record: AuthenticatorRecord) -> RunningAuthenticator {
        let before = before.get(&record.key);
        let before = before.filter(|before| is_same_kind(&before.record, &record));
        let copied_files = Arc::new(self.feed.copied_files(&record.key));
        match before {
            Some(before) if can_keep(&before.record, &record) && before.copied_files == copied_files => {
                RunningAuthenticator {
                    record,
                    ..before.clone()
                }
            }
            _ => RunningAuthenticator {
                instance: Instance::open(&record, &self.context_after(before, &record, &copied_files)),
                copied_files,
                record,
                metrics: before.map_or_else(|| self.new_metrics(), |before| Arc::clone(&before.metrics)),
            },
        }
    }
}

/// Drops old authenticators on a blocking thread, because their caches can be large.
fn drop_later(before: RunningByKey) {
    if !before.is_empty() {
        spawn_blocking(move || drop(before));
    }
}

/// If the kinds differ, the authenticator was deleted, and another one was created with its id.
fn is_same_kind(before: &AuthenticatorRecord, now: &AuthenticatorRecord) -> bool {
    before.mechanism == now.mechanism && before.backend == now.backend
}

/// Whether an instance can stay in use. The other fields belong to the link of the chain.
fn can_keep(before: &AuthenticatorRecord, now: &AuthenticatorRecord) -> bool {
    before.enabled == now.enabled
        && before.settings == now.settings
        && before.precondition == now.precondition
        && before.timeout == now.timeout
}

/// Tells each instance how many authenticators are asked if it fails.
fn count_followers(running: &[RunningAuthenticator]) {
    let mut enabled = HashMap::<&str, u32>::new();
    for RunningAuthenticator { record, instance, .. } in running.iter().rev() {
        let later = enabled.entry(record.key.chain.as_str()).or_default();
        let followers = if record.on_failure == OnFailure::Next {
            *later
        } else {
            0
        };
        instance.set_followers(followers);
        if record.enabled && !record.is_rule_source() {
            *later += 1;
        }
    }
}

fn chains_of(running: &[RunningAuthenticator]) -> HashMap<String, Arc<Chain>> {
    count_followers(running);
    let mut chains = HashMap::<String, Chain>::new();
    // A chain is here from its first source that marks the place of the stored rules.
    let mut past_stored_rules = BTreeSet::new();
    for RunningAuthenticator {
        record,
        instance,
        metrics,
        ..
    } in running
    {
        let provider = Arc::clone(instance) as Arc<dyn Provider>;
        let chain = chains.entry(record.key.chain.clone()).or_default();
        if !record.is_rule_source() {
            chain.links.push(link(record, provider, Arc::clone(metrics)));
        } else if record.backend == STORED_RULES {
            if past_stored_rules.insert(&record.key.chain) {
                chain.skips_stored_rules = !record.enabled;
            }
        } else if record.enabled {
            let marks_place = |other: &RunningAuthenticator| {
                other.record.key.chain == record.key.chain && other.record.backend == STORED_RULES
            };
            let place = if past_stored_rules.contains(&record.key.chain) {
                SourcePlace::Last
            } else if running.iter().any(marks_place) {
                SourcePlace::First
            } else {
                SourcePlace::Between
            };
            chain.sources.push(Arc::new(SourceLink {
                id: record.key.id.clone(),
                revision: record.revision,
                place,
                uses_sent_username: uses_sent_username(record),
                reads: AuthenticatorTexts::of(record).connection_values(),
                provider,
                metrics: Arc::clone(metrics),
            }));
        }
    }
    chains
        .into_iter()
        .map(|(name, chain)| (name.clone(), Arc::new(Chain { name, ..chain })))
        .collect()
}

/// The link of an authenticator in its chain.
pub(crate) fn link(record: &AuthenticatorRecord, provider: Arc<dyn Provider>, metrics: Arc<LoginMetrics>) -> Link {
    Link {
        id: record.key.id.clone(),
        revision: record.revision,
        enabled: record.enabled,
        needs_password: catalog::needs_password(record),
        users: catalog::user_source(record),
        anonymous: anonymous_rights(record),
        has_unordered_groups: record.mechanism == "jwt" || record.backend == "ldap",
        on_failure: record.on_failure,
        provider,
        metrics,
    }
}

#[cfg(test)]
mod tests;
