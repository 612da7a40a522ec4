//! `portcullis migrate`

use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Subcommand};
use indicatif::{ProgressBar, ProgressStyle};

use super::options::GlobalOptions;
use super::output::count;
use crate::migrate::{self, BROKER_FILE, EmqxFiles, LOSSES_FILE, Output};
use crate::text::{printable, shown_path};

#[derive(Debug, Subcommand)]
pub(super) enum MigrateCommand {
    /// Authenticators, users, rules and bans of EMQX 5 and 6
    #[command(after_help = "\
Example:
  emqx ctl data export
  emqx ctl conf show >effective.conf
  portcullis migrate emqx emqx-export-*.tar.gz \\
    --config effective.conf --out moved/
  portcullis apply -f moved/")]
    Emqx {
        /// The archive of `emqx ctl data export`; or only settings, or only acl.conf
        file: PathBuf,
        /// Settings that the archive lacks: emqx.conf, or the output of `emqx ctl conf show`
        #[arg(long, value_name = "FILE")]
        config: Option<PathBuf>,
        /// The acl.conf that the settings name
        #[arg(long, value_name = "FILE")]
        acl: Option<PathBuf>,
        #[command(flatten)]
        out: Out,
    },
    /// Password and ACL files, dynamic security and go-auth's options
    #[command(after_help = "\
Example:
  portcullis migrate mosquitto /etc/mosquitto/mosquitto.conf --out moved/
  portcullis apply -f moved/")]
    Mosquitto {
        /// mosquitto.conf; the files that it names are read too
        file: PathBuf,
        #[command(flatten)]
        out: Out,
    },
    /// Users and their tags
    #[command(after_help = "\
Example:
  rabbitmqctl export_definitions definitions.json
  portcullis migrate rabbitmq definitions.json --out moved/
  portcullis apply -f moved/")]
    Rabbitmq {
        /// The file of `rabbitmqctl export_definitions`
        file: PathBuf,
        #[command(flatten)]
        out: Out,
    },
}

#[derive(Args, Debug)]
pub(super) struct Out {
    /// A new or empty folder for the files of `apply`
    #[arg(long = "out", value_name = "DIR")]
    folder: PathBuf,
}

pub(super) fn run(command: MigrateCommand, global: &GlobalOptions) -> anyhow::Result<ExitCode> {
    let (MigrateCommand::Emqx { out, .. }
    | MigrateCommand::Mosquitto { out, .. }
    | MigrateCommand::Rabbitmq { out, .. }) = &command;
    let (mut output, folder) = (Output::create(&out.folder)?, out.folder.clone());
    match command {
        MigrateCommand::Emqx { file, config, acl, .. } => {
            // It is drawn only on a terminal.
            let bar = ProgressBar::no_length()
                .with_style(ProgressStyle::with_template("{bar:20} {percent}%, {eta} left")?)
                .with_finish(indicatif::ProgressFinish::AndClear);
            let progress = |done, all| {
                bar.set_length(all);
                bar.set_position(done);
            };
            migrate::emqx(&EmqxFiles { file, config, acl }, &mut output, &progress)?;
        }
        MigrateCommand::Mosquitto { file, .. } => migrate::mosquitto(&file, &mut output)?,
        MigrateCommand::Rabbitmq { file, .. } => migrate::rabbitmq(&file, &mut output)?,
    }
    let report = output.finish()?;
    global.show(&report, |report| {
        let counts = [
            (report.authenticators, "authenticator"),
            (report.users, "user"),
            (report.rules, "rule"),
            (report.bans, "ban"),
        ];
        let mut lines = vec![format!(
            "Wrote {} to `{}`.",
            counts.map(|(number, noun)| count(number, noun)).join(", "),
            shown_path(&folder)
        )];
        if !report.not_carried.is_empty() {
            lines.push("\nNot carried over, or stricter than before:".into());
            lines.extend(report.not_carried.iter().map(|loss| format!("- {}", printable(loss))));
        }
        if report.not_shown > 0 {
            lines.push(format!(
                "- and {} more in `{}`",
                report.not_shown,
                shown_path(&folder.join(LOSSES_FILE))
            ));
        }
        lines.push(format!(
            "\nNext:\n  1. portcullis apply -f {}\n  2. Give the broker the lines in `{}`.",
            shown_path(&folder),
            shown_path(&folder.join(BROKER_FILE))
        ));
        lines.join("\n")
    })?;
    Ok(ExitCode::SUCCESS)
}
