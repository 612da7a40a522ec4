//! `portcullis migrate`

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Args, Subcommand};
use indicatif::{ProgressBar, ProgressStyle};
use portcullis_foreign::migrate;
use portcullis_foreign::migrate::{
    BROKER_FILE, EmqxFiles, LOSSES_FILE, MigrationOutput, MigrationReport, RabbitMqFiles, SecurityProfile,
};
use portcullis_model::auth::GLOBAL_CHAIN;
use portcullis_model::text::{printable, shown_path};

use super::options::GlobalOptions;
use super::terminal::output::{count, join};

const MAX_CHAIN_NAME_BYTES: usize = 64;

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
        /// Settings that the archive lacks: emqx.conf, base.hocon, or the output of `emqx ctl conf show`
        #[arg(long, value_name = "FILE")]
        config: Option<PathBuf>,
        /// The acl.conf that the settings name
        #[arg(long, value_name = "FILE")]
        acl: Option<PathBuf>,
        /// The version of EMQX, such as 5.8.9, if there is no archive that names it
        #[arg(long, value_name = "VERSION")]
        emqx_version: Option<String>,
        /// Admit every client if the settings have no enabled authenticator
        #[arg(long)]
        anonymous: bool,
        /// The value of EMQX_SECURITY_PROFILE; with `hardened`, a failed backend denies the login
        #[arg(long, value_name = "PROFILE", value_parser = ["legacy", "hardened"])]
        security_profile: Option<String>,
        #[command(flatten)]
        out: Destination,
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
        out: Destination,
    },
    /// Users with their tags and permissions
    #[command(after_help = "\
Example:
  rabbitmqctl export_definitions definitions.json
  portcullis migrate rabbitmq definitions.json --out moved/
  portcullis apply -f moved/")]
    Rabbitmq {
        /// The file of `rabbitmqctl export_definitions`
        file: PathBuf,
        /// rabbitmq.conf, for `loopback_users` and logins by certificate
        #[arg(long, value_name = "FILE")]
        config: Option<PathBuf>,
        /// Keep `guest` enabled, because it could log in from other machines
        #[arg(long)]
        keep_guest: bool,
        #[command(flatten)]
        out: Destination,
    },
}

#[derive(Args, Debug)]
pub(super) struct Destination {
    /// A new or empty folder for the files of `apply`
    #[arg(long = "out", value_name = "DIR")]
    folder: PathBuf,
    /// The chain for this broker's clients; give each broker its own
    #[arg(long, value_name = "NAME", default_value = GLOBAL_CHAIN, value_parser = chain_name)]
    chain: String,
}

/// The name goes into commands and into the configuration of a broker, so it must need no quotes.
fn chain_name(name: &str) -> Result<String, String> {
    let is_plain = name
        .chars()
        .all(|sign| sign.is_ascii_alphanumeric() || "._:-".contains(sign));
    let starts_well = name.starts_with(|sign: char| sign.is_ascii_alphanumeric());
    if !is_plain || !starts_well || name.len() > MAX_CHAIN_NAME_BYTES {
        return Err(format!(
            "use up to {MAX_CHAIN_NAME_BYTES} letters, digits and `._:-`, and begin with a letter or digit"
        ));
    }
    Ok(name.to_owned())
}

pub(super) fn run(command: MigrateCommand, global: &GlobalOptions) -> anyhow::Result<ExitCode> {
    let (MigrateCommand::Emqx { out, .. }
    | MigrateCommand::Mosquitto { out, .. }
    | MigrateCommand::Rabbitmq { out, .. }) = &command;
    let mut output = MigrationOutput::create(&out.folder)?;
    let folder = out.folder.clone();
    output.set_main_chain(&out.chain);
    match command {
        MigrateCommand::Emqx {
            file,
            config,
            acl,
            emqx_version,
            anonymous,
            security_profile,
            ..
        } => {
            let files = EmqxFiles {
                file,
                config,
                acl,
                version: emqx_version,
                admits_anonymous: anonymous,
                profile: security_profile.map(|name| match name.as_str() {
                    "legacy" => SecurityProfile::Legacy,
                    _ => SecurityProfile::Hardened,
                }),
            };
            emqx_with_progress(&files, &mut output)?;
        }
        MigrateCommand::Mosquitto { file, .. } => migrate::mosquitto(&file, &mut output)?,
        MigrateCommand::Rabbitmq {
            file,
            config,
            keep_guest,
            ..
        } => {
            let files = RabbitMqFiles {
                definitions: file,
                config,
                keeps_guest: keep_guest,
            };
            migrate::rabbitmq(&files, &mut output)?;
        }
    }
    let report = output.finish()?;
    global.show(&report, |report| describe(report, &folder))?;
    Ok(ExitCode::SUCCESS)
}

