//! What a node serves: logins and administration, over gRPC and the protocols of brokers.

// The futures of the gRPC services nest deeper than the default allows.
#![recursion_limit = "256"]

pub mod adapters;
pub mod admin;
pub mod api;
pub mod audit;
pub mod cluster_settings;
mod legacy;
pub mod login;
pub mod permissions;
pub mod replication;
pub mod telemetry;
pub mod upkeep;
pub mod words;
