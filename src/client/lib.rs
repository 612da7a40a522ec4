//! gRPC as a caller sees it: the generated code and the client.
//!
//! # Decisions
//!
//! - **protox instead of protoc.** The project builds without an installed protobuf compiler.

mod legacy;
pub mod pb;

mod batch_counts;
mod client;
mod failover;
mod import_losses;
mod methods;
mod protocol;
mod redaction;
mod user_warnings;
mod verdict;

pub use self::client::{CLI_AGENT, Client, ClientError, Connection};
pub use self::failover::Failover;
pub use self::methods::{CLIENT_STREAMS, METHODS, Method, MethodKind, Repetition};
pub use self::protocol::{MinRevision, QUORUM_HEALTH, REVISION_HEADER, SITE_AGENT, grpc_timeout};
