//! The command line, for people and for scripts.

pub(crate) mod cli;
pub(crate) mod questions;
pub(crate) mod reports;
pub(crate) mod shell;
pub(crate) mod terminal;
pub(crate) mod tls_mistakes;
