//! Tests of accounts, sessions, setup and bootstrap files on a cluster of one node, with a test clock.

use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use portcullis_backends::{CredentialCache, Reconciler};
use portcullis_client::pb::peer::v1::Caller;
use portcullis_cluster::wire::Peers;
use portcullis_cluster::{Cluster, NoServices, NodeAddresses, raft};
use portcullis_hash::Hasher;
use portcullis_model::auth::{Clock, LoginTest, Secret, TestClock};
use portcullis_store::disk::Disk;
use portcullis_store::journal::Journal;
use portcullis_store::{Role, Store, WriteOptions};
use serde_json::json;
use tempfile::TempDir;

use super::diagnosis::login_test::MAX_LOGIN_TESTS;
use super::{
    AccountPatch, AdminError, AdminServices, AuthenticatorDraft, BrowserInfo, BulkJobs, Call, ImportJobs, Operation,
    SecretToken, SignInError, SignInStep, UnavailableReason, WholeCluster,
};
use crate::login::{LoginCaches, SavedLogins};
use crate::upkeep::{Bootstrapper, rehash_queue};

mod access;
mod accounts;
mod apply;
mod authenticators;
mod first_admin;
mod interfaces;
mod invitations;
mod jobs;
mod key_holders;
mod keys;
mod leavers;
mod mock_provider;
mod providers;
mod second_factor;
mod sign_in_settings;
mod single_sign_on;
mod tasks;

const TIMEOUT: Duration = Duration::from_secs(20);
const BEGIN: u64 = 1_700_000_000_000;

struct TestNode {
    admin: AdminServices,
    init_key: String,
    imports: Arc<ImportJobs>,
    bulk_changes: Arc<BulkJobs>,
    cluster: Cluster,
    raft: raft::Handle,
    hasher: Hasher,
    clock: Arc<TestClock>,

    _dir: TempDir,
}

impl TestNode {
    async fn without_cluster() -> Self {
        Self::with_first_key_file(Path::new("")).await
    }

    async fn with_first_key_file(first_key_file: &Path) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let journal = Journal::open(&dir.path().join("journal"), 1, &Default::default()).unwrap();
        let incarnation = journal.identity().incarnation;
        let (store, _) = Store::open(&dir.path().join("store"), incarnation, None, &Default::default()).unwrap();
        let caller = Caller {
            from_id: 1,
            from_incarnation: incarnation,
            ..Caller::default()
        };
        let peers = Peers::new(
            caller,
            Arc::new(portcullis_cluster::net::PeerTls::open(dir.path(), &Default::default()).unwrap()),
            HashMap::new(),
        );
        let settings = raft::Settings::default();
        let snapshots = dir.path().join("snapshots");
        let disk = Disk::open(dir.path(), 0);
        let state = store.clone();
        let raft = raft::Handle::start(&settings, journal, state, snapshots, disk, peers.clone());
        let raft = raft.await.unwrap();
        let clock = Arc::new(TestClock::at(BEGIN));
        let time: Arc<dyn Clock> = Arc::<TestClock>::clone(&clock);

