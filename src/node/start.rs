//! Creates the parts of a node, each after those that it needs.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use portcullis_backends::{Context, CredentialCache, GuessLimiter, Reconciler};
use portcullis_client::pb::peer::v1::Caller;
use portcullis_cluster::net::{Connections, PeerTls};
use portcullis_cluster::wire::Peers;
use portcullis_cluster::{Cluster, JoinSecrets, NodeAddresses, NodeClock, NodeSecrets, RootKeys, raft};
use portcullis_hash::Hasher;
use portcullis_model::auth::SystemClock;
use portcullis_server::adapters::NatsCallout;
use portcullis_server::admin::{AdminParts, AdminServices, FirstAdmin};
use portcullis_server::api;
use portcullis_server::audit::AuditLog;
use portcullis_server::login::{LoginCaches, LoginLog, LoginService, SavedLogins};
use portcullis_server::telemetry::Traces;
use portcullis_server::upkeep::{RehashQueue, rehash_queue};
use portcullis_store::Store;
use portcullis_store::journal::Journal;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::listeners::{Listeners, scheme};
use super::local_node::LocalNode;
use super::storage::Storage;
use super::{Node, NodeError, background, start_error};
use crate::config::Settings;

impl Node {
    pub(super) async fn start(settings: &Settings, storage: Storage) -> Result<Self, NodeError> {
        let Storage {
            tls,
            journal,
            store,
            snapshots,
            disk,
            backend_files,
        } = storage;
        let connections = Connections::within_file_limit();
        let listeners = Listeners::open(settings).await?;
        let traces = start_traces(settings, &journal)?;
        let builder = PartsBuilder {
            settings,
            listeners: &listeners,
            connections: &connections,
            journal: &journal,
            store: &store,
            clock: Arc::new(NodeClock::new(Arc::new(SystemClock))),
            hasher: Hasher::new(&settings.hash),
        };
        settings.backends.restrict_connections(listeners.addresses());

        let root_keys = builder.load_root_keys().await?;
        let audit = builder.audit_log();
        let peers = builder.peers(tls);
        let saved_logins = SavedLogins::new(&settings.node.data_dir, disk.clone());
        let raft = raft::Handle::start(
            &settings.raft,
            journal.clone(),
            store.clone(),
            snapshots,
            disk,
            peers.clone(),
        )
        .await
        .map_err(start_error("cannot start Raft"))?;

        let (upgrades, rehash_worker) = rehash_queue(settings.hash.rehash_per_second);
        let local = builder.local_node(audit.clone(), Arc::new(upgrades), saved_logins, backend_files)?;
        let cluster = builder.start_cluster(root_keys, raft.clone(), peers, local.clone())?;
        let login = login_service(&local, &cluster, traces.clone());
        let nats = connect_to_nats(settings, &login).await?;
        let admin = builder.admin(&local, &cluster)?;
        let background = background::start(settings, &admin, &login, &local, rehash_worker, nats);

        let mut node = Self {
            audit,
            login,
            cluster,
            raft,
            journal,
            store,
            connections: connections.clone(),
            drain_time: Duration::from_millis(settings.node.drain_ms),
            shutdown: CancellationToken::new(),
            traces,
            servers: JoinSet::new(),
            background,
        };
        node.log_start(settings, &listeners);
        node.start_servers(settings, listeners, connections, admin)?;
        Ok(node)
    }

    fn log_start(&self, settings: &Settings, listeners: &Listeners) {
        let node = self.cluster.node_id();
        let api = &listeners.api_address;
        let peer = &listeners.peer_address;
        let version = env!("CARGO_PKG_VERSION");
        let revision = self.store.applied().index;
        tracing::info!(node, api, peer, revision, version, "node runs");
        if self.cluster.cluster_id().is_none() && !self.cluster.joins_by_itself() {
            let scheme = scheme(&settings.api.tls);
            let command = format!(
                "portcullis --endpoint {scheme}://{api} cluster init --data-dir {}",
                settings.node.data_dir.display()
            );
            tracing::info!(
                command,
                "node has no cluster; to add it to one, start it with a join token; to form a new one, run this command"
            );
        }
    }
}

