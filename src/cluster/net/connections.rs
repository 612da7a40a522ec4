//! The open connections of a node: how many there may be, and which one is closed when there is no room.

use std::collections::{BTreeMap, HashMap};
use std::future::pending;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

/// Files reserved for storage, backends and the connections of other nodes.
const RESERVED_FILES: u64 = 256;
/// A connection that has been idle for less is not closed for a new one: its next request may be on the way.
const MIN_IDLE: Duration = Duration::from_secs(1);
/// Connections that meet a limit are logged at most this often for each port and limit.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// How many connections a port accepts.
#[derive(Clone, Copy, Debug)]
pub struct ConnectionLimits {
    /// On the whole port.
    pub total: usize,
    /// From one address. IPv6 addresses are counted by /64 prefix.
    pub per_address: usize,
    /// Whether the node itself depends on this port: its connections use the reserved files and are never closed for others.
    pub is_reserved: bool,
}

/// A limit that a new connection can meet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum ConnectionLimit {
    Address,
    Port,
    Files,
}

impl ConnectionLimit {
    const fn name(self) -> &'static str {
        match self {
            Self::Address => "address",
            Self::Port => "port",
            Self::Files => "files",
        }
    }
}

/// The open connections of all ports. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Connections {
    /// Maximum number of connections on all ports that are not reserved.
    max_shared: usize,
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    ports: BTreeMap<&'static str, PortState>,
    /// By order of arrival.
    open: BTreeMap<u64, OpenConnection>,
    next_id: u64,
    shared: usize,
}

#[derive(Debug, Default)]
struct PortState {
    certificate: Option<CertificateStatus>,
    open: usize,
    by_network: HashMap<IpAddr, usize>,
    limited: BTreeMap<ConnectionLimit, LimitHits>,
}

#[derive(Debug, Default)]
struct LimitHits {
    count: u64,
    logged_at: Option<Instant>,
}

/// How many connections to a port have met one of its limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LimitedConnections {
    pub port: &'static str,
    pub limit: &'static str,
    pub count: u64,
}

/// The certificate that a port uses.
#[derive(Clone, Copy, Debug, Default)]
pub struct CertificateStatus {
    /// In seconds since 1970.
    pub expires_at: u64,
    /// Whether its files have changed and are invalid.
    pub is_reload_failing: bool,
}

#[derive(Debug)]
struct OpenConnection {
    port: &'static str,
    network: IpAddr,
    is_reserved: bool,
    activity: Arc<Activity>,
    closed: CancellationToken,
}

impl Connections {
    /// Raises the soft limit of open files to the hard limit. Connections may use all files that are not reserved.
    pub fn within_file_limit() -> Self {
        let files = raise_file_limit();
        // With a very low limit, clients get half of the files.
        let shared = files.saturating_sub(RESERVED_FILES).max(files / 2);
        Self::up_to(usize::try_from(shared).unwrap_or(usize::MAX))
    }

    /// At most this many connections on all ports together, apart from reserved ones.
    pub fn up_to(max_shared: usize) -> Self {
        Self {
            max_shared,
            state: Arc::default(),
        }
    }

    /// Open connections by port.
    pub fn open(&self) -> Vec<(&'static str, usize)> {
        let state = self.state();
        state.ports.iter().map(|(name, port)| (*name, port.open)).collect()
    }

    /// The ports that use certificate files.
    pub fn certificates(&self) -> Vec<(&'static str, CertificateStatus)> {
        self.state()
            .ports
            .iter()
            .filter_map(|(name, port)| Some((*name, port.certificate?)))
            .collect()
    }

    /// Records the expiry of a new certificate, or with `None` that it is invalid.
    pub(super) fn record_certificate(&self, port: &'static str, expires_at: Option<u64>) {
        let mut state = self.state();
        let status = state.ports.entry(port).or_default().certificate.get_or_insert_default();
        *status = CertificateStatus {
            expires_at: expires_at.unwrap_or(status.expires_at),
            is_reload_failing: expires_at.is_none(),
        };
    }

    /// Connections that met a limit since the start, by port and limit.
    pub fn limited(&self) -> Vec<LimitedConnections> {
        let mut limited = Vec::new();
        for (&port, state) in &self.state.lock().ports {
            for (limit, hits) in &state.limited {
                limited.push(LimitedConnections {
                    port,
                    limit: limit.name(),
                    count: hits.count,
                });
            }
        }
        limited
    }

