//! Serves every port: gRPC over HTTP/2, and HTTP/1.1 or HTTP/2 for browsers and monitoring, within limits.

mod body;
mod connection;
mod executor;
mod forwarded;
mod host;
mod last_secret;
mod port;
mod routes;
mod whole_call;

#[cfg(test)]
mod tests;

pub use self::body::{BodyDeadline, limit_request_body};
pub use self::connection::{ClientCertificate, ConnectionEnd, IsTls, client_address};
pub use self::forwarded::TrustedProxies;
pub use self::last_secret::secret_digest;
pub use self::port::{HttpSettings, Port, PortLimits, PortTls, Serving};
pub use self::routes::PortRoutes;
pub use self::whole_call::{single_response, take_single_message};
pub use axum::body::Body as RequestBody;
