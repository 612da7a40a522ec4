//! Starts the parts of a node, runs them, and stops them in order.

mod background;
pub mod control;
mod format;
mod listeners;
mod local_node;
mod missing_secrets;
pub mod restore;
mod servers;
mod socket_path;
mod start;
mod storage;

use std::fmt::Display;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::select_all;
use portcullis_cluster::net::Connections;
use portcullis_cluster::{Cluster, JoinOutcome, raft};
use portcullis_model::tasks;
use portcullis_model::tasks::supervise;
use portcullis_server::audit::AuditLog;
use portcullis_server::login::LoginService;
use portcullis_server::telemetry::Traces;
use portcullis_store::Store;
use portcullis_store::journal::Journal;
use rustix::process::{Resource, Rlimit, setrlimit};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

pub(crate) use self::listeners::configured_address;
use self::storage::Storage;
use crate::config::Settings;

/// Limits the stop after the drain, because supervisors kill a process after ten seconds.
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
        while let RunEnd::RestartAs(id) = run_until_signal(&settings)? {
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
    // Other systems have only the limit above, and decide by themselves who may debug a process.
    #[cfg(target_os = "linux")]
    rustix::process::set_dumpable_behavior(rustix::process::DumpableBehavior::NotDumpable)?;
    Ok(())
}

/// Why a node has stopped in order.
#[derive(PartialEq, Eq)]
enum RunEnd {
    Signal,
    /// The cluster has refused the id of the node, and offers this one.
    RestartAs(u64),
}

fn run_until_signal(settings: &Settings) -> Result<RunEnd, NodeError> {
    // The storage is opened before there are other threads, because this can take long.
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
        let mut end = node.run(&mut signals).await?;
        if end == RunEnd::Signal {
            control::notify(&[sd_notify::NotifyState::Stopping]);
        }
        tokio::select! {
            () = node.stop() => tracing::info!("stopped"),
            () = signals.receive() => {
                tracing::warn!("second signal: stopping at once");
                end = RunEnd::Signal;
            }
        }
        Ok(end)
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
    connections: Connections,
    drain_time: Duration,
    shutdown: CancellationToken,
    traces: Option<Arc<Traces>>,
    servers: JoinSet<Result<(), String>>,
    login: Arc<LoginService>,
    background: JoinSet<()>,
}

impl Node {
    /// Returns when the node has to stop. Fails if it cannot continue.
    async fn run(&mut self, signals: &mut StopSignals) -> Result<RunEnd, NodeError> {
        tokio::select! {
            () = signals.receive() => Ok(RunEnd::Signal),
            JoinOutcome::NeedsId(id) = self.cluster.join() => Ok(RunEnd::RestartAs(id)),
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
        if !self.drain_time.is_zero() && self.cluster.is_balanced() {
            self.drain().await;
        }
        if timeout(STOP_TIMEOUT, self.stop_in_order()).await.is_err() {
            tracing::warn!("stop timed out; committed data is safe");
        }
    }

    /// Answers logins until the load balancer has dropped this node, and the clients of open connections have moved.
    #[expect(
        clippy::disallowed_methods,
        reason = "a load balancer does not say when it has dropped a node"
    )]
    async fn drain(&self) {
        tracing::info!(time = ?self.drain_time, "draining");
        let half = self.drain_time / 2;
        tokio::join!(self.cluster.step_down(LEADERSHIP_TIMEOUT), tokio::time::sleep(half));
        // An earlier new connection could be sent to this node again.
        self.connections.end_reuse();
        tokio::time::sleep(half).await;
    }

    /// Hands over leadership, finishes requests, and closes the files.
    async fn stop_in_order(&mut self) {
        // Without a quorum the last logins are lost, and the next login of each user is recorded instead.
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
        self.close_files().await;
        if let Some(exported) = exported {
            // Errors are already in the log.
            let _ = exported.await;
        }
    }

    async fn close_files(&self) {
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
    }
}
