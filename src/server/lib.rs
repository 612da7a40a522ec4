//! What a node serves: logins and administration, over gRPC and the protocols of brokers.

// The futures of the gRPC services nest deeper than the default allows.
#![recursion_limit = "256"]

pub mod adapters;
pub mod admin;
pub mod api;
pub mod audit;
pub mod login;
pub mod permissions;
pub mod telemetry;

use portcullis_backends as backends;
use portcullis_cluster::{self as cluster, net, wire};
use portcullis_hash as hash;
use portcullis_model::{auth, fields, tasks, text};
use portcullis_store::{self as store, disk};
#[cfg(test)]
use {portcullis_cluster::raft, portcullis_store::journal};
