//! Portcullis, a clustered authentication store. Lower modules come first; `tidy.rs` checks which may use which.

// The futures of the gRPC services nest deeper than the default allows.
#![recursion_limit = "256"]

pub mod text; // encodings, secrets, PEM, JSON and dates as people save them

pub mod tasks; // supervision of background tasks

pub mod fields; // durations and suggestions for misspelt names

pub mod auth; // the domain: credentials, decisions, the chain, user records; no I/O
pub mod disk; // free space of the data directory
pub mod hash; // password hashing
pub mod net; // TLS, listeners, connection limits, HTTP server

pub mod backends; // the kinds of authenticators, and the running authenticators of a node
pub mod journal; // Raft log, vote and node identity, on disk (redb)
pub mod store; // replicated state: users, authenticators, operators, settings (sled)
pub mod wire; // generated gRPC code and clients

pub mod audit; // the audit files of a node
pub mod raft; // consensus (openraft)

pub mod cluster; // membership, forwarding to the leader, freshness, node reports

pub mod admin; // what operators can do, for every interface
pub mod telemetry; // logs, metrics, traces

pub mod login; // decides logins and permissions, for every interface

pub mod adapters; // protocols of brokers and proxies
pub mod api; // gRPC interface
pub mod dashboard; // web interface

pub mod config; // configuration file and environment variables

pub mod node; // starts and stops the parts of a node

pub mod cli; // command line

#[cfg(test)]
mod tidy; // checks the structure of the crate
