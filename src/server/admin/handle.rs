//! The handle on all administrative operations, and how they read and write.

use std::borrow::Cow;
use std::collections::{BTreeSet, HashSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use parking_lot::{Mutex, RwLock};
use portcullis_backends::{GuessLimiter, Reconciler};
use portcullis_cluster::{Cluster, ReadRequirement, TypedRequest};
use portcullis_hash::Hasher;
use portcullis_model::auth::{BoxFuture, Clock, Feature, KeyRing as _, KeyScope, Secret, SharedKeys};
pub(crate) use portcullis_store::WriteOptions;
use portcullis_store::{Command, Outcome, Role, SecretHash, Store, TypedCommand, TypedOutcome};
use tokio::sync::Semaphore;

use super::audit::audit_object;
use crate::admin::authenticators::peaks::PeakRates;
use crate::admin::diagnosis::denials::RecentDenials;
use crate::admin::diagnosis::denied_topics::RecentTopics;
use crate::admin::error::AdminError;
use crate::admin::nodes::first_admin::FirstAdmin;
use crate::admin::operators::rate_limit::RateLimit;
use crate::admin::operators::single_sign_on::ProviderLimits;
use crate::admin::sites::{ContactBook, SiteFeed};
use crate::admin::users::bulk::BulkJobs;
use crate::admin::users::export::MAX_EXPORTS;
use crate::admin::users::import::ImportJobs;
use crate::admin::users::passwords::CachedAlgorithm;
use crate::audit;
use crate::audit::{AuditLog, AuditOutcome};
use crate::login::LoginCaches;

/// How long a read waits for a quorum, and a write until this node has applied it.
const READ_TIMEOUT: Duration = Duration::from_secs(6);

/// Continues a text that ends with "needs".
pub(crate) const FINALISED: &str = "a finalised cluster: upgrade all nodes, then run `portcullis cluster finalise`";
/// Test logins a minute for each operator.
pub(crate) const MAX_LOGIN_TESTS: usize = 30;

/// An authenticated operator.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Caller {
    /// The operator's id, or the account's name.
    pub id: String,
    pub role: Role,
    pub scope: KeyScope,
    pub kind: CallerKind,
}

/// How an operator has authenticated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallerKind {
    Account,
    ApiKey { secret_hash: SecretHash },
}

impl Caller {
    pub(super) fn account(name: String, role: Role) -> Self {
        Self {
            id: name,
            role,
            scope: KeyScope::default(),
            kind: CallerKind::Account,
        }
    }

    pub(super) fn is_key(&self) -> bool {
        matches!(self.kind, CallerKind::ApiKey { .. })
    }

    /// The hash of the API key's secret. `None` for an account.
    pub(super) fn key_hash(&self) -> Option<SecretHash> {
        match self.kind {
            CallerKind::Account => None,
            CallerKind::ApiKey { secret_hash } => Some(secret_hash),
        }
    }
}

/// What a node has returned for a request, or why it failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeResult<T> {
    /// Node id.
    pub node: u64,
    pub result: Result<T, String>,
}

/// All administrative operations. Cheap to clone.
#[derive(Clone)]
pub struct Admin {
    pub(crate) cluster: Cluster,
    pub(crate) store: Store,
    pub(crate) hasher: Hasher,
    pub(crate) clock: Arc<dyn Clock>,
    /// Imports that run on this node.
    pub(crate) imports: Arc<ImportJobs>,
    pub(crate) bulk_changes: Arc<BulkJobs>,
    /// One permit for each export that may run at once.
    pub(crate) exports: Arc<Semaphore>,
    pub(crate) guesses: Arc<GuessLimiter>,
    pub(crate) login_test_limit: Arc<RateLimit>,
    pub(crate) provider_limits: Arc<ProviderLimits>,
    /// Sessions that are being renewed.
    pub(crate) renewals: Arc<Mutex<HashSet<SecretHash>>>,
    pub(crate) first_admin: Arc<FirstAdmin>,
    pub audit: Arc<AuditLog>,
    /// Ids of API keys that were used for the first time today.
    pub(crate) used_keys: Arc<RwLock<BTreeSet<String>>>,
    /// The database that was used last, with its algorithm. So a series of writes parses the settings once.
    pub(crate) last_algorithm: Arc<ArcSwapOption<CachedAlgorithm>>,
    pub(crate) recent_denials: Arc<Mutex<RecentDenials>>,
    pub(crate) recent_topics: Arc<Mutex<RecentTopics>>,
    pub(crate) peak_rates: Arc<PeakRates>,
    dashboard_url: Arc<str>,
    /// The longest time for a decision that a broker or proxy asks for. `None` without adapters.
    pub(crate) adapter_timeout: Option<Duration>,
    /// The authenticators that run on this node.
    pub(crate) reconciler: Weak<Reconciler>,
    pub(crate) login_caches: Weak<LoginCaches>,
    /// Why this node, as the leader, cannot use the section `site` of its configuration.
    pub(crate) site_settings_error: Arc<Mutex<Option<String>>>,
    pub(crate) site_feed: Arc<SiteFeed>,
    pub(crate) site_contacts: Arc<ContactBook>,
}

