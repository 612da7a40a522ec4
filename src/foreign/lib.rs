//! Reads the files of other programs, and writes those of `apply`.
//!
//! # Decisions
//!
//! - **Own readers for HOCON and Erlang terms.** EMQX's HOCON is a dialect, and the crates for both follow includes or
//!   allocate what a length field says.

pub mod apply_files;
pub mod migrate;
pub mod user_files;
pub mod users;
pub mod yaml;
