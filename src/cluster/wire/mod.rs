//! gRPC as a caller sees it: the public client, and the client for calls to other nodes.

mod channel;
mod peer;

pub use portcullis_client::{CLI_AGENT, CLIENT_STREAMS, Client, ClientError, Connection, QUORUM_HEALTH, pb};

pub use self::peer::{PeerError, PeerNode, Peers, Transport};
