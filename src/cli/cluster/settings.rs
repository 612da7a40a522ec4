//! `portcullis settings`

use std::process::ExitCode;
use std::time::Duration;

use anyhow::ensure;
use clap::{Arg, ArgAction, ArgMatches, Args, FromArgMatches, Subcommand, value_parser};
use portcullis_client::pb::v1::cluster_settings::NoAuthenticator;
use portcullis_client::pb::v1::preview_request::Change;
use portcullis_client::pb::v1::{ClusterSettings, GetSettingsRequest, Networks, UpdateSettingsRequest};
use portcullis_server::cluster_settings::{SETTINGS, Setting, SettingKind};

use crate::cli::history::{HistoryCommand, HistoryObject, HistoryTarget};
use crate::cli::options::{GlobalOptions, IfRevision, duration, one_of};
use crate::cli::terminal::confirmation::Confirmation;
use crate::cli::terminal::output::{author, fields, span, time, warn, yes_no};

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum SettingsCommand {
    /// Show the settings
    Get,
    /// Change settings; the others keep their values
    #[command(after_help = "Example:\n  portcullis settings set --no-authenticator deny --session-idle 15m")]
    Set(Box<SetOptions>),
    #[command(flatten)]
    Versions(HistoryCommand<WholeCluster>),
}

#[derive(Args, Debug)]
pub(in crate::cli) struct WholeCluster {}

impl HistoryTarget for WholeCluster {
    fn object(self) -> HistoryObject {
        HistoryObject::ClusterSettings
    }
}

#[derive(Args, Debug)]
pub(in crate::cli) struct SetOptions {
    #[command(flatten)]
    flags: SettingFlags,
    #[command(flatten)]
    condition: IfRevision,
    #[command(flatten)]
    confirmation: Confirmation,
}

pub(in crate::cli) async fn run(command: SettingsCommand, global: &GlobalOptions) -> anyhow::Result<ExitCode> {
    let client = global.connect().await?;
    let mut nodes = client.nodes();
    let response = match command {
        SettingsCommand::Versions(command) => return command.run(global).await,
        SettingsCommand::Get => nodes.get_settings(GetSettingsRequest {}).await?,
        SettingsCommand::Set(options) => {
            let confirmation = options.confirmation;
            let request = options.request(global)?;
            confirmation
                .accept_change(&client, Change::UpdateSettings(request.clone()))
                .await?;
            nodes.update_settings(request).await?
        }
    };
    let settings = response.into_inner();
    warn(&settings.warnings);
    global.show(&settings, details)?;
    Ok(ExitCode::SUCCESS)
}

impl SetOptions {
    fn request(self, global: &GlobalOptions) -> anyhow::Result<UpdateSettingsRequest> {
        let settings = self.flags.given;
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

fn details(settings: &ClusterSettings) -> String {
    let mut lines = Vec::new();
    for setting in SETTINGS {
        let text = match &setting.kind {
            SettingKind::Decision(field) => field.sent_word(settings),
            SettingKind::Switch(field) => yes_no(field.sent(settings).unwrap_or_default()),
            SettingKind::Duration(field, _) => span(field.sent(settings).as_ref()),
            SettingKind::Limit(field) => match field.sent(settings) {
                // A node of release 0.1.0 has no limits.
                None | Some(0) => "off".to_owned(),
                Some(limit) => limit.to_string(),
            },
            SettingKind::Networks(field) => field.sent(settings).unwrap_or_default().networks.join(", "),
        };
        lines.push((setting.path, text));
    }
    lines.push(("revision", settings.revision.to_string()));
    lines.push(("updated", time(settings.updated_at.as_ref())));
    lines.push(("updated by", author(&settings.updated_by, &settings.updated_by_name)));
    fields(lines)
}

/// Gives a command one flag for each cluster setting.
#[derive(Debug, Default)]
struct SettingFlags {
    given: ClusterSettings,
}

fn flag(setting: &Setting) -> Arg {
    let flag = Arg::new(setting.path)
        .long(setting.flag)
        .help(setting.flag_help)
        .action(ArgAction::Set);
    match setting.kind {
        SettingKind::Decision(_) => flag
            .value_name("RESULT")
            .value_parser(one_of(["allow", "deny"], NoAuthenticator::from_str_name)),
        SettingKind::Switch(_) => flag.value_name("true|false").value_parser(value_parser!(bool)),
        SettingKind::Duration(..) => flag.value_name("DURATION").value_parser(duration),
        SettingKind::Limit(_) => flag.value_name("COUNT").value_parser(value_parser!(u32)),
        SettingKind::Networks(_) => flag
            .value_name("NETWORKS")
            .value_delimiter(',')
            .action(ArgAction::Append),
    }
}

/// Copies the value of a flag into the message. Returns `None` if the flag is not given.
fn read_flag(setting: &Setting, matches: &ArgMatches, message: &mut ClusterSettings) -> Option<()> {
    let id = setting.path;
    match &setting.kind {
        SettingKind::Decision(field) => field.send(message, i32::from(*matches.get_one::<NoAuthenticator>(id)?)),
        SettingKind::Switch(field) => field.send(message, *matches.get_one::<bool>(id)?),
        SettingKind::Duration(field, _) => field.send(message, (*matches.get_one::<Duration>(id)?).into()),
        SettingKind::Limit(field) => field.send(message, *matches.get_one::<u32>(id)?),
        SettingKind::Networks(field) => {
            let networks = matches.get_many::<String>(id)?.cloned().collect();
            field.send(message, Networks { networks });
        }
    }
    Some(())
}

impl Args for SettingFlags {
    fn augment_args(command: clap::Command) -> clap::Command {
        command.args(SETTINGS.iter().map(flag))
    }

    fn augment_args_for_update(command: clap::Command) -> clap::Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for SettingFlags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut flags = Self::default();
        flags.update_from_arg_matches(matches)?;
        Ok(flags)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        for setting in SETTINGS {
            read_flag(setting, matches, &mut self.given);
        }
        Ok(())
    }
}
