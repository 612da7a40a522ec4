//! The routes for monitoring, and `/metrics` for Prometheus.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::response::IntoResponse;
use axum::routing::get;
use portcullis_backends::{GuessLimiter, Reconciler};
use portcullis_client::pb::v1::node_verdict::State as VerdictState;
use portcullis_cluster::net::{Connections, LimitedConnections};
use portcullis_cluster::{Cluster, NodeReport};
use portcullis_model::auth::{Adapter, AuthenticatorReport, Clock, LoginMetrics, ProviderStatus, Reason};
use portcullis_model::tasks;
use portcullis_store::Store;

use super::calls::CallCounts;
use super::exposition::{Exposition, Labels};
use super::health;
use super::logging::dropped_lines;
use super::process::add_process;
use super::refused_keys::RefusedKeys;
use super::sites::SiteSamples;
use super::undecided::{UndecidedCounts, UndecidedKind};

/// Name with labels, type and help text of each metric.
pub const DESCRIPTIONS: &str = "\
grpc_server_handled_total{grpc_type,grpc_service,grpc_method,grpc_code} counter Calls of the API that have ended, by status. Calls in JSON count too.
grpc_server_handling_seconds{grpc_type,grpc_service,grpc_method} histogram Duration of the calls of the API.
grpc_server_started_total{grpc_type,grpc_service,grpc_method} counter Calls of the API that have begun. A stream counts once.
portcullis_api_key_expiry_timestamp_seconds gauge When the first API key expires or has expired.
portcullis_audit_events_lost_total counter Audit events that were dropped because too many were waiting.
portcullis_audit_failing gauge Whether this node cannot write its audit files.
portcullis_authenticator_duration_seconds{chain,authenticator} histogram Duration of authenticator decisions.
portcullis_authenticator_reasons_total{chain,authenticator,reason} counter Denials and failures of authenticators by reason.
portcullis_authenticator_results_total{chain,authenticator,result} counter Decisions of authenticators: success (allowed), failed (denied), nomatch (unknown client) or failure (error).
portcullis_authorizations_total{decision} counter Decisions of authorization requests.
portcullis_backend_failing{chain,authenticator} gauge Whether the logins of an enabled authenticator fail although this node reaches its backend.
portcullis_backend_logins{chain,authenticator,state} gauge Logins that the backend is checking (asking) and that wait for it (waiting).
portcullis_backend_up{chain,authenticator} gauge Whether this node can use the backend of an enabled authenticator.
portcullis_backend_warning{chain,authenticator} gauge Whether an authenticator works but needs attention, for example because its CA expires or its changed secret is refused.
portcullis_build_info{version} gauge Version of this node.
portcullis_cache_entries{chain,authenticator} gauge Approximate number of cached backend results.
portcullis_cache_lookups_total{chain,authenticator,result} counter Lookups in the cache of backend results.
portcullis_certificate_expiry_timestamp_seconds{port} gauge When the certificate of a port expires.
portcullis_certificate_reload_failing{port} gauge Whether the certificate files of a port have changed and are invalid.
portcullis_clock_offset_seconds{peer} gauge How far the clock of a member is ahead of this node's, in seconds.
portcullis_cluster_version gauge The version at which the cluster was last finalised.
portcullis_connections{port} gauge Open connections.
portcullis_connections_limited_total{port,limit} counter New connections that met a limit: of their address, of the port, or of open files.
portcullis_decision_duration_seconds histogram Duration of logins.
portcullis_decisions_total{decision,reason} counter Logins by decision and exact reason. An exchange of several messages counts once.
portcullis_disk_bytes gauge Disk space used by state and journal, in bytes.
portcullis_disk_free_bytes gauge Free space on the disk of the data folder, in bytes.
portcullis_disk_low gauge Whether new data is refused because the disk is almost full.
portcullis_disk_sync_duration_seconds histogram Duration of the syncs of the journal, for which each write and each election waits.
portcullis_guesses_total counter Different wrong passwords that this node has checked.
portcullis_hash_jobs{state} gauge Passwords that are being hashed (running) and that wait for a thread (waiting).
portcullis_hash_jobs_total{result} counter Passwords that were hashed or verified (done) and refused because of overload (refused).
portcullis_hash_threads gauge Threads that hash passwords.
portcullis_journal_lost gauge Whether the journal of this node was deleted, moved or replaced while the node runs.
portcullis_last_backup_timestamp_seconds gauge When this node last sent a complete backup; 0 if it never has.
portcullis_locked_names gauge Names that refuse some clients now because of wrong passwords.
portcullis_log_lines_dropped_total counter Log lines dropped because standard error was not read fast enough.
portcullis_memory_limit_bytes gauge The memory limit of the container of this node, or else the memory of its machine, in bytes.
portcullis_node_info{node} gauge The id of this node.
portcullis_raft_applied_index gauge Index of the last log entry applied by this node.
portcullis_raft_last_log_index gauge Index of the last entry in the log of this node.
portcullis_raft_leader gauge Whether this node is the leader and has a quorum.
portcullis_raft_quorum gauge Whether a majority has answered the leader of this node within the election timeout.
portcullis_raft_snapshot_index gauge Index of the last log entry in the newest snapshot.
portcullis_raft_spare_voters gauge How many voters may stop while writes go on, as far as this node knows the calls that work.
portcullis_raft_term gauge Raft term.
portcullis_raft_voter gauge Whether this node votes.
portcullis_raft_voters gauge Voters of the cluster.
portcullis_ready gauge Whether this node answers logins.
portcullis_readmissions_total counter Logins of returning devices that Mosquitto has allowed without a request. The other metrics count them too.
portcullis_refused_keys_total counter Calls of services and brokers that were refused because of their API key.
portcullis_rehashes_total{result} counter Password hashes replaced by stronger ones (done) and postponed to the next login (dropped).
portcullis_remembered{kind} gauge Cached passwords, login records (rules), and the IDs and networks of known clients, in the memory of this node.
portcullis_remembered_logins_dropped_total counter Login records that this node has dropped early, because their table was full.
portcullis_sealed gauge Whether this node lacks the root key.
portcullis_site_copy_age_seconds{site} gauge Time since the copy of a site was last up to date, in seconds. A site without a copy reports +Inf.
portcullis_site_findings{site,severity} gauge Failures and warnings of a site, as `site get` shows them. A site without any has no series.
portcullis_site_max_offline_seconds{site} gauge The age of its copy at which a site stops deciding, in seconds.
portcullis_sites{state} gauge Sites of this centre: up_to_date, copying, new, failing, held, silent or expired.
portcullis_snapshot_failing gauge Whether the last snapshot failed.
portcullis_staleness_seconds gauge Maximum age of the data on this node, in seconds.
portcullis_store_failing gauge Whether this node cannot write its folder `state`, and works from memory.
portcullis_task_failures_total{task} counter Background tasks that panicked or ended with an error, and were restarted.
portcullis_undecided_total{adapter,kind} counter Logins, messages and subscribers of brokers that got no decision in time.
portcullis_uptime_seconds gauge Time since the start of this node, in seconds.
portcullis_users gauge Users in the built-in databases.
portcullis_verdict{state} gauge What this node does for its clients: serving, stale (it answers logins from old data) or not_serving. One of them is 1.
process_cpu_seconds_total counter User and system CPU time, in seconds.
process_max_fds gauge Limit of open file descriptors.
process_open_fds gauge Open file descriptors.
process_resident_memory_bytes gauge Resident memory, in bytes.
process_start_time_seconds gauge When the process started, in seconds since 1970.
process_threads gauge Threads of the process.
";

