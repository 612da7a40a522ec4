//! `portcullis config`

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::ensure;
use clap::Subcommand;
use portcullis_model::auth::{Clock as _, SystemClock};
use serde_json::json;

use super::local::ConfigFile;
use super::serve::INVALID_CONFIGURATION;
use crate::cli::options::GlobalOptions;
use crate::cli::terminal::error::report;
use crate::cli::terminal::output::{note, print_verbatim};
use crate::config;
use crate::config::Settings;
use crate::node::configured_address;

#[derive(Subcommand)]
pub(in crate::cli) enum ConfigCommand {
    /// Print a configuration file with all keys, their defaults and explanations
    Reference,
    /// Check a configuration and its TLS files without starting a node
    #[command(after_help = "\
As for `serve`, variables such as PORTCULLIS__NODE__ID take precedence.

Exit codes: 0 valid, 78 invalid

Example:
  portcullis config check node.toml")]
    Check {
        /// The same as --config
        #[arg(conflicts_with = "config")]
        file: Option<PathBuf>,
        #[command(flatten)]
        options: ConfigFile,
    },
}

pub(in crate::cli) fn run(command: ConfigCommand, global: &GlobalOptions) -> anyhow::Result<ExitCode> {
    let ConfigCommand::Check { file, options } = command else {
        return print_verbatim(config::REFERENCE).map(|()| ExitCode::SUCCESS);
    };
    let file = file.or(options.config);
    let checked = config::load(file.as_deref()).map_err(anyhow::Error::from);
    let checked = checked.inspect(warn_if_unlisted);
    if let Err(error) = checked.and_then(|settings| check_tls(&settings).and_then(|()| check_site(&settings))) {
        report(&error, global.output);
        return Ok(ExitCode::from(INVALID_CONFIGURATION));
    }
    let file = file.or_else(|| Some(PathBuf::from(config::DEFAULT_FILE)).filter(|file| file.exists()));
    let file = file.map(|file| file.display().to_string());
    global.show(&json!({"valid": true, "file": file}), |_| match &file {
        Some(file) => format!("`{file}` is valid."),
        None => format!(
            "`{}` does not exist. The defaults and variables are valid.",
            config::DEFAULT_FILE
        ),
    })?;
    Ok(ExitCode::SUCCESS)
}

/// This is no error, because a member does not need the list any more.
fn warn_if_unlisted(settings: &Settings) {
    let address = configured_address(&settings.peer.advertise, &settings.peer.listen);
    if !settings.cluster.initial_nodes.is_empty()
        && let Err(why) = settings.cluster.check_listed(&address)
    {
        note(&format!("warning: {why}."));
    }
}

fn check_site(settings: &Settings) -> anyhow::Result<()> {
    if !settings.site.centre.is_empty() {
        settings.site.read().map_err(anyhow::Error::msg)?;
    }
    Ok(())
}

fn check_tls(settings: &Settings) -> anyhow::Result<()> {
    let sections = [
        ("api", &settings.api.tls),
        ("peer", &settings.peer.tls),
        ("http", &settings.http.tls),
        ("adapters", &settings.adapters.tls),
    ];
    let mut problems = Vec::new();
    for (section, tls) in sections {
        if tls
            .expires_at()
            .is_some_and(|end| end < SystemClock.since_epoch().as_secs())
        {
            note(&format!(
                "warning: the certificate of `{section}.tls` has expired. Renew it."
            ));
        }
        if let Err(error) = tls.check() {
            problems.push(format!("`{section}.tls`: {error}"));
        } else if section != "peer" && tls.lacks_alternative_names() {
            // The nodes know each other by their keys. Some other clients still accept a common name.
            note(&format!(
                "warning: the certificate of `{section}.tls` has no subject alternative name, so the command line, browsers \
                 and most brokers will refuse it. Issue it again with the host name or address of this node."
            ));
        }
    }
    ensure!(problems.is_empty(), "{}", problems.join("\n"));
    Ok(())
}
