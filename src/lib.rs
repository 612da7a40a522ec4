//! Portcullis, a clustered authentication store: the program. Other programs use only [`wire`] and [`cli::main`].

// The futures of the gRPC services nest deeper than the default allows.
#![recursion_limit = "256"]

pub mod cli; // command line
pub mod config; // configuration file and environment variables
pub mod node; // starts and stops the parts of a node

#[cfg(test)]
mod tidy; // checks the structure of the crates

pub use portcullis_cluster::wire;
