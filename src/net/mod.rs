//! Networking for all servers and clients: TLS, listeners, connection limits and the HTTP server.

mod any_certificate;
mod cause;
mod connections;
mod http;
mod listen;
mod tls;

pub use self::cause::deepest_cause;
pub use self::connections::{ConnectionLimits, Connections};
pub use self::http::{
    BodyDeadline, ClientCertificate, ConnectionEnd, HttpSettings, IsTls, Port, PortLimits, RequestBody, grpc_timeout,
    limit_request_body,
};
pub use self::listen::listen;
pub use self::tls::{TlsError, TlsSettings, trusting_client};
