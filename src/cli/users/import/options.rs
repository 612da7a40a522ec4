//! The options of `portcullis user import`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use portcullis_client::pb::v1::import_users_header::{Format, OnConflict, PasswordType};

use super::columns::column;
use super::parsers::{PasswordTypeParser, format_parser, on_conflict_parser};
use crate::cli::options::{DatabaseOptions, described, duration};
use crate::cli::terminal::confirmation::Confirmation;
use crate::cli::users::generated::LengthOption;
use crate::cli::users::offers::TwinOptions;

#[derive(Args, Debug)]
#[command(after_help = r#"Examples:
  portcullis user import users.xlsx --dry-run
  portcullis user import passwords.csv --on-conflict merge
  portcullis user import devices.xlsx --generate-passwords new.csv \
    --column 'Serial No=user_id' --column Group=groups --column Region=attribute
  portcullis user import users.csv --column Expiry=expires_at:day-first
  portcullis user import /etc/mosquitto/passwd
  portcullis user import emqx.csv --algorithm sha256 --salt-position suffix
  portcullis user import emqx.csv \
    --algorithm '{"name":"pbkdf2","mac_fun":"sha256","iterations":4096}'

`portcullis user template` writes an example file."#)]
#[command(mut_arg("password_length", |length| length.requires("generate_passwords")))]
pub(in crate::cli) struct ImportArgs {
    /// CSV, xlsx, JSON, or the users of another program; `-` reads standard input
    pub(super) file: PathBuf,
    /// Format of the file, if its content does not show it
    #[arg(long, value_parser = format_parser())]
    pub(super) format: Option<Format>,
    /// Whether the file has password hashes or plain passwords [default: its header decides]
    #[arg(long = "type", value_name = "TYPE", value_parser = PasswordTypeParser, default_value = "hash", hide_default_value = true)]
    pub(super) password_type: PasswordType,
    /// For hashes that do not name it: md5, sha, sha256, sha512, plain, or JSON for pbkdf2 [default: the authenticator's]
    #[arg(long, default_value = "", hide_default_value = true)]
    pub(super) algorithm: String,
    /// Where the salt was when the hashes were made [default: prefix]
    #[arg(long, value_name = "PLACE", requires = "algorithm", value_parser = [
        described("prefix", "Before the password"),
        described("suffix", "After the password"),
        described("disable", "No salt"),
    ])]
    pub(super) salt_position: Option<String>,
    /// What to do if a user exists. If the file has several rows for a user, the last one counts
    #[arg(long, value_name = "ACTION", value_parser = on_conflict_parser(), default_value = "replace")]
    pub(super) on_conflict: OnConflict,
    /// What a column means, such as user_id, password, groups, enabled, expires_at, attribute[:NAME] or ignore
    #[arg(long = "column", value_name = "COLUMN=MEANING", value_parser = column)]
    pub(super) columns: Vec<(String, String)>,
    /// Generate passwords for new users that have none, and write them to this new CSV file
    #[arg(long, value_name = "FILE")]
    pub(super) generate_passwords: Option<PathBuf>,
    #[command(flatten)]
    pub(super) length: LengthOption,
    /// Check the file, show its first rows, and store nothing
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Store nothing if a row is invalid
    #[arg(long)]
    pub(super) all_or_nothing: bool,
    /// Write invalid and replaced rows to this CSV file, without passwords
    #[arg(long, value_name = "FILE")]
    pub(super) rejects: Option<PathBuf>,
    /// After a lost connection, give up when no row was imported for this time
    #[arg(long, value_name = "DURATION", value_parser = duration, default_value = "60s")]
    pub(super) retry_for: Duration,
    /// Leave out the first rows, because an earlier import has finished them
    #[arg(
        long,
        alias = "resume-after-row",
        overrides_with = "skip_rows",
        value_name = "ROWS",
        default_value_t = 0,
        hide_default_value = true
    )]
    pub(super) skip_rows: u64,
    /// The former name of `--request-id`
    #[arg(long, hide = true, value_name = "ID")]
    pub(super) import_id: Option<String>,
    #[command(flatten)]
    pub(super) twins: TwinOptions,
    #[command(flatten)]
    pub(super) confirmation: Confirmation,
    #[command(flatten)]
    pub(in crate::cli::users) database: DatabaseOptions,
}
