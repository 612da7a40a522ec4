//! What nodes and clients agree on outside the proto files.

/// The name in gRPC's health service that is `SERVING` while a node decides logins and has a quorum.
pub const QUORUM_HEALTH: &str = "portcullis.quorum";