        let addresses = NodeAddresses {
            peer: "peer".into(),
            api: "api".into(),
            http: "http".into(),
        };
        let services = Arc::new(NoServices);
        let roots = portcullis_cluster::RootKeys::open(&Default::default(), dir.path(), store.clone()).unwrap();
        let audit = crate::audit::AuditLog::new(
            &Default::default(),
            dir.path().join("audit"),
            1,
            time.clone(),
            Box::new(|| None),
        );
        let cluster = Cluster::start(
            portcullis_cluster::NodeSecrets {
                join: Default::default(),
                root_keys: roots,
            },
            Default::default(),
            addresses,
            raft.clone(),
            peers,
            Arc::new(portcullis_cluster::NodeClock::new(Arc::clone(&time))),
            services,
        );
        let guesses = Arc::new(portcullis_backends::GuessLimiter::new(
            Arc::new(store.clone()),
            time.clone(),
        ));
        let hasher = Hasher::new(&portcullis_hash::Settings::default());
        let shared = Arc::new(store.clone());
        let passwords = Arc::new(CredentialCache::new(&Default::default(), shared.clone(), time.clone()));
        let backends = portcullis_backends::Context {
            users: shared.clone(),
            hasher: hasher.clone(),
            credential_cache: passwords.clone(),
            clock: time.clone(),
            keys: shared.clone(),
            upgrades: Arc::new(rehash_queue(1).0),
            cache_dir: dir.path().to_owned(),
            secrets_dir: dir.path().into(),
            is_trial: false,
            secret_hosts: Arc::default(),
        };
        let saved = SavedLogins::new(dir.path(), Disk::open(dir.path(), 0));
        let login_caches = Arc::new(LoginCaches::new(passwords, guesses.clone(), saved, time.clone()));
        let first_admin = super::FirstAdmin::prepare(dir.path(), first_key_file, true).unwrap();
        let imports = Arc::new(ImportJobs::default());
        let bulk_changes = Arc::new(BulkJobs::default());
        let init_key = first_admin.init_key.as_ref().unwrap().to_string();
        Self {
            hasher: hasher.clone(),
            admin: AdminServices::new(super::AdminParts {
                cluster: cluster.clone(),
                store,
                hasher,
                clock: time,
                imports: imports.clone(),
                bulk_changes: bulk_changes.clone(),
                audit,
                guesses,
                site_contacts: Arc::default(),
                first_admin,
                dashboard_url: String::new(),
                adapter_timeout: None,
                reconciler: Arc::new(Reconciler::new(shared, backends)),
                login_caches,
            }),
            init_key,
            imports,
            bulk_changes,
            cluster,
            raft,
            clock,
            _dir: dir,
        }
    }

    /// Also returns the setup token.
    async fn start() -> (Self, String) {
        let node = Self::without_cluster().await;
        let created = node.admin.nodes.init_cluster(&node.init_key).await.unwrap();
        let mut ready = node.cluster.watch_ready();
        let waited = tokio::time::timeout(TIMEOUT, ready.wait_for(|ready| *ready)).await;
        waited.unwrap_or_else(|_| panic!("{:?}", node.cluster.ready())).unwrap();
        (node, created.setup_token)
    }

    /// Also returns the session cookie of the admin ann.
    async fn with_ann() -> (Self, SecretToken) {
        let (node, token) = Self::start().await;
        let cookie = node
            .admin
            .sign_in
            .set_up(&token, "ann", secret(PASSWORD), browser())
            .await
            .unwrap();
        (node, cookie)
    }

    async fn sign_in(&self, name: &str, password: &str) -> Result<SecretToken, SignInError> {
        match self.admin.sign_in.sign_in(name, secret(password), browser()).await? {
            SignInStep::Session(cookie) => Ok(cookie),
            SignInStep::NeedsCode(_) => panic!("{name} has a second factor"),
        }
    }

    async fn create_account(&self, name: &str, role: Role) {
        let call = call();
        let made = self
            .admin
            .operators
            .create_account(&call, name, role, secret(PASSWORD), "");
        made.await.unwrap();
    }

    /// The services on the cluster of this node, but with the store of another one.
    fn admin_with_store_of(&self, other: &Self) -> AdminServices {
        let context = &self.admin.context;
        AdminServices::new(super::AdminParts {
            cluster: self.cluster.clone(),
            store: other.admin.context.store.clone(),
            hasher: self.hasher.clone(),
            clock: context.clock.clone(),
            imports: Arc::default(),
            bulk_changes: Arc::default(),
            audit: context.audit.clone(),
            guesses: context.guesses.clone(),
            site_contacts: Arc::default(),
            first_admin: Default::default(),
            dashboard_url: String::new(),
            adapter_timeout: None,
            reconciler: context.reconciler.clone(),
            login_caches: context.login_caches.clone(),
        })
    }

    fn is_open(&self, cookie: &SecretToken) -> bool {
        self.admin.sign_in.session(cookie.reveal()).is_some()
    }

    /// Stops consensus, so that there is no quorum.
    async fn stop_raft(&self) {
        self.raft.shutdown().await;
    }
}

const PASSWORD: &str = "correct horse battery";
const OTHER_PASSWORD: &str = "staple of a battery";

fn secret(text: &str) -> Secret {
    Secret::new(text)
}

fn options() -> WriteOptions {
    WriteOptions::system()
}

fn call<O: Operation<Target = WholeCluster>>() -> Call<O> {
    Call::system(WholeCluster)
}

fn browser() -> BrowserInfo {
    BrowserInfo {
        address: "10.0.0.1".into(),
        agent: "a browser".into(),
        id: "first browser".into(),
    }
}

fn fields_at_fault<T: std::fmt::Debug>(outcome: Result<T, AdminError>) -> Vec<String> {
    match outcome {
        Err(AdminError::Invalid(violations)) => violations.into_iter().map(|violation| violation.field).collect(),
        other => panic!("{other:?}"),
    }
}

fn is_precondition<T>(outcome: Result<T, AdminError>) -> bool {
    matches!(outcome, Err(AdminError::Precondition(_)))
}
#[tokio::test(flavor = "multi_thread")]
async fn a_missing_bootstrap_file_is_imported_once_it_exists() {
    let (node, _) = TestNode::start().await;
    let settings = json!({"password_hash_algorithm": {"name": "sha256"}, "bootstrap_file": "users.csv"});
    let draft = AuthenticatorDraft {
        mechanism: "password_based".into(),
        backend: "built_in_database".into(),
        settings: settings.as_object().cloned().unwrap(),
        ..AuthenticatorDraft::default()
    };
    let call = Call::system(draft.key());
    let created = node
        .admin
        .authenticators
        .create_authenticator(&call, draft)
        .await
        .unwrap();
    let folder = tempfile::tempdir().unwrap();
    let mut bootstrapper = Bootstrapper::new(&node.admin, folder.path().to_owned());
    for _ in 0..2 {
        assert!(!bootstrapper.import_all().await, "it does not try again");
    }
    std::fs::write(folder.path().join("users.csv"), "user_id,password\nann,x\n").unwrap();
    assert!(bootstrapper.import_all().await);
    assert_eq!(node.admin.directory.count_users(&created.record.key), 1);
}
