//! `portcullis secrets`

use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Context as _;
use clap::Subcommand;
use portcullis_server::admin::{api_key_in_file, secret_in_file};
use zeroize::Zeroizing;

use crate::cli::terminal::output::print;

#[derive(Subcommand)]
pub(in crate::cli) enum SecretsCommand {
    /// Write the files `cluster` and `admin` for a new cluster; existing files are kept
    Create {
        /// Folder for the files
        #[arg(value_name = "DIR")]
        folder: PathBuf,
    },
}

pub(in crate::cli) fn run(command: SecretsCommand) -> anyhow::Result<ExitCode> {
    let SecretsCommand::Create { folder } = command;
    create(&folder)?;
    let [cluster, admin] = ["cluster", "admin"].map(|name| folder.join(name).display().to_string());
    print(&format!(
        "{cluster} is the shared secret, for `cluster.secret_file`.\n{admin} is the first API key, for `admin.first_key_file`."
    ))?;
    Ok(ExitCode::SUCCESS)
}

/// Returns the API key.
pub(in crate::cli) fn create(folder: &Path) -> anyhow::Result<Zeroizing<String>> {
    let cannot_write = || format!("cannot write to `{}`", folder.display());
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(folder)
        .with_context(cannot_write)?;
    secret_in_file(&folder.join("cluster")).with_context(cannot_write)?;
    api_key_in_file(&folder.join("admin")).with_context(cannot_write)
}