/// The parts of a node that [`Admin`] works with.
pub struct AdminParts {
    pub cluster: Cluster,
    pub store: Store,
    pub hasher: Hasher,
    pub clock: Arc<dyn Clock>,
    pub imports: Arc<ImportJobs>,
    pub bulk_changes: Arc<BulkJobs>,
    pub audit: Arc<AuditLog>,
    pub guesses: Arc<GuessLimiter>,
    pub site_contacts: Arc<ContactBook>,
    pub first_admin: FirstAdmin,
    /// See [`Admin::dashboard_url`].
    pub dashboard_url: String,
}

impl Admin {
    pub fn new(parts: AdminParts) -> Self {
        let AdminParts {
            cluster,
            store,
            hasher,
            clock,
            imports,
            bulk_changes,
            audit,
            guesses,
            site_contacts,
            first_admin,
            dashboard_url,
        } = parts;
        Self {
            cluster,
            store,
            hasher,
            recent_denials: Arc::new(Mutex::new(RecentDenials::new(clock.now()))),
            recent_topics: Arc::new(Mutex::new(RecentTopics::new(clock.now()))),
            clock,
            imports,
            bulk_changes,
            exports: Arc::new(Semaphore::new(MAX_EXPORTS)),
            guesses,
            login_test_limit: Arc::new(RateLimit::new(MAX_LOGIN_TESTS)),
            provider_limits: Arc::default(),
            renewals: Arc::default(),
            peak_rates: Arc::default(),
            audit,
            used_keys: Arc::default(),
            last_algorithm: Arc::default(),
            first_admin: Arc::new(first_admin),
            dashboard_url: dashboard_url.into(),
            adapter_timeout: None,
            reconciler: Weak::new(),
            login_caches: Weak::new(),
            site_settings_error: Arc::default(),
            site_feed: Arc::default(),
            site_contacts,
        }
    }

    /// Lets operators see what the running authenticators have loaded.
    #[must_use]
    pub fn with_reconciler(mut self, reconciler: &Arc<Reconciler>) -> Self {
        self.reconciler = Arc::downgrade(reconciler);
        self
    }

    /// Lets the check of a topic find the rules that a token or a backend has returned.
    #[must_use]
    pub fn with_login_caches(mut self, caches: &Arc<LoginCaches>) -> Self {
        self.login_caches = Arc::downgrade(caches);
        self
    }

    /// Authenticators with a longer timeout get a warning.
    #[must_use]
    pub fn with_adapter_timeout(mut self, timeout: Option<Duration>) -> Self {
        self.adapter_timeout = timeout;
        self
    }

    /// The address of this node's dashboard, such as `http://127.0.0.1:7602`. Empty if it has none. The host can be unspecified (0.0.0.0).
    pub fn dashboard_url(&self) -> &str {
        &self.dashboard_url
    }

    /// Waits until the memory of this node contains every write that was acknowledged before. Needs a quorum.
    ///
    /// Operations that are not `async` read this memory. Without this call they also work without a quorum, but can miss new writes.
    pub async fn ensure_linearizable(&self) -> Result<(), AdminError> {
        if crate::audit::is_change() {
            return Ok(self.cluster.before_write(READ_TIMEOUT).await?);
        }
        let requirement = ReadRequirement {
            linearizable: true,
            min_revision: 0,
        };
        self.cluster.before_read(requirement, READ_TIMEOUT).await?;
        Ok(())
    }

    /// Commits a command. The reply carries the record as it is stored now. Waits until this node has applied it too, so that the
    /// caller's next read on this node sees it; a node that cannot catch up in time answers all the same.
    pub(crate) async fn write<C: TypedCommand>(
        &self,
        options: &WriteOptions,
        command: C,
    ) -> Result<TypedOutcome<C::Reply>, AdminError> {
        self.write_with_passwords(options, command, &[]).await
    }

    /// Like [`Self::write`]. `plain` has the passwords that were hashed for the command, in the order of its hashes.
    pub(crate) async fn write_with_passwords<C: TypedCommand>(
        &self,
        options: &WriteOptions,
        command: C,
        plain: &[Option<Secret>],
    ) -> Result<TypedOutcome<C::Reply>, AdminError> {
        let outcome = self.commit_and_audit(options, command.into(), plain).await?;
        Ok(outcome.typed())
    }