/// Histogram buckets, from lookups in memory to slow backends.
pub(super) const BOUNDS: [Duration; 12] = [
    Duration::from_micros(100),
    Duration::from_micros(500),
    Duration::from_millis(1),
    Duration::from_millis(5),
    Duration::from_millis(10),
    Duration::from_millis(25),
    Duration::from_millis(50),
    Duration::from_millis(100),
    Duration::from_millis(250),
    Duration::from_secs(1),
    Duration::from_secs(5),
    Duration::from_secs(30),
];

/// Decisions about topics since the start.
#[derive(Default)]
pub struct AuthorizationCounts {
    pub allowed: AtomicU64,
    pub denied: AtomicU64,
}

/// The number of entries in the caches of this node.
pub struct RememberedCounts {
    pub passwords: usize,
    pub logins: usize,
    pub displaced_logins: u64,
}

/// Sources of metrics.
#[derive(Clone)]
pub struct Sources {
    pub cluster: Cluster,
    pub logins: Arc<LoginMetrics>,
    pub store: Store,
    pub authorizations: Arc<AuthorizationCounts>,
    pub calls: Arc<CallCounts>,
    pub refused_keys: Arc<RefusedKeys>,
    pub undecided: Arc<UndecidedCounts>,
    pub readmissions: Arc<AtomicU64>,
    /// Counts verified passwords, and remembered logins.
    pub remembered: Arc<dyn Fn() -> RememberedCounts + Send + Sync>,
    pub guesses: Arc<GuessLimiter>,
    pub sites: Arc<dyn Fn() -> SiteSamples + Send + Sync>,
    /// Says why the node answers no logins.
    pub readiness: Arc<dyn Fn() -> Result<(), String> + Send + Sync>,
    pub authenticators: Arc<Reconciler>,
    /// The connections of all ports.
    pub connections: Connections,
    pub clock: Arc<dyn Clock>,
}