/// Holds what most parts of a node are made from.
struct PartsBuilder<'a> {
    settings: &'a Settings,
    listeners: &'a Listeners,
    connections: &'a Connections,
    journal: &'a Journal,
    store: &'a Store,
    clock: Arc<NodeClock>,
    hasher: Hasher,
}

impl PartsBuilder<'_> {
    async fn load_root_keys(&self) -> Result<RootKeys, NodeError> {
        let settings = self.settings;
        let mut root_keys =
            RootKeys::open(&settings.secrets, &settings.node.data_dir, self.store.clone()).map_err(NodeError::Start)?;
        // A node without its root key still votes. It has logged the error, and tries again.
        let _ = root_keys.load().await;
        Ok(root_keys)
    }

    fn audit_log(&self) -> Arc<AuditLog> {
        let store = self.store.clone();
        let key = Box::new(move || Some(store.open_keys()?.keys.permanent.derive(b"audit")));
        let folder = self.settings.node.data_dir.join("audit");
        let node_id = self.journal.identity().node_id;
        AuditLog::new(&self.settings.audit, folder, node_id, self.clock.clone(), key)
    }

    fn peers(&self, tls: PeerTls) -> Peers {
        let identity = self.journal.identity();
        let caller = Caller {
            from_id: identity.node_id,
            from_incarnation: identity.incarnation,
            from_process: uuid::Uuid::new_v4().as_u64_pair().1,
            cluster_id: identity.cluster_id.unwrap_or_default(),
            ..Caller::default()
        };
        let routes = self.settings.peer.routes.iter();
        let routes = routes.filter_map(|(id, address)| Some((id.parse().ok()?, address.clone())));
        Peers::new(caller, Arc::new(tls), routes.collect())
    }

    /// Creates the parts that need no cluster: the caches, the authenticators and the log of logins.
    fn local_node(
        &self,
        audit: Arc<AuditLog>,
        upgrades: Arc<RehashQueue>,
        saved_logins: SavedLogins,
        backend_files: PathBuf,
    ) -> Result<Arc<LocalNode>, NodeError> {
        let Self {
            settings,
            clock,
            hasher,
            ..
        } = self;
        let shared = Arc::new(self.store.clone());
        let credential_cache = Arc::new(CredentialCache::new(&settings.hash, shared.clone(), clock.clone()));
        let guesses = Arc::new(GuessLimiter::new(shared.clone(), clock.clone()));
        let caches = LoginCaches::new(credential_cache.clone(), guesses, saved_logins, clock.clone());
        let table_bytes = settings.node.remembered_logins_mib.saturating_mul(1 << 20);
        let caches = Arc::new(caches.with_table_bytes(table_bytes));

        if !settings.site.centre.is_empty() {
            // A site has stored its token, and `doctor` reports a file that it cannot read.
            if self.store.following().is_none() && !self.store.was_rebuilt() {
                settings.site.read().map_err(NodeError::Start)?;
            }
            caches.copy_age.expect_centre();
        }

        let context = Context {
            credential_cache,
            users: shared.clone(),
            hasher: hasher.clone(),
            clock: clock.clone(),
            keys: shared.clone(),
            upgrades: upgrades.clone(),
            cache_dir: backend_files,
            is_trial: false,
            secret_hosts: Arc::new(settings.backends.secret_hosts.clone()),
            secrets_dir: settings.backends.secrets_dir(&settings.node.data_dir).into(),
        };
        let reconciler = Arc::new(Reconciler::new(shared, context));

        Ok(Arc::new(LocalNode {
            log: Arc::new(login_log(&settings.api)?),
            audit,
            reconciler,
            hasher: hasher.clone(),
            upgrades,
            clock: clock.clone(),
            store: self.store.clone(),
            imports: Arc::default(),
            bulk_changes: Arc::default(),
            site_contacts: Arc::default(),
            caches,
            connections: self.connections.clone(),
            missing_secrets: Default::default(),
            weak_settings: settings.weak_settings(),
            adapters_url: self.listeners.adapters_url(settings),
        }))
    }

    fn start_cluster(
        &self,
        root_keys: RootKeys,
        raft: raft::Handle,
        peers: Peers,
        local: Arc<LocalNode>,
    ) -> Result<Cluster, NodeError> {
        let settings = self.settings.cluster.clone();
        let is_member = self.journal.has_log();
        let secrets = NodeSecrets {
            join: JoinSecrets::read(&settings, is_member).map_err(NodeError::Start)?,
            root_keys,
        };
        let addresses = NodeAddresses {
            peer: self.listeners.peer_address.clone(),
            api: self.listeners.api_address.clone(),
            http: self.listeners.http_address.clone(),
        };
        let clock = self.clock.clone();
        Ok(Cluster::start(secrets, settings, addresses, raft, peers, clock, local))
    }

    fn admin(&self, local: &LocalNode, cluster: &Cluster) -> Result<AdminServices, NodeError> {
        let adapters = &self.settings.adapters;
        let has_adapters = !adapters.listen.is_empty() || !adapters.nats.servers.is_empty();
        Ok(AdminServices::new(AdminParts {
            cluster: cluster.clone(),
            store: self.store.clone(),
            hasher: self.hasher.clone(),
            clock: self.clock.clone(),
            imports: local.imports.clone(),
            bulk_changes: local.bulk_changes.clone(),
            audit: local.audit.clone(),
            guesses: local.caches.guesses.clone(),
            site_contacts: local.site_contacts.clone(),
            first_admin: self.first_admin(cluster)?,
            dashboard_url: self.listeners.dashboard_url(self.settings),
            adapter_timeout: has_adapters.then(|| Duration::from_millis(adapters.timeout_ms)),
            reconciler: local.reconciler.clone(),
            login_caches: local.caches.clone(),
        }))
    }

    fn first_admin(&self, cluster: &Cluster) -> Result<FirstAdmin, NodeError> {
        if self.store.has_operators() {
            return Ok(FirstAdmin::default());
        }
        let settings = self.settings;
        let needs_init = !cluster.joins_by_itself();
        FirstAdmin::prepare(&settings.node.data_dir, &settings.admin.first_key_file, needs_init)
            .map_err(start_error("cannot prepare the first admin"))
    }
}