fn emqx_with_progress(files: &EmqxFiles, output: &mut MigrationOutput) -> anyhow::Result<()> {
    // The bar is drawn only on a terminal.
    let bar = ProgressBar::no_length()
        .with_style(ProgressStyle::with_template("{bar:20} {percent}%, {eta} left")?)
        .with_finish(indicatif::ProgressFinish::AndClear);
    let progress = |done, all| {
        bar.set_length(all);
        bar.set_position(done);
    };
    migrate::emqx(files, output, &progress)
}

fn describe(report: &MigrationReport, folder: &Path) -> String {
    let mut losses = report.not_carried.clone();
    losses.retain(|loss| !report.major_losses.contains(loss));
    if report.not_shown > 0 {
        let file = folder.join(LOSSES_FILE);
        losses.push(format!("and {} more in `{}`", report.not_shown, shown_path(&file)));
    }
    let sections = [
        section("No client could work after this move:", &report.no_client_works),
        section("Many clients can lose their topics:", &report.major_losses),
        totals(report, folder),
        section("Files read:", &report.files_read),
        section("Not carried over, or different from before:", &losses),
        section("Remove from the broker when you switch:", &report.must_remove),
        next_steps(report, folder),
    ];
    join("\n\n", &sections)
}

/// Formats a list below its heading. An empty list gives an empty text.
fn section(heading: &str, items: &[String]) -> String {
    if items.is_empty() {
        return String::new();
    }
    let mut lines = vec![heading.to_owned()];
    for item in items {
        lines.push(format!("- {}", printable(item)));
    }
    lines.join("\n")
}

fn totals(report: &MigrationReport, folder: &Path) -> String {
    let mut counts = vec![
        count(report.authenticators, "authenticator"),
        count(report.users, "user"),
        count(report.rules, "rule"),
        count(report.bans, "ban"),
    ];
    if report.rule_sources > 0 {
        counts.insert(1, count(report.rule_sources, "rule source"));
    }
    format!("Wrote {} to `{}`.", counts.join(", "), shown_path(folder))
}

fn next_steps(report: &MigrationReport, folder: &Path) -> String {
    if !report.no_client_works.is_empty() {
        return "Do not switch the broker yet: no client could work. The causes are at the top.".to_owned();
    }
    format!(
        "Next:\n  1. portcullis apply -f {}\n  2. Add `{}` to the broker's configuration.",
        shown_path(folder),
        shown_path(&folder.join(BROKER_FILE))
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_move_without_a_working_client_says_so_first_and_suggests_no_apply() {
        let mut report = MigrationReport {
            files_read: vec!["old\u{1b}.conf".to_owned()],
            must_remove: vec!["`acl_file`".to_owned()],
            ..MigrationReport::default()
        };
        let text = describe(&report, Path::new("moved"));
        assert!(
            text.contains("Files read:\n- old") && !text.contains('\u{1b}'),
            "{text}"
        );
        assert!(text.contains("- `acl_file`\n\nNext:"), "{text}");

        report.no_client_works.push("No user can log in.".to_owned());
        let text = describe(&report, Path::new("moved"));
        assert!(
            text.starts_with("No client could work after this move:\n- No user"),
            "{text}"
        );
        assert!(!text.contains("apply"), "{text}");
    }

    #[test]
    fn the_name_of_a_chain_needs_no_quotes() {
        assert!(chain_name("plant-2:mqtt").is_ok());
        for name in ["", "a b", "a/b", "a\"", "-a", "a\nb", &"a".repeat(65)] {
            assert!(chain_name(name).is_err(), "{name}");
        }
    }
}
