//! Reports the state of this node to the cluster, and executes the requests of other nodes.

use std::sync::Arc;
use std::time::Duration;

use portcullis_backends::{OpenIdProvider, Reconciler};
use portcullis_client::pb::peer::v1::AuditStatus;
use portcullis_client::pb::peer::v1::{MemoryUse, RefusedKey, UndecidedRequests};
use portcullis_cluster::net::Connections;
use portcullis_cluster::{
    BulkReport, Hashing, ImportReport, NodeRequest, NodeResponse, NodeServices, TypedRequest as _, blocking_io,
};
use portcullis_hash::Hasher;
use portcullis_model::auth::{AuthenticatorKey, AuthenticatorReport, BoxFuture, Clock, LoginActivity};
use portcullis_server::admin::{BulkJobs, ContactBook, ImportJobs};
use portcullis_server::audit::AuditLog;
use portcullis_server::login::{LoginCaches, LoginLog, test_login};
use portcullis_server::telemetry::resident_bytes;
use portcullis_server::upkeep::RehashQueue;
use portcullis_store::Store;
use tokio::sync::watch;

/// Timeout of a backend that is tested.
const TEST_TIMEOUT: Duration = Duration::from_secs(18);

pub(super) struct LocalNode {
    pub(super) reconciler: Arc<Reconciler>,
    pub(super) hasher: Hasher,
    pub(super) upgrades: Arc<RehashQueue>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) store: Store,
    pub(super) log: Arc<LoginLog>,
    pub(super) audit: Arc<AuditLog>,
    pub(super) caches: Arc<LoginCaches>,
    pub(super) imports: Arc<ImportJobs>,
    pub(super) bulk_changes: Arc<BulkJobs>,
    pub(super) site_contacts: Arc<ContactBook>,
    pub(super) connections: Connections,
    pub(super) missing_secrets: watch::Sender<Vec<String>>,
    pub(super) weak_settings: Vec<String>,
    pub(super) adapters_url: String,
}

impl LocalNode {
    async fn execute(&self, request: NodeRequest) -> Result<NodeResponse, String> {
        match request {
            NodeRequest::ResetMetrics(request) => {
                require_open(self.reconciler.reset_metrics(&request.key), &request.key)?;
                request.respond(())
            }
            NodeRequest::PurgeCache(request) => {
                let is_open = self.reconciler.purge(&request.key);
                self.caches.revoke(&request.key);
                require_open(is_open, &request.key)?;
                request.respond(())
            }
            NodeRequest::TestAuthenticator(request) => {
                let start = self.clock.instant();
                let health = self.reconciler.test_backend(&request.record, TEST_TIMEOUT).await;
                request.respond((health, self.clock.instant().since(start)))
            }
            NodeRequest::TestLogin(request) => {
                let guesses = &self.caches.guesses;
                let result = test_login(&self.reconciler, guesses, &self.store, &request.login, TEST_TIMEOUT).await?;
                request.respond(result)
            }
            NodeRequest::TestProvider(request) => {
                let settings = serde_json::from_str(request.settings.expose()).unwrap_or_default();
                let provider = OpenIdProvider::read(&settings).map_err(|_| "this node cannot read the settings")?;
                request.respond(provider.test(&self.reconciler.secret_access()).await)
            }
            NodeRequest::ReadCopies(read) => read.respond(self.caches.copies_for(&self.store, &read.request)),
            NodeRequest::ReadCaches(request) => request.respond(self.caches.pages(request.cursor)),
            NodeRequest::ReadLogins(request) => request.respond(self.caches.login_page(&self.store, &request.cursor)?),
            NodeRequest::AddLogins(request) => {
                self.caches
                    .add_logins(&self.store, &request.key_id, request.entries.clone())?;
                request.respond(())
            }
            NodeRequest::ReadGuesses(request) => {
                let mut page = self.caches.guesses.page(request.cursor);
                let version = self.store.cluster_version();
                page.events.retain(|event| event.since() <= version);
                request.respond(page)
            }
            NodeRequest::Unlock(request) => {
                self.caches.guesses.unlock(request.name);
                request.respond(())
            }
            NodeRequest::AwaitRevision(request) => {
                self.await_revision(request.revision).await?;
                self.caches.wait_for_brokers(request.revision).await;
                request.respond(())
            }
            NodeRequest::RotateIdentity(_)
            | NodeRequest::PrepareRootKey(_)
            | NodeRequest::ReadRootKey(_)
            | NodeRequest::ReadSilences(_) => Err("only the cluster handles this request".to_owned()),
            NodeRequest::ReadAudit(request) => {
                let audit = self.audit.clone();
                let query = request.query.clone();
                request.respond(blocking_io(move || audit.read(*query)).await?)
            }
            NodeRequest::VerifyAudit(request) => {
                let audit = self.audit.clone();
                let heads = request.heads.clone();
                request.respond(blocking_io(move || audit.verify(&heads)).await?)
            }
            NodeRequest::StopImport(request) => {
                self.imports.stop(&request.id);
                request.respond(())
            }
            NodeRequest::StopBulkChange(request) => {
                self.bulk_changes.stop(&request.id);
                request.respond(())
            }
            NodeRequest::ContinueBulkChange(request) => {
                self.bulk_changes.resume(&request.id)?;
                request.respond(())
            }
            NodeRequest::TakeImportPasswords(request) => request.respond(self.imports.take_passwords(
                &request.id,
                &request.session,
                request.offset,
            )?),
            NodeRequest::AddToImport(piece) => piece.respond(self.imports.add_piece(&piece).await),
            NodeRequest::RepeatImport(request) => {
                self.imports.repeat((*request.repetition).clone()).await?;
                request.respond(())
            }
            NodeRequest::ReadSiteContacts(request) => request.respond(self.site_contacts.encode(String::new())?),
            NodeRequest::ImportBadRows(request) => request.respond(self.imports.bad_rows(&request.id)),
        }
    }

