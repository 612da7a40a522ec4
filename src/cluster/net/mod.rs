//! Networking for all servers and clients: TLS, listeners, connection limits and the HTTP server.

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
