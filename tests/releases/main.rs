//! What earlier releases have promised: their stored data opens, and their programs keep working.
//!
//! `cluster-tests/data/releases/README.md` describes the test data.

#![allow(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::unwrap_used,
    reason = "clippy.toml allows this in tests, but Clippy does not see that the functions of this crate belong to tests"
)]

mod commands_of_format_4;
mod commands_of_format_5;
mod connections;
mod encodings;
mod format_0;
mod frozen_files;
mod log_of_format_5;
mod moved_from_emqx;
mod routes;
mod sample;
mod second_factor;
mod site;
mod stored_data;
mod surface;
mod unusable_folders;
mod upgraded_limits;
