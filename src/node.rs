//! Starts the parts of a node, runs them, and stops them in order.

mod background;
pub mod control;
mod format;
mod listeners;
mod local_node;
pub mod restore;
mod storage;

use std::fmt::Display;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::select_all;
use portcullis_backends::{Context, CredentialCache, GuessLimiter, Reconciler};
use portcullis_client::pb::peer::v1::Caller;
use portcullis_cluster::net::{Connections, PeerTls, Port};
use portcullis_cluster::wire::Peers;
use portcullis_cluster::{Cluster, JoinOutcome, JoinSecrets, NodeAddresses, RootKeys, raft};
use portcullis_hash::Hasher;
use portcullis_model::auth::{Clock, SystemClock};
use portcullis_model::tasks;
use portcullis_model::tasks::supervise;
use portcullis_server::adapters::{Adapters, NatsCallout};
use portcullis_server::admin::{Admin, AdminParts, FirstAdmin, ImportJobs, rehash_queue};
use portcullis_server::api::PublicParts;
use portcullis_server::audit::AuditLog;
use portcullis_server::login::{LoginCaches, LoginLog, LoginService, SavedLogins};
use portcullis_server::telemetry::Traces;
use portcullis_server::{api, telemetry};
use portcullis_store::Store;
use portcullis_store::journal::Journal;
use rustix::process::{DumpableBehavior, Resource, Rlimit, set_dumpable_behavior, setrlimit};
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use self::listeners::{Listeners, scheme};
use self::local_node::LocalNode;
use self::storage::Storage;
use crate::config::Settings;

/// Limits the whole stop, because supervisors kill a process after ten seconds.
const STOP_TIMEOUT: Duration = Duration::from_secs(8);
const LEADERSHIP_TIMEOUT: Duration = Duration::from_secs(3);
const REQUESTS_TIMEOUT: Duration = Duration::from_secs(3);
const LAST_LOGINS_TIMEOUT: Duration = Duration::from_secs(1);
const TRACES_TIMEOUT: Duration = Duration::from_secs(5);

/// Why a node does not run. The error is already in the log.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// The configuration or the data folder cannot be used.
    #[error("cannot start: {0}")]
    Start(String),
    /// The node has run and then failed.
    #[error("stopped: {0}")]
    Failed(String),
}

/// Converts an error while the node starts. `problem` says what failed.
fn start_error<E: Display>(problem: &str) -> impl FnOnce(E) -> NodeError + '_ {
    move |error| NodeError::Start(format!("{problem}: {error}"))
}

/// Runs a node until SIGTERM or SIGINT.
pub fn run(settings: Settings) -> Result<(), NodeError> {
    let run = || {
        protect_secrets().map_err(start_error("cannot turn off core dumps"))?;
        while let Some(id) = run_until_signal(&settings)? {
            tracing::info!(node = id, "node id is taken; starting again with a free one");
            storage::change_node_id(&settings.node.data_dir, id).map_err(start_error("cannot change the node id"))?;
        }
        Ok(())
    };
    run().inspect_err(|error| tracing::error!("{error}"))
}

/// Makes new files private, and keeps the keys and passwords in memory from core dumps and from other processes.
fn protect_secrets() -> rustix::io::Result<()> {
    rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o077));
    setrlimit(
        Resource::Core,
        Rlimit {
            current: Some(0),
            maximum: Some(0),
        },
    )?;
    set_dumpable_behavior(DumpableBehavior::NotDumpable)
}

/// Returns an id if the node must start again with it.
fn run_until_signal(settings: &Settings) -> Result<Option<u64>, NodeError> {
    // Before there are other threads, because this can take long.
    let storage = Storage::open(settings)?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .thread_name("api")
        .enable_all()
        .build();
    let runtime = runtime.map_err(start_error("cannot start threads"))?;
    let result = runtime.block_on(async {
        let signals = StopSignals::new([SignalKind::terminate(), SignalKind::interrupt()]);
        let mut signals = signals.map_err(start_error("cannot handle signals"))?;
        let _survives_sighup = portcullis_cluster::net::ReloadTimer::start();
        let mut node = Node::start(settings, storage).await?;
        let notifier = supervise("systemd", node.cluster.clone(), control::keep_notifying);
        node.background.spawn(notifier);
        let mut new_id = node.run(&mut signals).await?;
        if new_id.is_none() {
            control::notify(&[sd_notify::NotifyState::Stopping]);
        }
        tokio::select! {
            () = node.stop() => tracing::info!("stopped"),
            () = signals.receive() => {
                tracing::warn!("second signal: stopping at once");
                new_id = None;
            }
        }
        Ok(new_id)
    });
    // Abandoned requests must not delay the exit.
    runtime.shutdown_timeout(Duration::from_millis(200));
    result
}

