//! The core of a cluster, with real nodes. These tests need no other program, and `cargo test` runs them.
//!
//! That command must stay short, so further tests with nodes belong to `cluster-tests/tests`.

#![allow(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::unwrap_used,
    reason = "clippy.toml allows this in tests, but Clippy does not see that the functions of this crate belong to tests"
)]

mod backup;
mod core_dumps;
mod dev;
mod formation;
mod forwarding;
mod no_lost_writes;
mod scram;
mod status;