    /// Accepts a connection, unless that would exceed a limit. If only files are missing, it replaces the newest connection
    /// that has been idle for [`MIN_IDLE`]. On a full reserved port, it replaces the oldest connection without a request,
    /// so that strangers cannot lock the other nodes out.
    pub(super) fn admit(&self, port: &'static str, limits: &ConnectionLimits, peer: IpAddr) -> Option<Admitted> {
        let network = network_of(peer);
        let mut state = self.state();
        if let Some(limit) = state.limit_met(port, limits, network, self.max_shared) {
            state.record(port, limit, Some(peer));
            let has_room = match limit {
                ConnectionLimit::Files => state.close_newest_idle(MIN_IDLE),
                ConnectionLimit::Port => limits.is_reserved && state.close_oldest_unused(port),
                ConnectionLimit::Address => false,
            };
            if !has_room {
                return None;
            }
        }
        let activity = Arc::<Activity>::default();
        let closed = CancellationToken::new();
        let id = state.insert(OpenConnection {
            port,
            network,
            is_reserved: limits.is_reserved,
            activity: Arc::clone(&activity),
            closed: closed.clone(),
        });
        let connections = self.clone();
        Some(Admitted {
            connections,
            id,
            activity,
            closed,
        })
    }

    /// Closes the newest idle connection, after the system had no file for a new connection to this port.
    pub(super) fn free_a_file(&self, port: &'static str) {
        let mut state = self.state();
        state.record(port, ConnectionLimit::Files, None);
        state.close_newest_idle(Duration::ZERO);
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

impl State {
    fn limit_met(
        &mut self,
        port: &'static str,
        limits: &ConnectionLimits,
        network: IpAddr,
        max_shared: usize,
    ) -> Option<ConnectionLimit> {
        let port = self.ports.entry(port).or_default();
        let from_network = port.by_network.get(&network).copied().unwrap_or_default();
        if from_network >= limits.per_address {
            Some(ConnectionLimit::Address)
        } else if port.open >= limits.total {
            Some(ConnectionLimit::Port)
        } else {
            (!limits.is_reserved && self.shared >= max_shared).then_some(ConnectionLimit::Files)
        }
    }

    fn insert(&mut self, open: OpenConnection) -> u64 {
        let id = self.next_id;
        self.next_id += 1;
        self.shared += usize::from(!open.is_reserved);
        let port = self.ports.entry(open.port).or_default();
        port.open += 1;
        *port.by_network.entry(open.network).or_default() += 1;
        self.open.insert(id, open);
        id
    }

    fn remove(&mut self, id: u64) -> Option<OpenConnection> {
        let open = self.open.remove(&id)?;
        self.shared -= usize::from(!open.is_reserved);
        let port = self.ports.entry(open.port).or_default();
        port.open -= 1;
        if let Some(count) = port.by_network.get_mut(&open.network) {
            *count -= 1;
            if *count == 0 {
                port.by_network.remove(&open.network);
            }
        }
        Some(open)
    }

    /// Closes the newest connection that has been idle for `time`, because connections that fill a node up are newer than
    /// those of its brokers. `false`: there is none.
    fn close_newest_idle(&mut self, time: Duration) -> bool {
        let is_idle =
            |open: &OpenConnection| !open.is_reserved && open.activity.idle_time().is_some_and(|idle| idle >= time);
        let newest = self.open.iter().rev().find(|(_, open)| is_idle(open));
        let id = newest.map(|(id, _)| *id);
        self.close(id)
    }

    /// `false`: each connection of the port has had a request.
    fn close_oldest_unused(&mut self, port: &'static str) -> bool {
        let is_unused = |open: &OpenConnection| open.port == port && open.activity.is_unused();
        let oldest = self.open.iter().find(|(_, open)| is_unused(open));
        let id = oldest.map(|(id, _)| *id);
        self.close(id)
    }

    fn close(&mut self, id: Option<u64>) -> bool {
        let open = id.and_then(|id| self.remove(id));
        open.inspect(|open| open.closed.cancel()).is_some()
    }

    fn record(&mut self, port: &'static str, limit: ConnectionLimit, peer: Option<IpAddr>) {
        let hits = self.ports.entry(port).or_default().limited.entry(limit).or_default();
        hits.count += 1;
        if hits.logged_at.is_none_or(|at| at.elapsed() >= LOG_INTERVAL) {
            hits.logged_at = Some(Instant::now());
            let limit = limit.name();
            let peer = peer.map(tracing::field::display);
            tracing::warn!(port, limit, peer, count = hits.count, "connection limit reached");
        }
    }
}

/// A connection within the limits. It counts until it is dropped.
#[derive(Debug)]
pub(super) struct Admitted {
    connections: Connections,
    id: u64,
    pub(super) activity: Arc<Activity>,
    /// Cancelled when another connection needs its file.
    pub(super) closed: CancellationToken,
}

impl Drop for Admitted {
    fn drop(&mut self) {
        self.connections.state().remove(self.id);
    }
}

/// The requests in progress on one connection, and since when there are none.
#[derive(Debug)]
pub(super) struct Activity {
    requests: AtomicUsize,
    opened: Instant,
    /// Milliseconds from `opened` to the end of the last request. 0: there was none.
    last_end: AtomicU64,
    /// Set by [`ConnectionTrust`].
    is_stranger: AtomicBool,
}

impl Default for Activity {
    fn default() -> Self {
        Self {
            requests: AtomicUsize::new(0),
            opened: Instant::now(),
            last_end: AtomicU64::new(0),
            is_stranger: AtomicBool::new(false),
        }
    }
}

impl Activity {
    /// A request is in progress until the result is dropped.
    pub(super) fn begin(self: &Arc<Self>) -> RequestGuard {
        self.requests.fetch_add(1, Ordering::Relaxed);
        RequestGuard(Arc::clone(self))
    }

    /// Time without a request; `None` while one is in progress.
    fn idle_time(&self) -> Option<Duration> {
        (self.requests.load(Ordering::Acquire) == 0).then(|| {
            let last_end = Duration::from_millis(self.last_end.load(Ordering::Relaxed));
            self.opened.elapsed().saturating_sub(last_end)
        })
    }

    /// Whether there has never been a request. Requests of strangers do not count.
    pub(super) fn is_unused(&self) -> bool {
        self.is_stranger.load(Ordering::Relaxed)
            || self.idle_time().is_some() && self.last_end.load(Ordering::Relaxed) == 0
    }

    /// Resolves when the connection has been idle for `time`. Polls the clock, so that requests need not wake it.
    pub(super) async fn idle_for(&self, time: Duration) {
        loop {
            let left = time.saturating_sub(self.idle_time().unwrap_or_default());
            if left.is_zero() {
                return;
            }
            let _elapsed = timeout(left, pending::<()>()).await;
        }
    }
}

/// An extension of each request on the peer port. The connection of a stranger is closed soon, and at once if the port is full.
#[derive(Clone, Debug)]
pub struct ConnectionTrust(pub(super) Arc<Activity>);

impl ConnectionTrust {
    pub fn set(&self, is_known: bool) {
        self.0.is_stranger.store(!is_known, Ordering::Relaxed);
    }
}

#[derive(Debug)]
pub(super) struct RequestGuard(Arc<Activity>);

impl Drop for RequestGuard {
    fn drop(&mut self) {
        let end = self.0.opened.elapsed().as_millis();
        let end = u64::try_from(end).unwrap_or(u64::MAX).max(1);
        self.0.last_end.store(end, Ordering::Relaxed);
        self.0.requests.fetch_sub(1, Ordering::Release);
    }
}

/// Internet providers usually give a whole /64 prefix of IPv6 to one customer.
fn network_of(peer: IpAddr) -> IpAddr {
    match peer.to_canonical() {
        IpAddr::V6(address) => IpAddr::V6(Ipv6Addr::from_bits(address.to_bits() & (u128::MAX << 64))),
        address => address,
    }
}

/// Returns the limit in force afterwards.
fn raise_file_limit() -> u64 {
    let limit = getrlimit(Resource::Nofile);
    let raised = Rlimit {
        current: limit.maximum,
        ..limit
    };
    let in_force = match setrlimit(Resource::Nofile, raised) {
        Ok(()) => limit.maximum,
        Err(error) => {
            tracing::warn!(%error, "cannot raise the limit of open files");
            limit.current
        }
    };
    in_force.unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests;