/// Signals that stop the process in order.
pub(crate) struct StopSignals(Vec<Signal>);

impl StopSignals {
    pub(crate) fn new(kinds: impl IntoIterator<Item = SignalKind>) -> io::Result<Self> {
        Ok(Self(kinds.into_iter().map(signal).collect::<Result<_, _>>()?))
    }

    /// Returns after the next signal.
    pub(crate) async fn receive(&mut self) {
        select_all(self.0.iter_mut().map(|signal| Box::pin(signal.recv()))).await;
    }
}

/// A running node.
struct Node {
    audit: Arc<AuditLog>,
    cluster: Cluster,
    raft: raft::Handle,
    journal: Journal,
    store: Store,
    shutdown: CancellationToken,
    traces: Option<Arc<Traces>>,
    servers: JoinSet<Result<(), String>>,
    login: Arc<LoginService>,
    background: JoinSet<()>,
}

impl Node {
    async fn start(settings: &Settings, storage: Storage) -> Result<Self, NodeError> {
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
        let clock: Arc<dyn Clock> = Arc::new(SystemClock);
        let traces = Traces::start(&settings.telemetry.traces, journal.identity().node_id)
            .map_err(start_error("cannot start traces"))?
            .map(Arc::new);
        let hasher = Hasher::new(&settings.hash);
        settings.backends.restrict_connections(listeners.addresses());
        let mut root_keys =
            RootKeys::open(&settings.secrets, &settings.node.data_dir, store.clone()).map_err(NodeError::Start)?;
        // A sealed node still votes. It has logged the error, and tries again.
        let _is_sealed = root_keys.load().await.is_err();
        let audit = audit_log(settings, &journal, store.clone(), clock.clone());
        let peers = peers(settings, &journal, tls);
        let log = journal.clone();
        let state = store.clone();
        let saved_logins = SavedLogins::new(&settings.node.data_dir, disk.clone());
        let raft = raft::Handle::start(&settings.raft, log, state, snapshots, disk, peers.clone())
            .await
            .map_err(start_error("cannot start Raft"))?;

        let shared = Arc::new(store.clone());
        let (upgrades, upgrader) = rehash_queue(settings.hash.rehash_per_second);
        let upgrades = Arc::new(upgrades);
        let credential_cache = Arc::new(CredentialCache::new(&settings.hash, shared.clone(), clock.clone()));
        let guesses = Arc::new(GuessLimiter::new(shared.clone(), clock.clone()));
        let caches = Arc::new(LoginCaches::new(
            credential_cache.clone(),
            guesses.clone(),
            saved_logins,
            clock.clone(),
        ));
        let context = Context {
            credential_cache,
            users: shared.clone(),
            hasher: hasher.clone(),
            clock: clock.clone(),
            keys: shared.clone(),
            upgrades: upgrades.clone(),
            cache_dir: backend_files,
            secret_hosts: Arc::new(settings.backends.secret_hosts.clone()),
            secrets_dir: settings.backends.secrets_dir(&settings.node.data_dir),
        };
        let reconciler = Arc::new(Reconciler::new(shared, context));

        let imports = Arc::<ImportJobs>::default();
        let addresses = NodeAddresses {
            peer: listeners.peer_address.clone(),
            api: listeners.api_address.clone(),
            http: listeners.http_address.clone(),
        };
        let log = Arc::new(login_log(&settings.api)?);
        let services = Arc::new(LocalNode {
            log: log.clone(),
            audit: audit.clone(),
            reconciler: reconciler.clone(),
            hasher: hasher.clone(),
            upgrades,
            clock: clock.clone(),
            store: store.clone(),
            imports: imports.clone(),
            caches: caches.clone(),
            weak_settings: settings.weak_settings(),
            adapters_url: listeners.adapters_url(settings),
        });
        let cluster_settings = settings.cluster.clone();
        let secrets = JoinSecrets::read(&settings.cluster, journal.has_log()).map_err(NodeError::Start)?;
        let cluster = Cluster::start(
            portcullis_cluster::NodeSecrets {
                join: secrets,
                root_keys,
            },
            cluster_settings,
            addresses,
            raft.clone(),
            peers,
            clock.clone(),
            services,
        );
        let shutdown = CancellationToken::new();
        let login = Arc::new(LoginService {
            cluster: cluster.clone(),
            authenticators: reconciler.clone(),
            store: store.clone(),
            hasher: hasher.clone(),
            clock: clock.clone(),
            metrics: Arc::default(),
            authorizations: Arc::default(),
            caches: caches.clone(),
            log,
            traces: traces.clone(),
        });
        let mut nats = None;
        if !settings.adapters.nats.servers.is_empty() {
            let callout = NatsCallout::connect(&settings.adapters, login.clone()).await;
            nats = Some(callout.map_err(start_error("cannot use `adapters.nats`"))?);
        }
        let sources = telemetry::Sources {
            cluster: cluster.clone(),
            logins: login.metrics.clone(),
            store: store.clone(),
            authorizations: login.authorizations.clone(),
            remembered: Arc::new(move || caches.counts()),
            guesses: guesses.clone(),
            authenticators: reconciler,
            connections,
            clock: clock.clone(),
        };
        let first_admin = match store.has_operators() {
            true => Ok(FirstAdmin::default()),
            false => FirstAdmin::prepare(
                &settings.node.data_dir,
                &settings.admin.first_key_file,
                !cluster.joins_by_itself(),
            ),
        };
        let admin = Admin::new(AdminParts {
            cluster: cluster.clone(),
            store: store.clone(),
            hasher,
            clock: clock.clone(),
            imports,
            audit: audit.clone(),
            guesses,
            first_admin: first_admin.map_err(start_error("cannot prepare the first admin"))?,
            dashboard_url: listeners.dashboard_url(settings),
        });
        let has_adapters = !settings.adapters.listen.is_empty() || !settings.adapters.nats.servers.is_empty();
        let admin =
            admin.with_adapter_timeout(has_adapters.then(|| Duration::from_millis(settings.adapters.timeout_ms)));
        let admin = admin.with_reconciler(&login.authenticators);
        let background = background::start(settings, &admin, &login, &audit, upgrader, nats);
        let mut node = Self {
            audit,
            login: login.clone(),
            cluster,
            raft,
            journal,
            store,
            shutdown: shutdown.clone(),
            traces,
            servers: JoinSet::new(),
            background,
        };
        node.log_start(settings, &listeners);
        let pages =
            portcullis_dashboard::AppState::new(admin.clone(), clock, shutdown.clone(), settings.dashboard.clone());
        node.serve(
            settings,
            listeners,
            PublicParts { admin, login, shutdown },
            sources,
            pages,
        )?;
        Ok(node)
    }

