//! gRPC as a caller sees it: generated code, operator client, peer client.

pub mod pb;

mod channel;
mod client;
mod peer;
mod retry;

pub use self::client::{CLI_AGENT, Client, ClientError, Connection};
pub use self::peer::{PeerError, PeerNode, Peers, Transport};
pub use self::retry::CLIENT_STREAMS;
