//! Builds the services of administration, each after those that it uses.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use parking_lot::{Mutex, RwLock};
use portcullis_backends::{GuessLimiter, Reconciler};
use portcullis_cluster::Cluster;
use portcullis_hash::Hasher;
use portcullis_model::auth::Clock;
use portcullis_store::{SecretHash, Store};
use tokio::sync::Semaphore;

use super::bulk::jobs::BulkJobs;
use super::centre::contacts::ContactBook;
use super::centre::waiting::SiteFeed;
use super::chains::peaks::PeakRates;
use super::denials::logins::RecentDenials;
use super::denials::topics::RecentTopics;
use super::diagnosis::login_test::MAX_LOGIN_TESTS;
use super::directory::algorithms::CachedAlgorithm;
use super::imports::export::MAX_EXPORTS;
use super::imports::jobs::ImportJobs;
use super::nodes::first_admin::FirstAdmin;
use super::sign_in::rate_limit::RateLimit;
use super::sign_in::single_sign_on::ProviderLimits;
use crate::audit::AuditLog;
use crate::login::LoginCaches;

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
    pub(super) dashboard_url: Arc<str>,
    /// The longest time for a decision that a broker or proxy asks for. `None` without adapters.
    pub(crate) adapter_timeout: Option<Duration>,
    /// The authenticators that run on this node.
    pub(crate) reconciler: Arc<Reconciler>,
    pub(crate) login_caches: Arc<LoginCaches>,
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
    /// The longest time for a decision that a broker or proxy asks for. `None` without adapters.
    pub adapter_timeout: Option<Duration>,
    pub reconciler: Arc<Reconciler>,
    pub login_caches: Arc<LoginCaches>,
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
            adapter_timeout,
            reconciler,
            login_caches,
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
            adapter_timeout,
            reconciler,
            login_caches,
            site_settings_error: Arc::default(),
            site_feed: Arc::default(),
            site_contacts,
        }
    }
}
