//! The fields of [`AdminContext`]. Its methods are in the other files of this folder.

use std::sync::Arc;

use portcullis_backends::{GuessLimiter, Reconciler};
use portcullis_cluster::Cluster;
use portcullis_hash::Hasher;
use portcullis_model::auth::Clock;
use portcullis_store::Store;

use crate::admin::history::service::HistoryService;
use crate::admin::key_holders::service::KeyHolderService;
use crate::audit::AuditLog;
use crate::login::LoginCaches;

/// What all services share: the parts of the node, the check of a call, and how they read and write.
pub struct AdminContext {
    pub(super) history: Arc<HistoryService>,
    pub(super) key_holders: Arc<KeyHolderService>,
    pub(crate) cluster: Cluster,
    pub(crate) store: Store,
    pub(crate) hasher: Hasher,
    pub(crate) clock: Arc<dyn Clock>,
    pub audit: Arc<AuditLog>,
    pub(crate) guesses: Arc<GuessLimiter>,
    /// The authenticators that run on this node.
    pub(crate) reconciler: Arc<Reconciler>,
    pub(crate) login_caches: Arc<LoginCaches>,
    pub(super) dashboard_url: Arc<str>,
}

impl AdminContext {
    #[expect(clippy::too_many_arguments, reason = "each has a type of its own")]
    pub(in crate::admin) fn new(
        history: &Arc<HistoryService>,
        key_holders: &Arc<KeyHolderService>,
        cluster: Cluster,
        store: Store,
        hasher: Hasher,
        clock: Arc<dyn Clock>,
        audit: Arc<AuditLog>,
        guesses: Arc<GuessLimiter>,
        reconciler: Arc<Reconciler>,
        login_caches: Arc<LoginCaches>,
        dashboard_url: Arc<str>,
    ) -> Self {
        Self {
            history: Arc::clone(history),
            key_holders: Arc::clone(key_holders),
            cluster,
            store,
            hasher,
            clock,
            audit,
            guesses,
            reconciler,
            login_caches,
            dashboard_url,
        }
    }
}