/// The routes. They need no key, because they contain no user data.
pub fn routes(sources: Sources) -> Router {
    Router::new()
        .route("/metrics", get(metrics))
        .route("/healthz", get(health::live))
        .route("/readyz", get(health::ready))
        .with_state(sources)
}

async fn metrics(State(sources): State<Sources>) -> impl IntoResponse {
    let headers = [(CACHE_CONTROL, "no-store"), (CONTENT_TYPE, "text/plain; version=0.0.4")];
    (headers, sources.exposition().text(DESCRIPTIONS))
}

impl Sources {
    fn exposition(&self) -> Exposition {
        let mut exposition = Exposition::default();
        exposition.add("portcullis_build_info", &[("version", env!("CARGO_PKG_VERSION"))], 1);
        exposition.add("portcullis_log_lines_dropped_total", &[], dropped_lines());
        for (task, status) in tasks::statuses() {
            exposition.add("portcullis_task_failures_total", &[("task", task)], status.failures);
        }
        self.calls.add_to(&mut exposition);
        exposition.add("portcullis_refused_keys_total", &[], self.refused_keys.total());
        self.add_logins(&mut exposition);
        self.add_authorizations(&mut exposition);
        self.add_undecided(&mut exposition);
        let readmissions = self.readmissions.load(Ordering::Relaxed);
        exposition.add("portcullis_readmissions_total", &[], readmissions);
        self.add_caches_and_guesses(&mut exposition);
        for authenticator in &self.cluster.authenticators() {
            add_authenticator(&mut exposition, authenticator);
        }
        self.add_connections(&mut exposition);
        self.add_key_expiry(&mut exposition);
        (self.sites)().add_to(&mut exposition);

        let report = self.cluster.report();
        add_node(&mut exposition, &report);
        self.add_cluster(&mut exposition);
        let syncs = self.cluster.sync_times();
        exposition.add_histogram(
            "portcullis_disk_sync_duration_seconds",
            &[],
            syncs.buckets(),
            syncs.count,
            syncs.sum,
        );
        let audit = report.audit.unwrap_or_default();
        exposition.add("portcullis_audit_events_lost_total", &[], audit.lost);
        exposition.add("portcullis_audit_failing", &[], u8::from(!audit.error.is_empty()));
        exposition.add("portcullis_sealed", &[], u8::from(self.store.open_keys().is_none()));
        add_process(&mut exposition);
        exposition
    }

    fn add_authorizations(&self, exposition: &mut Exposition) {
        for (decision, count) in [
            ("allow", &self.authorizations.allowed),
            ("deny", &self.authorizations.denied),
        ] {
            exposition.add(
                "portcullis_authorizations_total",
                &[("decision", decision)],
                count.load(Ordering::Relaxed),
            );
        }
    }

    /// Each series exists from the start, so that an alert sees its first increase.
    fn add_undecided(&self, exposition: &mut Exposition) {
        for adapter in Adapter::ALL.map(Adapter::name).into_iter().chain(["nats"]) {
            for kind in UndecidedKind::ALL {
                let labels = [("adapter", adapter), ("kind", kind.name())];
                exposition.add(
                    "portcullis_undecided_total",
                    &labels,
                    self.undecided.total(adapter, kind),
                );
            }
        }
    }

    fn add_caches_and_guesses(&self, exposition: &mut Exposition) {
        let remembered = (self.remembered)();
        exposition.add("portcullis_remembered", &[("kind", "passwords")], remembered.passwords);
        exposition.add("portcullis_remembered", &[("kind", "rules")], remembered.logins);
        exposition.add(
            "portcullis_remembered_logins_dropped_total",
            &[],
            remembered.displaced_logins,
        );
        let guesses = self.guesses.counts(self.store.settings().guess_limit);
        exposition.add("portcullis_remembered", &[("kind", "clients")], guesses.known_clients);
        exposition.add("portcullis_guesses_total", &[], guesses.guesses);
        exposition.add("portcullis_locked_names", &[], guesses.locked_names);
    }

