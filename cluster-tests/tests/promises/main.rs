//! Tests with real nodes and databases, one file per subject.
//!
//! Checks that need the same cluster share it in one test.

#![allow(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::unwrap_used,
    reason = "clippy.toml allows this in tests, but Clippy does not see that the functions of this crate belong to tests"
)]

mod adapters;
mod api;
mod apply;
mod availability;
mod backends;
mod balancers;
mod benchmarks;
mod broker_recordings;
mod closed_access;
mod cluster_settings;
mod command_line;
mod directory;
mod emqx_recordings;
mod failover;
mod faults;
mod guards;
mod history;
mod logins;
mod manual;
mod membership;
mod migration;
mod operators;
mod pages;
mod permissions;
mod regions;
mod repeats;
mod rights;
mod secrets;
mod sites;
mod status;
mod user_files;
mod years;