    /// This part of a write is not generic, so it is compiled once.
    fn commit_and_audit<'a>(
        &'a self,
        options: &'a WriteOptions,
        command: Command,
        plain: &'a [Option<Secret>],
    ) -> BoxFuture<'a, Result<Outcome, AdminError>> {
        Box::pin(async move {
            let summary = command.summary();
            if let Some(summary) = &summary {
                audit_object(&summary.owner, &summary.name);
            }
            // The options of a call have their origin already. Those of a sign-in or of the node itself do not.
            let mut options = Cow::Borrowed(options);
            if options.origin.interface.is_empty() {
                options.to_mut().origin = audit::origin();
            }
            let result = self.commit(&options, command, plain).await;

            audit::annotate(|event| {
                event.request_id.clone_from(&options.request_id);
                let Ok(outcome) = &result else {
                    event.outcome = AuditOutcome::Failed.into();
                    return;
                };
                if let Some(summary) = summary {
                    event.action = summary.action;
                    event.detail = summary.detail;
                    event.revision = outcome.revision;
                    event.differences = self.differences_at(outcome.revision, Role::Viewer);
                }
            });
            result
        })
    }

    async fn commit(
        &self,
        options: &WriteOptions,
        command: Command,
        plain: &[Option<Secret>],
    ) -> Result<Outcome, AdminError> {
        let response = self.cluster.write_once(options, command.clone()).await?;
        let mut outcome = response.outcome;
        self.catch_up(outcome.revision, READ_TIMEOUT).await;
        self.store.decrypt(&mut outcome.reply);
        if let Some(first) = response.first_attempt {
            self.check_retry(first, &outcome, command, plain).await?;
        }
        accepted(outcome)
    }

    /// Whether the cluster may still have nodes of release 0.1.0.
    pub(crate) fn has_first_version(&self) -> bool {
        !self.store.has(Feature::Fleets)
    }

    /// Refuses what nodes of release 0.1.0 would misread. `what` ends with its verb, such as "bans need".
    pub async fn require_finalised(&self, what: &str) -> Result<(), AdminError> {
        self.require_feature(Feature::Fleets, what).await
    }

    /// Refuses what older nodes would not obey. `what` ends with its verb, such as "bans need".
    pub(crate) async fn require_feature(&self, feature: Feature, what: &str) -> Result<(), AdminError> {
        if !self.store.has(feature) {
            self.ensure_linearizable().await?;
        }
        if !self.store.has(feature) {
            return Err(AdminError::Precondition(format!("{what} {FINALISED}")));
        }
        Ok(())
    }

    /// The role of an API key or an account.
    pub(crate) fn role_of(&self, by: &str) -> Option<Role> {
        self.store
            .operator(by)
            .map(|key| key.role)
            .or_else(|| Some(self.store.account(by)?.role))
    }

    /// Waits until this node has applied a revision, or until the timeout.
    pub async fn catch_up(&self, revision: u64, timeout: Duration) {
        let requirement = ReadRequirement {
            linearizable: false,
            min_revision: revision,
        };
        if let Err(error) = self.cluster.before_read(requirement, timeout).await {
            tracing::debug!(revision, %error, "revision not applied in time");
        }
    }

    /// The secret keys that all nodes share. `None` until the cluster is formed.
    pub fn shared_keys(&self) -> Option<Arc<SharedKeys>> {
        self.store.shared_keys()
    }

    /// The last revision that this node has applied.
    pub fn revision(&self) -> u64 {
        self.cluster.freshness().revision
    }

    /// Sends a request to one node or to all.
    pub(crate) async fn ask_nodes<R: TypedRequest>(
        &self,
        node: Option<u64>,
        request: R,
        timeout: Duration,
    ) -> Vec<NodeResult<R::Response>> {
        let responses = self.cluster.send_to(node, request, timeout).await;
        let result = |(node, result)| NodeResult { node, result };
        responses.into_iter().map(result).collect()
    }
}

/// The cluster returns refusals as data. For an operator they are errors.
pub(crate) fn accepted(outcome: Outcome) -> Result<Outcome, AdminError> {
    Ok(outcome.accepted()?)
}

/// The error for a repeated request id if the record of the first write no longer exists or has another type.
pub(crate) fn already_applied(options: &WriteOptions, revision: u64) -> AdminError {
    AdminError::Precondition(format!(
        "request `{}` was already applied at revision {revision}, and its record no longer exists: use a new request id",
        options.request_id
    ))
}

#[cfg(test)]
mod tests {
    use portcullis_store::{Refusal, Reply};

    use super::{AdminError, Outcome, accepted};

    #[test]
    fn only_a_refusal_is_an_error() {
        let outcome = |reply| Outcome { revision: 12, reply };
        let refusal = Refusal::NotFound {
            kind: "user".into(),
            name: "ann".into(),
        };
        let refused = accepted(outcome(Reply::Refused(refusal)));
        assert_eq!(refused, Err(AdminError::not_found("user", "ann")));
        assert_eq!(accepted(outcome(Reply::Done)), Ok(outcome(Reply::Done)));
    }
}