    async fn await_revision(&self, revision: u64) -> Result<(), String> {
        let mut applied = self.store.watch_applied();
        let reached = applied.wait_for(|applied| *applied >= revision);
        match tokio::time::timeout(TEST_TIMEOUT, reached).await {
            Ok(Ok(_)) => Ok(()),
            _ => Err(format!("revision {revision} is not applied")),
        }
    }
}

fn require_open(is_open: bool, key: &AuthenticatorKey) -> Result<(), String> {
    if is_open {
        Ok(())
    } else {
        Err(format!("this node has not opened the authenticator `{}` yet", key.id))
    }
}

impl NodeServices for LocalNode {
    fn activity(&self) -> LoginActivity {
        self.log.activity(self.clock.now())
    }

    fn audit(&self) -> AuditStatus {
        self.audit.status()
    }

    fn undecided(&self) -> Vec<UndecidedRequests> {
        self.log.undecided.report(self.clock.instant())
    }

    fn refused_keys(&self) -> Vec<RefusedKey> {
        self.log.refused_keys.report(self.clock.instant())
    }

    fn hashes_per_minute(&self) -> u64 {
        self.hasher.per_minute()
    }

    fn memory(&self) -> Option<MemoryUse> {
        Some(MemoryUse {
            resident_bytes: resident_bytes()?,
            limit_bytes: portcullis_hash::memory_limit()?,
        })
    }

    fn has_brokers(&self) -> bool {
        self.log.has_brokers()
    }

    fn has_full_login_table(&self) -> bool {
        self.caches.is_table_full()
    }

    fn certificates(&self) -> Vec<(String, u64)> {
        let known = self
            .connections
            .certificates()
            .into_iter()
            .filter(|(_, status)| status.expires_at > 0);
        known
            .map(|(port, status)| (port.to_owned(), status.expires_at))
            .collect()
    }

    fn missing_secrets(&self) -> Vec<String> {
        self.missing_secrets.borrow().clone()
    }

    fn weak_settings(&self) -> Vec<String> {
        self.weak_settings.clone()
    }

    fn adapters_url(&self) -> String {
        self.adapters_url.clone()
    }

    fn authenticators(&self) -> Vec<AuthenticatorReport> {
        self.reconciler.status()
    }

    fn execute(&self, request: NodeRequest) -> BoxFuture<'_, Result<NodeResponse, String>> {
        Box::pin(Self::execute(self, request))
    }

    fn site_copy_error(&self) -> Option<String> {
        let checked = self.caches.copy_age.check(&self.store, &*self.clock);
        checked.err().map(|error| error.to_string())
    }

    fn has_caches(&self) -> bool {
        self.caches.is_filled()
    }

    fn bulk_changes(&self) -> Vec<BulkReport> {
        self.bulk_changes.reports()
    }

    fn imports(&self) -> Vec<ImportReport> {
        self.imports.reports()
    }

    fn hashing(&self) -> Hashing {
        let pool = self.hasher.stats();
        let rehashed = self.upgrades.replaced();
        let rehash_dropped = self.upgrades.dropped();
        let small = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
        Hashing {
            threads: small(pool.threads),
            memory_bytes: pool.memory_bytes,
            running: small(pool.running),
            waiting: small(pool.waiting),
            done: pool.done,
            refused: pool.refused,
            wait_p50: Some(pool.wait_p50.into()),
            wait_p99: Some(pool.wait_p99.into()),
            wait_max: Some(pool.wait_max.into()),
            rehashed,
            rehash_dropped,
        }
    }
}
