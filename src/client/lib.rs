//! gRPC as a caller sees it: the generated code and the client.

pub mod pb;

mod batch_counts;
mod client;
mod import_losses;
mod protocol;
mod redaction;
mod retry;

pub use self::client::{CLI_AGENT, Client, ClientError, Connection};
pub use self::protocol::QUORUM_HEALTH;
pub use self::retry::CLIENT_STREAMS;