    fn add_key_expiry(&self, exposition: &mut Exposition) {
        let operators = self.store.operators();
        let first_expiry = operators.iter().filter_map(|key| key.scope.expires_at).min();
        if let Some(end) = first_expiry {
            exposition.add("portcullis_api_key_expiry_timestamp_seconds", &[], end.0 / 1000);
        }
    }

    fn add_cluster(&self, exposition: &mut Exposition) {
        let id = self.cluster.node_id();
        let has_quorum = self.cluster.has_quorum();
        let voters = self.cluster.membership().voters;
        let nodes = self.cluster.nodes();
        let spare_voters = self.cluster.count_voters(&nodes).spare;
        let verdict = self.cluster.verdict().state();
        for state in [VerdictState::Serving, VerdictState::Stale, VerdictState::NotServing] {
            let name = state.as_str_name().to_ascii_lowercase();
            exposition.add("portcullis_verdict", &[("state", &name)], u8::from(state == verdict));
        }
        exposition.add("portcullis_node_info", &[("node", &id.to_string())], 1);
        for (metric, value) in [
            ("portcullis_raft_quorum", has_quorum.into()),
            (
                "portcullis_raft_leader",
                (has_quorum && self.cluster.is_leader()).into(),
            ),
            ("portcullis_raft_voter", voters.contains(&id).into()),
            ("portcullis_raft_voters", voters.len() as u64),
            ("portcullis_raft_spare_voters", spare_voters as u64),
            ("portcullis_cluster_version", self.store.cluster_version().into()),
            (
                "portcullis_last_backup_timestamp_seconds",
                self.cluster.last_backup().unwrap_or(0),
            ),
        ] {
            exposition.add(metric, &[], value);
        }
        for node in nodes.iter().filter(|node| node.answered) {
            exposition.add(
                "portcullis_clock_offset_seconds",
                &[("peer", &node.id.to_string())],
                node.clock_offset_ms.unwrap_or(0) as f64 / 1e3,
            );
        }
    }

    fn add_logins(&self, exposition: &mut Exposition) {
        let metrics = self.logins.snapshot(self.clock.instant());
        // A reason without logins gets a series too, because `rate()` misses the first increment of a new series.
        let count = |wanted| {
            metrics
                .reasons
                .iter()
                .find(|(reason, _)| Reason::eq(reason, wanted))
                .map_or(0, |(_, count)| *count)
        };
        for reason in Reason::ALL.iter() {
            let labels = [("decision", "deny"), ("reason", reason.name())];
            exposition.add("portcullis_decisions_total", &labels, count(reason));
        }
        let labels = [("decision", "allow"), ("reason", "")];
        exposition.add("portcullis_decisions_total", &labels, metrics.success);

        self.add_durations(exposition, "portcullis_decision_duration_seconds", &[], &self.logins);
        for (key, metrics) in self.authenticators.metrics() {
            let labels = [("chain", key.chain.as_str()), ("authenticator", key.id.as_str())];
            self.add_durations(
                exposition,
                "portcullis_authenticator_duration_seconds",
                &labels,
                &metrics,
            );
        }
    }

    fn add_durations(
        &self,
        exposition: &mut Exposition,
        name: &'static str,
        labels: Labels<'_>,
        logins: &LoginMetrics,
    ) {
        let (counts, sum) = logins.latency(&BOUNDS);
        // The total is read after the buckets, because no bucket may exceed it.
        let count = logins.snapshot(self.clock.instant()).total;
        exposition.add_histogram(name, labels, BOUNDS.into_iter().zip(counts), count, sum);
    }

    fn add_connections(&self, exposition: &mut Exposition) {
        if let Some(end) = self.cluster.tls().expires_at() {
            exposition.add(
                "portcullis_certificate_expiry_timestamp_seconds",
                &[("port", "peer")],
                end,
            );
        }
        for (port, certificate) in self.connections.certificates() {
            let labels = [("port", port)];
            exposition.add(
                "portcullis_certificate_expiry_timestamp_seconds",
                &labels,
                certificate.expires_at,
            );
            exposition.add(
                "portcullis_certificate_reload_failing",
                &labels,
                u8::from(certificate.is_reload_failing),
            );
        }
        for (port, open) in self.connections.open() {
            exposition.add("portcullis_connections", &[("port", port)], open);
        }
        for LimitedConnections { port, limit, count } in self.connections.limited() {
            let labels = [("port", port), ("limit", limit)];
            exposition.add("portcullis_connections_limited_total", &labels, count);
        }
    }
}

