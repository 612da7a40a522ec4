//! `portcullis settings`

use std::process::ExitCode;
use std::time::Duration;

use anyhow::ensure;
use clap::{ArgAction, Args, Subcommand};
use portcullis_client::pb::v1::cluster_settings::NoAuthenticator;
use portcullis_client::pb::v1::{
    ChainPart, ClusterSettings, GetSettingsRequest, GuessLimit, Networks, UpdateSettingsRequest,
};

use super::confirmation::{Confirmation, RiskyChange};
use super::history::{HistoryCommand, HistoryTarget};
use super::options::{GlobalOptions, IfRevision, duration, one_of};
use super::output::{Column, details, span, time, warn, yes_no};

const COLUMNS: &[Column<ClusterSettings>] = &[
    ("no_authenticator", |settings| {
        settings.no_authenticator().as_str_name().to_ascii_lowercase()
    }),
    ("detailed_reasons", |settings| yes_no(settings.detailed_reasons())),
    ("max_staleness", |settings| span(settings.max_staleness.as_ref())),
    ("session_idle", |settings| span(settings.session_idle.as_ref())),
    ("session_lifetime", |settings| span(settings.session_lifetime.as_ref())),
    ("guess_limit.unknown", |settings| {
        limit(settings.guess_limit.and_then(|limits| limits.unknown))
    }),
    ("guess_limit.known", |settings| {
        limit(settings.guess_limit.and_then(|limits| limits.known))
    }),
    ("guess_limit.address", |settings| {
        limit(settings.guess_limit.and_then(|limits| limits.address))
    }),
    ("exempt_networks", |settings| exempt_networks(settings).join(", ")),
    ("revision", |settings| settings.revision.to_string()),
    ("updated", |settings| time(settings.updated_at.as_ref())),
    ("updated by", |settings| settings.updated_by.clone()),
];

/// Nodes of earlier releases send none.
pub(super) fn exempt_networks(settings: &ClusterSettings) -> Vec<String> {
    settings.exempt_networks.clone().unwrap_or_default().networks
}

/// A node of release 0.1.0 has no limits.
fn limit(limit: Option<u32>) -> String {
    limit
        .filter(|limit| *limit > 0)
        .map_or_else(|| "off".to_owned(), |limit| limit.to_string())
}

#[derive(Debug, Subcommand)]
pub(super) enum SettingsCommand {
    /// Show the settings
    Get,
    /// Change settings; the others keep their values
    #[command(after_help = "Example:\n  portcullis settings set --no-authenticator deny --session-idle 15m")]
    Set(SetOptions),
    #[command(flatten)]
    Versions(HistoryCommand<WholeCluster>),
}

#[derive(Args, Debug)]
pub(super) struct WholeCluster {}

impl HistoryTarget for WholeCluster {
    fn chain_part(self) -> Option<(String, String, ChainPart)> {
        None
    }
}

#[derive(Args, Debug)]
pub(super) struct SetOptions {
    /// Result of a login if its chain has no enabled authenticator
    #[arg(long, value_name = "RESULT", value_parser = one_of(["allow", "deny"], NoAuthenticator::from_str_name))]
    no_authenticator: Option<NoAuthenticator>,
    /// Tell clients the exact reason of a denial; this also helps attackers
    #[arg(long, value_name = "true|false", action = ArgAction::Set)]
    detailed_reasons: Option<bool>,
    /// Refuse logins on nodes whose data is older than this
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    max_staleness: Option<Duration>,
    /// End dashboard sessions after this time without use, 1m to 24h
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    session_idle: Option<Duration>,
    /// End dashboard sessions after this time, 5m to 720h
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    session_lifetime: Option<Duration>,
    /// Wrong passwords for one name in 24 hours, from all clients that have not logged in with it (default 90; 0: no limit)
    #[arg(long, value_name = "COUNT")]
    guess_limit_unknown: Option<u32>,
    /// The same from each client that has logged in with the name (default 10; 0: no limit)
    #[arg(long, value_name = "COUNT")]
    guess_limit_known: Option<u32>,
    /// Wrong passwords from one address before it gets only 6 a minute (default 30; 0: no limit)
    #[arg(long, value_name = "COUNT")]
    guess_limit_address: Option<u32>,
    /// Replace the networks whose addresses have no limit on wrong passwords, separated by commas ('': none)
    #[arg(long, value_name = "NETWORKS", value_delimiter = ',')]
    exempt_networks: Option<Vec<String>>,
    #[command(flatten)]
    condition: IfRevision,
    #[command(flatten)]
    confirmation: Confirmation,
}

pub(super) async fn run(command: SettingsCommand, global: &GlobalOptions) -> anyhow::Result<ExitCode> {
    let client = global.connect().await?;
    let mut nodes = client.nodes();
    let response = match command {
        SettingsCommand::Versions(command) => return command.run(global).await,
        SettingsCommand::Get => nodes.get_settings(GetSettingsRequest {}).await?,
        SettingsCommand::Set(options) => {
            if options.no_authenticator == Some(NoAuthenticator::Allow) {
                options
                    .confirmation
                    .accept_change(&client, RiskyChange::AllowEmptyChains)
                    .await?;
            }
            nodes.update_settings(options.request(global)?).await?
        }
    };
    let settings = response.into_inner();
    warn(&settings.warnings);
    global.show(&settings, |settings| details(COLUMNS, settings))?;
    Ok(ExitCode::SUCCESS)
}

impl SetOptions {
    fn request(self, global: &GlobalOptions) -> anyhow::Result<UpdateSettingsRequest> {
        let limits = GuessLimit {
            unknown: self.guess_limit_unknown,
            known: self.guess_limit_known,
            address: self.guess_limit_address,
        };
        let settings = ClusterSettings {
            guess_limit: Some(limits).filter(|limits| *limits != GuessLimit::default()),
            exempt_networks: self.exempt_networks.map(|networks| Networks { networks }),
            no_authenticator: self.no_authenticator.unwrap_or_default().into(),
            detailed_reasons: self.detailed_reasons,
            max_staleness: self.max_staleness.map(Into::into),
            session_idle: self.session_idle.map(Into::into),
            session_lifetime: self.session_lifetime.map(Into::into),
            ..ClusterSettings::default()
        };
        ensure!(
            settings != ClusterSettings::default(),
            "nothing to change. See `portcullis settings set --help`."
        );
        Ok(UpdateSettingsRequest {
            settings: Some(settings),
            // Without a mask the fields that are set change.
            update_mask: Vec::new(),
            if_revision: self.condition.if_revision,
            request_id: global.request_id(),
        })
    }
}
