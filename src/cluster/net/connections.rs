//! The open connections of a node: how many there may be, and which one is closed when there is no room.

use std::collections::{BTreeMap, HashMap};
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::activity::Activity;

/// Files reserved for storage, backends and the connections of other nodes.
const RESERVED_FILES: u64 = 256;
/// A connection that has been idle for less is not closed for a new one: its next request may be on the way.
const MIN_IDLE: Duration = Duration::from_secs(1);
/// Connections that meet a limit are logged at most this often for each port and limit.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// How many connections a port accepts.
#[derive(Clone, Copy, Debug)]
pub struct ConnectionLimits {
    /// The limit for the whole port.
    pub total: usize,
    /// The limit for one address. IPv6 addresses are counted by /64 prefix.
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
    state: Arc<Mutex<ConnectionTable>>,
    /// Whether connections of HTTP/1 end after their next response.
    pub(super) is_reuse_ended: Arc<AtomicBool>,
}

#[derive(Debug, Default)]
struct ConnectionTable {
    ports: BTreeMap<&'static str, PortState>,
    /// The connections by id, which is their order of arrival.
    open: BTreeMap<u64, OpenConnection>,
    next_id: u64,
    /// The number of connections on ports that are not reserved.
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
    /// When the certificate expires, in seconds since 1970.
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
        // Clients get half of the files if the limit is very low.
        let shared = files.saturating_sub(RESERVED_FILES).max(files / 2);
        Self::up_to(usize::try_from(shared).unwrap_or(usize::MAX))
    }

    /// Allows at most this many connections on all ports together, apart from reserved ones.
    pub fn up_to(max_shared: usize) -> Self {
        Self {
            max_shared,
            state: Arc::default(),
            is_reuse_ended: Arc::default(),
        }
    }

    /// Before a stop: tells each client of HTTP/1 with its next response to connect again. HTTP/1 has no other way to close a
    /// busy connection without losing a request.
    pub fn end_reuse(&self) {
        self.is_reuse_ended.store(true, Ordering::Relaxed);
    }

    /// Open connections by port.
    pub fn open(&self) -> Vec<(&'static str, usize)> {
        let state = self.state.lock();
        state.ports.iter().map(|(name, port)| (*name, port.open)).collect()
    }

    /// The ports that use certificate files.
    pub fn certificates(&self) -> Vec<(&'static str, CertificateStatus)> {
        self.state
            .lock()
            .ports
            .iter()
            .filter_map(|(name, port)| Some((*name, port.certificate?)))
            .collect()
    }

    /// Records that a port uses a new certificate.
    pub(super) fn record_certificate(&self, port: &'static str, expires_at: u64) {
        let status = CertificateStatus {
            expires_at,
            is_reload_failing: false,
        };
        self.state.lock().ports.entry(port).or_default().certificate = Some(status);
    }

    /// Records that the new certificate files of a port are invalid.
    pub(super) fn record_failed_reload(&self, port: &'static str) {
        let mut state = self.state.lock();
        let status = state.ports.entry(port).or_default().certificate.get_or_insert_default();
        status.is_reload_failing = true;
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
    /// so that strangers cannot lock the other nodes out, or else that of a learner, because it can be a voter's.
    pub(super) fn admit(
        &self,
        port: &'static str,
        limits: &ConnectionLimits,
        peer: IpAddr,
    ) -> Option<ConnectionPermit> {
        let network = network_of(peer);
        let mut state = self.state.lock();
        if let Some(limit) = state.limit_met(port, limits, network, self.max_shared) {
            state.record(port, limit, Some(peer));
            let has_room = match limit {
                ConnectionLimit::Files => state.close_newest_idle(MIN_IDLE),
                ConnectionLimit::Port => limits.is_reserved && state.close_least_needed(|open| open.port == port),
                ConnectionLimit::Address => {
                    limits.is_reserved && state.close_least_needed(|open| open.port == port && open.network == network)
                }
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
        Some(ConnectionPermit {
            connections,
            id,
            activity,
            closed,
        })
    }

    /// Closes the newest idle connection, after the system had no file for a new connection to this port.
    pub(super) fn free_a_file(&self, port: &'static str) {
        let mut state = self.state.lock();
        state.record(port, ConnectionLimit::Files, None);
        state.close_newest_idle(Duration::ZERO);
    }
}

impl ConnectionTable {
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
        } else if !limits.is_reserved && self.shared >= max_shared {
            Some(ConnectionLimit::Files)
        } else {
            None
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
    /// those of its brokers. Returns whether there was one.
    fn close_newest_idle(&mut self, time: Duration) -> bool {
        let is_idle =
            |open: &OpenConnection| !open.is_reserved && open.activity.idle_time().is_some_and(|idle| idle >= time);
        let newest = self.open.iter().rev().find(|(_, open)| is_idle(open));
        let id = newest.map(|(id, _)| *id);
        self.close(id)
    }

    /// Closes the oldest of these connections that has had no request, or else the oldest of a learner. Returns whether there was one.
    fn close_least_needed(&mut self, is_candidate: impl Fn(&OpenConnection) -> bool) -> bool {
        let candidates = || self.open.iter().filter(|(_, open)| is_candidate(open));
        let unused = candidates().find(|(_, open)| open.activity.is_unused());
        let chosen = unused.or_else(|| candidates().find(|(_, open)| open.activity.is_learner()));
        let id = chosen.map(|(id, _)| *id);
        self.close(id)
    }

    fn close(&mut self, id: Option<u64>) -> bool {
        let Some(open) = id.and_then(|id| self.remove(id)) else {
            return false;
        };
        open.closed.cancel();
        true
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
pub(super) struct ConnectionPermit {
    connections: Connections,
    id: u64,
    pub(super) activity: Arc<Activity>,
    /// Cancelled when another connection needs its file.
    pub(super) closed: CancellationToken,
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        self.connections.state.lock().remove(self.id);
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
