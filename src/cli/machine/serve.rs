//! `portcullis serve`

use std::fmt::Display;
use std::path::PathBuf;
use std::process::ExitCode;

use portcullis_server::telemetry;

use super::local::ConfigFile;
use crate::cli::terminal::error::report;
use crate::cli::terminal::output::{OutputFormat, note};
use crate::node;
use crate::node::NodeError;

/// `EX_CONFIG`: a restart does not help.
pub(in crate::cli) const INVALID_CONFIGURATION: u8 = 78;
/// `EX_SOFTWARE`: the node has run, and a restart may help.
const NODE_FAILED: u8 = 70;

/// `join` is the address of the member that has issued the token.
pub(in crate::cli) fn run(
    config: &ConfigFile,
    join: Option<String>,
    token_file: Option<PathBuf>,
    format: OutputFormat,
) -> ExitCode {
    // The log does not run yet.
    let invalid = |error: &dyn Display| {
        match format {
            OutputFormat::Table => note(&error.to_string()),
            OutputFormat::Json => report(&anyhow::anyhow!("{error}"), format),
        }
        ExitCode::from(INVALID_CONFIGURATION)
    };
    let mut settings = match config.load() {
        Ok(settings) => settings,
        Err(error) => return invalid(&error),
    };
    if let Some(address) = join
        && let Some(token_file) = token_file
    {
        settings.cluster.join = address;
        settings.cluster.join_token_file = token_file;
    }
    let _flush = match telemetry::start(&settings.telemetry) {
        Ok(flush) => flush,
        Err(error) => return invalid(&error),
    };
    match node::run(settings) {
        Ok(()) => ExitCode::SUCCESS,
        Err(NodeError::Start(_)) => ExitCode::FAILURE,
        Err(NodeError::Failed(_)) => ExitCode::from(NODE_FAILED),
    }
}
