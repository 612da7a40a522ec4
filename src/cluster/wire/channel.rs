//! Channels to the other nodes, opened when they are first used.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tonic::transport::{Channel, Endpoint};

use super::pb::peer::v1::peer_client;
use super::peer::PeerNode;
use crate::net::{NodeKey, PeerTls};

/// A connection takes two round trips, which can wait behind other data on a thin link.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// The calls to a node fail at once when it does not answer a ping within interval and timeout.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(1);
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(2);
/// A ping waits behind the data that was sent before: up to 1 MiB, which is the window of the other node.
const BULK_KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(40);
/// Bytes in flight on one stream and on one connection: enough for a batch of log entries on a slow link.
const STREAM_WINDOW: u32 = 4 << 20;
const CONNECTION_WINDOW: u32 = 8 << 20;
const MAX_MESSAGE_BYTES: usize = 8 << 20;
pub(super) const UNKNOWN_KEY: &str = "it has an unknown key: it has lost its data, or it is another node";

pub(super) type PeerClient = peer_client::PeerClient<Channel>;

/// Each node has a channel for each kind of traffic, so that large messages and forwarded writes do not delay heartbeats.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Traffic {
    Consensus,
    /// Snapshots, large batches of log entries, and large forwarded writes.
    Bulk,
    /// The stream of log entries.
    Appends,
    /// Calls that ask who a node is. Each has a connection of its own, which is current and causes no pings afterwards.
    Identity,
    Other,
}

/// A channel is replaced when one of these values changes.
#[derive(PartialEq, Eq)]
pub(super) struct ChannelTarget {
    address: String,
    accepted_keys: Vec<NodeKey>,
    own_key: NodeKey,
}

struct OpenChannel {
    target: ChannelTarget,
    client: PeerClient,
}

/// The channels to all other nodes.
pub(super) struct Channels {
    pub(super) tls: Arc<PeerTls>,
    /// Addresses that replace those of the membership, by node id.
    routes: HashMap<u64, String>,
    /// The channels by node id and kind of traffic.
    open: Mutex<HashMap<(u64, Traffic), OpenChannel>>,
    /// Whether only [`Traffic::Identity`] gets a connection.
    is_silenced: Arc<AtomicBool>,
}

impl Channels {
    pub(super) fn new(tls: Arc<PeerTls>, routes: HashMap<u64, String>) -> Self {
        Self {
            tls,
            routes,
            open: Mutex::default(),
            is_silenced: Arc::default(),
        }
    }

    pub(super) fn silence(&self) {
        self.is_silenced.store(true, Ordering::Release);
        self.open.lock().clear();
    }

    /// The address that replaces the advertised one of a node.
    pub(super) fn route(&self, id: u64) -> Option<&str> {
        self.routes.get(&id).map(String::as_str)
    }

    /// The next call to the node gets a new connection.
    pub(super) fn close(&self, id: u64, traffic: Traffic) {
        let mut open = self.open.lock();
        open.remove(&(id, traffic));
    }

    /// Drops the channels to nodes that are no members. Calls that are on their way go on.
    pub(super) fn retain(&self, is_member: impl Fn(u64) -> bool) {
        self.open.lock().retain(|(id, _), _| is_member(*id));
    }

    #[cfg(test)]
    pub(super) fn contains(&self, node: u64) -> bool {
        self.open.lock().keys().any(|(id, _)| *id == node)
    }

    pub(super) fn target(&self, to: PeerNode) -> ChannelTarget {
        ChannelTarget {
            address: self.route(to.id).map_or(to.address, str::to_owned),
            accepted_keys: to.keys,
            own_key: self.tls.key(),
        }
    }

    /// The client of a node. It gets a new channel when an address or a key changes.
    pub(super) fn client(&self, to: PeerNode, traffic: Traffic) -> PeerClient {
        let id = to.id;
        let target = self.target(to);
        let mut open = self.open.lock();
        if let Some(channel) = open.get(&(id, traffic))
            && channel.target == target
        {
            return channel.client.clone();
        }
        let client = self.connect(target.address.clone(), target.accepted_keys.clone(), traffic);
        let channel = OpenChannel {
            target,
            client: client.clone(),
        };
        open.insert((id, traffic), channel);
        client
    }

    /// A client with a channel of its own. It sends nothing to a node without one of these keys.
    pub(super) fn connect(&self, address: String, keys: Vec<NodeKey>, traffic: Traffic) -> PeerClient {
        let tls = Arc::clone(&self.tls);
        let is_silenced = Arc::clone(&self.is_silenced);
        let connector = tower::service_fn(move |_| {
            let is_refused = traffic != Traffic::Identity && is_silenced.load(Ordering::Acquire);
            let tls = Arc::clone(&tls);
            let address = address.clone();
            let keys = keys.clone();
            async move {
                if is_refused {
                    return Err(io::Error::other("this node is a copy, and calls no other node"));
                }
                match tls.connect(&address).await? {
                    (key, stream) if keys.contains(&key) => Ok(stream),
                    _ => Err(io::Error::other(UNKNOWN_KEY)),
                }
            }
        });
        // The connector has the address and adds TLS.
        let endpoint = Endpoint::from_static("http://peer")
            .connect_timeout(CONNECT_TIMEOUT)
            .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
            .keep_alive_timeout(match traffic {
                Traffic::Bulk | Traffic::Appends => BULK_KEEP_ALIVE_TIMEOUT,
                Traffic::Consensus | Traffic::Identity | Traffic::Other => KEEP_ALIVE_TIMEOUT,
            })
            .keep_alive_while_idle(true)
            .initial_stream_window_size(STREAM_WINDOW)
            .initial_connection_window_size(CONNECTION_WINDOW);
        PeerClient::new(endpoint.connect_with_connector_lazy(connector))
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MESSAGE_BYTES)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use super::{Channels, PeerNode, Traffic};

    #[tokio::test]
    async fn a_node_that_moved_gets_a_channel_to_its_new_address() {
        let channels = Channels::new(
            crate::net::PeerTls::open(tempfile::tempdir().unwrap().path(), &Default::default())
                .unwrap()
                .into(),
            HashMap::new(),
        );
        for address in ["127.0.0.1:1", "127.0.0.1:2"] {
            let node = PeerNode {
                id: 2,
                address: address.to_owned(),
                incarnation: 0,
                keys: Vec::new(),
            };
            channels.client(node, Traffic::Other);
        }
        let open = channels.open.lock();
        let addresses: Vec<_> = open.values().map(|channel| &channel.target.address).collect();
        assert_eq!(addresses, ["127.0.0.1:2"]);
    }
}
