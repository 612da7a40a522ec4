//! gRPC as a caller sees it: the public client, and the client for calls to other nodes.

mod channel;
mod identity;
mod peer;
mod stream;

pub use portcullis_client::{CLI_AGENT, CLIENT_STREAMS, Client, ClientError, Connection, QUORUM_HEALTH, pb};

pub(crate) use self::peer::transfer_time;
pub use self::peer::{PeerError, PeerNode, Peers, Transport};
pub use self::stream::{AppendStream, PeerStream};
