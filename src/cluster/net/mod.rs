//! Networking for all servers and clients: TLS, listeners, connection limits and the HTTP server.
//!
//! # Decisions
//!
//! - **Batches instead of a runtime for each core.** One task starts the calls that arrive together on an HTTP/2
//!   connection (`net/http/executor.rs`). Those that wait move to another task. After a millisecond, the rest of a
//!   batch is divided between two new tasks. So idle threads can still take over work, and a slow call blocks no other
//!   connection.

mod activity;
mod connections;
mod http;
mod listen;
mod peer_tls;
mod reload;
mod tls;
mod verifier;

pub use self::activity::{ConnectionTrust, PeerRank};
pub use self::connections::{CertificateStatus, ConnectionLimits, Connections, LimitedConnections};
pub use self::http::{
    BodyDeadline, ClientCertificate, ConnectionEnd, HttpSettings, IsTls, Port, PortLimits, PortRoutes, PortTls,
    RequestBody, Serving, TrustedProxies, client_address, limit_request_body, secret_digest, single_response,
    take_single_message,
};
pub use self::listen::listen;
pub use self::peer_tls::{NodeCertificate, NodeKey, PeerTls};
pub use self::reload::{ReloadTimer, ServedCertificate};
pub use self::tls::{TlsError, TlsSettings, repaired_client, trusting_client};