fn add_authenticator(exposition: &mut Exposition, report: &AuthenticatorReport) {
    let AuthenticatorReport {
        key,
        health,
        metrics,
        usage,
    } = report;
    let chain = ("chain", key.chain.as_str());
    let id = ("authenticator", key.id.as_str());
    for (result, count) in [
        ("success", metrics.success),
        ("failed", metrics.failed),
        ("nomatch", metrics.nomatch),
        ("failure", metrics.failures),
    ] {
        let labels = [chain, id, ("result", result)];
        exposition.add("portcullis_authenticator_results_total", &labels, count);
    }
    for (reason, count) in &metrics.reasons {
        let labels = [chain, id, ("reason", reason.name())];
        exposition.add("portcullis_authenticator_reasons_total", &labels, count);
    }
    let is_up = health.status == ProviderStatus::Connected;
    if health.status != ProviderStatus::Disabled {
        exposition.add("portcullis_backend_up", &[chain, id], u8::from(is_up));
        let has_warning = is_up && !health.error.is_empty();
        exposition.add("portcullis_backend_warning", &[chain, id], u8::from(has_warning));
        let is_failing = health.status == ProviderStatus::Failing;
        exposition.add("portcullis_backend_failing", &[chain, id], u8::from(is_failing));
    }
    for (state, count) in [("asking", usage.asking), ("waiting", usage.waiting)] {
        exposition.add("portcullis_backend_logins", &[chain, id, ("state", state)], count);
    }
    if let Some(cache) = usage.cache {
        exposition.add("portcullis_cache_entries", &[chain, id], cache.entries);
        for (result, count) in [("hit", cache.hits), ("miss", cache.misses)] {
            exposition.add(
                "portcullis_cache_lookups_total",
                &[chain, id, ("result", result)],
                count,
            );
        }
    }
}

fn add_node(exposition: &mut Exposition, report: &NodeReport) {
    static STARTED: OnceLock<u64> = OnceLock::new();
    let hashing = report.hashing.unwrap_or_default();
    for (metric, label, count) in [
        ("portcullis_hash_jobs", ("state", "running"), hashing.running.into()),
        ("portcullis_hash_jobs", ("state", "waiting"), hashing.waiting.into()),
        ("portcullis_hash_jobs_total", ("result", "done"), hashing.done),
        ("portcullis_hash_jobs_total", ("result", "refused"), hashing.refused),
        ("portcullis_rehashes_total", ("result", "done"), hashing.rehashed),
        (
            "portcullis_rehashes_total",
            ("result", "dropped"),
            hashing.rehash_dropped,
        ),
    ] {
        exposition.add(metric, &[label], count);
    }

    for (metric, value) in [
        ("portcullis_ready", report.ready.into()),
        ("portcullis_hash_threads", hashing.threads.into()),
        ("process_max_fds", report.max_files),
        (
            "process_start_time_seconds",
            *STARTED.get_or_init(|| report.clock_ms.saturating_sub(report.uptime_ms) / 1000),
        ),
        ("portcullis_raft_term", report.term),
        ("portcullis_raft_last_log_index", report.last_log_index),
        ("portcullis_raft_applied_index", report.applied_index),
        ("portcullis_raft_snapshot_index", report.snapshot_index),
        ("portcullis_users", report.users),
        ("portcullis_disk_bytes", report.disk_bytes),
        ("portcullis_disk_low", report.disk_low.into()),
        ("portcullis_journal_lost", (!report.journal_error.is_empty()).into()),
        ("portcullis_store_failing", (!report.database_error.is_empty()).into()),
        (
            "portcullis_snapshot_failing",
            (!report.snapshot_error.is_empty()).into(),
        ),
    ] {
        exposition.add(metric, &[], value);
    }
    if let Some(memory) = report.memory {
        exposition.add("portcullis_memory_limit_bytes", &[], memory.limit_bytes);
    }
    if let Some(bytes) = report.disk_free_bytes {
        exposition.add("portcullis_disk_free_bytes", &[], bytes);
    }
    let seconds = |millis| Duration::from_millis(millis).as_secs_f64();
    if let Some(staleness) = report.staleness_ms {
        exposition.add("portcullis_staleness_seconds", &[], seconds(staleness));
    }
    exposition.add("portcullis_uptime_seconds", &[], seconds(report.uptime_ms));
}