    /// Starts the servers. That for peers is the first, so that a node that answers clients can also be added to a cluster.
    fn serve(
        &mut self,
        settings: &Settings,
        listeners: Listeners,
        parts: PublicParts,
        sources: telemetry::Sources,
        pages: portcullis_dashboard::AppState,
    ) -> Result<(), NodeError> {
        let connections = sources.connections.clone();
        let peer = {
            // On the threads of Raft, so that busy API threads do not delay heartbeats.
            let _on_raft = self.raft.runtime().enter();
            let listener = listeners.peer.into_std().and_then(TcpListener::from_std);
            let listener = listener.map_err(start_error("cannot listen for peers"))?;
            let cluster = self.cluster.clone();
            let shutdown = self.shutdown.clone();
            let server = portcullis_cluster::peer_server(listener, connections.clone(), cluster, shutdown);
            server.map_err(start_error("cannot serve the peers"))?
        };
        if let Some(listener) = listeners.adapters {
            let server = Adapters::port(&settings.adapters, listener, parts.admin.clone(), parts.login.clone())
                .serve(connections.clone(), self.shutdown.clone())
                .map_err(start_error("cannot use `adapters.tls`"))?;
            self.servers
                .spawn(async move { server.await.map_err(|error| format!("adapters: {error}")) });
        }
        let (public, services) = api::public_server(&settings.api, listeners.api, connections.clone(), parts)
            .map_err(start_error("cannot serve clients"))?;
        for (server, runtime) in [(peer, self.raft.runtime()), (public, &Handle::current())] {
            let serve = async move { server.await.map_err(|error| error.to_string()) };
            self.servers.spawn_on(serve, runtime);
        }
        if let Some(listener) = listeners.http {
            let pages = settings.dashboard.enabled.then(|| portcullis_dashboard::routes(pages));
            let monitoring = telemetry::routes(sources);
            // JSON must be no way around the client certificates that the gRPC port demands.
            let skips_certificates =
                !settings.api.tls.ca.as_os_str().is_empty() && settings.http.tls.ca.as_os_str().is_empty();
            let json = portcullis_gateway::routes(&settings.api, services).map_err(start_error("cannot serve JSON"))?;
            let json = (settings.api.json && !skips_certificates).then_some(json);
            let routes = monitoring
                .clone()
                .merge(json.unwrap_or_default())
                .merge(pages.unwrap_or_default());
            let server = Port::http(&settings.http, listener, routes, monitoring)
                .serve(connections, self.shutdown.clone())
                .map_err(start_error("cannot use `http.tls`"))?;
            self.servers
                .spawn(async move { server.await.map_err(|error| format!("HTTP: {error}")) });
        }
        Ok(())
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
                "node has no cluster; form one with this command, or start the node with a join token"
            );
        }
    }

    /// Returns after a signal, with a free id if the cluster refuses the present one, or with an error if the node cannot continue.
    async fn run(&mut self, signals: &mut StopSignals) -> Result<Option<u64>, NodeError> {
        tokio::select! {
            () = signals.receive() => Ok(None),
            JoinOutcome::NeedsId(id) = self.cluster.join() => Ok(Some(id)),
            error = self.raft.failed() => Err(NodeError::Failed(format!("Raft failed: {error}"))),
            name = tasks::vital_failure() => Err(NodeError::Failed(format!("the task `{name}` panicked"))),
            ended = self.servers.join_next() => Err(NodeError::Failed(match ended {
                Some(Ok(Err(error))) => error,
                Some(Err(error)) => format!("a server failed: {error}"),
                Some(Ok(Ok(()))) | None => "a server ended".into(),
            })),
        }
    }

    async fn stop(&mut self) {
        tracing::info!("stopping");
        if timeout(STOP_TIMEOUT, self.stop_in_order()).await.is_err() {
            tracing::warn!("stop timed out; committed data is safe");
        }
    }

    /// Hands over leadership, finishes requests, and closes the files.
    async fn stop_in_order(&mut self) {
        // Without a quorum they are lost, and the next login of each user is recorded instead.
        let _ = timeout(LAST_LOGINS_TIMEOUT, self.login.record_logins()).await;
        self.cluster.step_down(LEADERSHIP_TIMEOUT).await;
        self.shutdown.cancel();
        let finished = async { while self.servers.join_next().await.is_some() {} };
        if timeout(REQUESTS_TIMEOUT, finished).await.is_err() {
            tracing::warn!("unfinished requests aborted");
        }
        self.servers.shutdown().await;
        let traces = self.traces.take();
        let exported = traces.map(|traces| spawn_blocking(move || traces.stop(TRACES_TIMEOUT)));
        self.background.shutdown().await;
        self.raft.shutdown().await;
        let store = self.store.clone();
        let journal = self.journal.clone();
        let audit = self.audit.clone();
        let caches = self.login.caches.clone();
        let closed = spawn_blocking(move || {
            audit.flush(Duration::ZERO);
            let closed = store.close().map_err(|error| error.to_string());
            journal.close();
            caches.save(&store);
            closed
        });
        if let Err(error) = closed.await.unwrap_or_else(|error| Err(error.to_string())) {
            tracing::warn!(error, "store not closed cleanly; it is checked at the next start");
        }
        if let Some(exported) = exported {
            // Errors are already in the log.
            let _ = exported.await;
        }
    }
}

fn audit_log(settings: &Settings, journal: &Journal, store: Store, clock: Arc<dyn Clock>) -> Arc<AuditLog> {
    let key = Box::new(move || Some(store.open_keys()?.keys.permanent.derive(b"audit")));
    AuditLog::new(
        &settings.audit,
        settings.node.data_dir.join("audit"),
        journal.identity().node_id,
        clock,
        key,
    )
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

fn peers(settings: &Settings, journal: &Journal, tls: PeerTls) -> Peers {
    let identity = journal.identity();
    let caller = Caller {
        from_id: identity.node_id,
        from_incarnation: identity.incarnation,
        cluster_id: identity.cluster_id.unwrap_or_default(),
        ..Caller::default()
    };
    let peer = &settings.peer;

    let routes = peer.routes.iter();
    let routes = routes.filter_map(|(id, address)| Some((id.parse().ok()?, address.clone())));
    Peers::new(caller, Arc::new(tls), routes.collect())
}