fn start_traces(settings: &Settings, journal: &Journal) -> Result<Option<Arc<Traces>>, NodeError> {
    let traces = Traces::start(&settings.telemetry.traces, journal.identity().node_id)
        .map_err(start_error("cannot start traces"))?;
    Ok(traces.map(Arc::new))
}

fn login_log(settings: &api::Settings) -> Result<LoginLog, NodeError> {
    let mut key = [0; 32];
    getrandom::fill(&mut key).map_err(start_error("cannot get random bytes"))?;
    Ok(LoginLog::new(
        settings.logged_names,
        settings.logged_denials_per_second,
        &key,
    ))
}

fn login_service(local: &LocalNode, cluster: &Cluster, traces: Option<Arc<Traces>>) -> Arc<LoginService> {
    Arc::new(LoginService {
        cluster: cluster.clone(),
        authenticators: local.reconciler.clone(),
        store: local.store.clone(),
        hasher: local.hasher.clone(),
        clock: local.clock.clone(),
        metrics: Arc::default(),
        authorizations: Arc::default(),
        caches: local.caches.clone(),
        log: local.log.clone(),
        traces,
    })
}

async fn connect_to_nats(settings: &Settings, login: &Arc<LoginService>) -> Result<Option<NatsCallout>, NodeError> {
    if settings.adapters.nats.servers.is_empty() {
        return Ok(None);
    }
    let callout = NatsCallout::connect(&settings.adapters, login.clone())
        .await
        .map_err(start_error("cannot use `adapters.nats`"))?;
    Ok(Some(callout))
}
