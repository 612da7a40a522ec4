//! The subcommands of `portcullis site`.

use std::process::ExitCode;
use std::time::Duration;

use clap::Subcommand;
use portcullis_model::fields::parse_duration;

use super::centre::{self, TermOptions};
use super::following::{self, FollowOptions};
use crate::cli::options::{GlobalOptions, IfRevision};
use crate::cli::receipt::Wait;
use crate::cli::terminal::confirmation::Confirmation;

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum SiteCommand {
    /// List the sites of this centre, the silent ones first
    List {
        /// Only sites whose name contains this text
        #[arg(long, value_name = "TEXT")]
        contains: Option<String>,
    },
    /// Show a site of this centre; without a name, the copy of this site
    Get {
        /// Name of the site
        name: Option<String>,
    },
    /// Create a site at the centre, and print its token
    #[command(after_help = "\
Without --namespace and --group, the site gets all users of the chain.

Example:
  portcullis site create plant-7 --group plant-7 --group services")]
    Create {
        /// Name of the site
        name: String,
        #[command(flatten)]
        terms: TermOptions,
    },
    /// Change what a site gets, or how long it decides while it is offline
    #[command(after_help = "\
An option replaces its whole list, and an empty value clears it.

Examples:
  portcullis site update plant-7 --max-offline 90d
  portcullis site update plant-7 --secrets-of ''")]
    Update {
        /// Name of the site
        name: String,
        #[command(flatten)]
        terms: TermOptions,
        #[command(flatten)]
        condition: IfRevision,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Give a site a new token, and print it
    Rotate {
        /// Name of the site
        name: String,
        /// How long the old token still works
        #[arg(long, value_name = "DURATION", default_value = "24h", value_parser = parse_duration)]
        overlap: Duration,
    },
    /// Delete a site, and list the users and secrets that it has held
    Delete {
        /// Name of the site
        name: String,
        #[command(flatten)]
        condition: IfRevision,
        #[command(flatten)]
        confirmation: Confirmation,
        #[command(flatten)]
        wait: Wait,
    },
    /// Say that a machine of a site is gone, so that receipts no longer count it
    Forget {
        /// Name of the site
        name: String,
        /// ID of the machine, from `site get` or from a receipt
        machine: String,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Let sites take the state of this centre after it was restored
    AcceptRestore {
        /// Name of the site
        #[arg(required_unless_present = "all")]
        name: Option<String>,
        /// All sites
        #[arg(long, conflicts_with = "name")]
        all: bool,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Make this cluster a site, or give it a new token or address
    #[command(after_help = "\
Example:
  portcullis site follow https://centre.example.com:7600 --token-file token")]
    Follow(FollowOptions),
    /// Stop following the centre, and keep the copy as this cluster's own
    Unfollow {
        /// Also stop deciding by the chain, tenant and groups of the site
        #[arg(long)]
        lift_limits: bool,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

pub(in crate::cli) async fn run(command: SiteCommand, global: &GlobalOptions) -> anyhow::Result<ExitCode> {
    match command {
        SiteCommand::List { contains } => centre::list_all(contains.unwrap_or_default(), global).await?,
        SiteCommand::Get { name: Some(name) } => centre::get(name, global).await?,
        SiteCommand::Get { name: None } => following::get(global).await?,
        SiteCommand::Create { name, terms } => centre::create(name, terms, global).await?,
        SiteCommand::Update {
            name,
            terms,
            condition,
            confirmation,
        } => centre::update(name, terms, condition, confirmation, global).await?,
        SiteCommand::Rotate { name, overlap } => centre::rotate(name, overlap, global).await?,
        SiteCommand::Delete {
            name,
            condition,
            confirmation,
            wait,
        } => return centre::delete(name, condition, confirmation, wait, global).await,
        SiteCommand::Forget {
            name,
            machine,
            confirmation,
        } => centre::forget(name, machine, confirmation, global).await?,
        SiteCommand::AcceptRestore { name, confirmation, .. } => {
            centre::accept_restore(name, confirmation, global).await?;
        }
        SiteCommand::Follow(options) => following::follow(options, global).await?,
        SiteCommand::Unfollow {
            lift_limits,
            confirmation,
        } => following::unfollow(lift_limits, confirmation, global).await?,
    }
    Ok(ExitCode::SUCCESS)
}
