//! The options of an import, and its attempts.

use std::io::{self, IsTerminal as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::bail;
use clap::Args;
use clap::builder::TypedValueParser;
use indicatif::{ProgressBar, ProgressStyle};
use tokio::time::Instant;

use super::exchange::{exchange, is_temporary};
use super::file::SourceFile;
use super::summary::Summary;
use crate::cli::error::describe;
use crate::cli::options::{DatabaseOptions, GlobalOptions, described, duration, one_of};
use crate::cli::output::note;
use crate::wire::Client;
use crate::wire::pb::v1::ImportUsersHeader;
use crate::wire::pb::v1::import_users_header::{Format, OnConflict, PasswordType};

/// Hashing a million plain passwords takes hours.
const TIMEOUT: Duration = Duration::from_secs(6 * 3600);
const MIN_BACKOFF: Duration = Duration::from_millis(200);
const MAX_BACKOFF: Duration = Duration::from_secs(3);

#[derive(Args, Debug)]
#[command(after_help = "\
`portcullis user template` writes an example file.

Examples:
  portcullis user import users.csv
  portcullis user import users.csv --type plain --dry-run")]
pub(in crate::cli) struct ImportArgs {
    /// File to import; `-` reads standard input
    file: PathBuf,
    /// Format of the file [default: by its extension]
    #[arg(long, value_parser = format_parser())]
    format: Option<Format>,
    /// Whether the file has password hashes or plain passwords
    #[arg(long = "type", value_name = "TYPE", value_parser = password_type_parser(), default_value = "hash")]
    password_type: PasswordType,
    /// Algorithm of the hashes: a name or a JSON object; for SCRAM users sha256 or sha512 [default: the authenticator's]
    #[arg(long, default_value = "", hide_default_value = true)]
    algorithm: String,
    /// What to do if a user exists. If the file has several rows for a user, the last one counts
    #[arg(long, value_name = "ACTION", value_parser = on_conflict_parser(), default_value = "replace")]
    on_conflict: OnConflict,
    /// Check the file and store nothing
    #[arg(long)]
    dry_run: bool,
    /// Store nothing if a row is invalid
    #[arg(long)]
    all_or_nothing: bool,
    /// Write invalid and replaced rows to this CSV file, without passwords
    #[arg(long, value_name = "FILE")]
    rejects: Option<PathBuf>,
    /// After a lost connection, give up when no row was imported for this time
    #[arg(long, value_name = "DURATION", value_parser = duration, default_value = "60s")]
    retry_for: Duration,
    /// Leave out the first rows, because an earlier import has finished them
    #[arg(
        long,
        alias = "resume-after-row",
        value_name = "ROWS",
        default_value_t = 0,
        hide_default_value = true
    )]
    skip_rows: u64,
    /// The former name of `--request-id`
    #[arg(long, hide = true, value_name = "ID")]
    import_id: Option<String>,
    #[command(flatten)]
    database: DatabaseOptions,
}

pub(in crate::cli::users) fn format_parser() -> impl TypedValueParser<Value = Format> {
    let values = [
        described("csv", "A header line, then a line for each user"),
        described("json", "An array of objects"),
        described("ndjson", "An object on each line"),
    ];
    one_of(values, Format::from_str_name)
}

pub(in crate::cli::users) fn password_type_parser() -> impl TypedValueParser<Value = PasswordType> {
    let hash = "Hash and salt; for SCRAM users a text as in RFC 5803, or salt, iterations, stored_key and server_key";
    let values = [described("hash", hash), described("plain", "Plain passwords")];
    one_of(values, PasswordType::from_str_name)
}

fn on_conflict_parser() -> impl TypedValueParser<Value = OnConflict> {
    let values = [
        described("replace", "Replace the user"),
        described("skip", "Keep the user as it is"),
    ];
    one_of(values, OnConflict::from_str_name)
}

/// Imports a file. Fails if a row is invalid.
pub(in crate::cli) async fn run(options: ImportArgs, global: &GlobalOptions) -> anyhow::Result<ExitCode> {
    let mut source = SourceFile::open(&options.file).await?;
    let format = options.format.map_or_else(|| format_of(&options.file), Ok)?;
    let client = global.connect_with_timeout(TIMEOUT).await?;
    let summary = Summary::new(options.skip_rows, options.rejects.as_deref())?;
    let mut import = FileImport {
        bar: progress_bar(&mut source, format).await?,
        source,
        summary,
        has_begun: false,
        header: ImportUsersHeader {
            chain: options.database.chain,
            authenticator: options.database.authenticator,
            format: format.into(),
            password_type: options.password_type.into(),
            on_conflict: options.on_conflict.into(),
            dry_run: options.dry_run,
            all_or_nothing: options.all_or_nothing,
            algorithm: options.algorithm,
            request_id: options.import_id.unwrap_or_else(|| global.request_id()),
            skip_rows: options.skip_rows,
        },
    };
    let result = import.run(client, global, options.retry_for).await;
    import.bar.finish_and_clear();
    import.summary.print(&import.header, global)?;
    if result.as_ref().is_err_and(is_temporary) {
        let ImportUsersHeader {
            request_id, skip_rows, ..
        } = &import.header;
        note(&format!(
            "To continue, run the same command with --request-id {request_id} --skip-rows {skip_rows}"
        ));
    }
    result?;
    Ok(match import.summary.total.failed {
        0 => ExitCode::SUCCESS,
        _ => ExitCode::FAILURE,
    })
}

struct FileImport {
    header: ImportUsersHeader,
    source: SourceFile,
    summary: Summary,
    bar: ProgressBar,
    /// Whether a node has reported progress.
    has_begun: bool,
}

impl FileImport {
    /// Sends the file until it is imported, or no row was imported for `retry_for`.
    async fn run(&mut self, client: Client, global: &GlobalOptions, retry_for: Duration) -> anyhow::Result<()> {
        let mut connection = global.connection(TIMEOUT)?;
        let mut client = anyhow::Ok(client);
        let (mut backoff, mut last_progress) = (MIN_BACKOFF, Instant::now());
        loop {
            let result = match client {
                Ok(client) => self.attempt(&client).await,
                Err(error) => Err(error),
            };
            let error = match result {
                Err(error) if is_temporary(&error) => error,
                result => return result,
            };
            let settled_rows = self.summary.total.settled_rows;
            if settled_rows > self.header.skip_rows {
                (backoff, last_progress) = (MIN_BACKOFF, Instant::now());
            }
            // Both look at the whole file, so they cannot continue in the middle.
            let is_whole = self.header.all_or_nothing || self.header.dry_run;
            if !is_whole {
                self.header.skip_rows = settled_rows;
            }
            let can_continue = self.source.can_be_read_again() && !(is_whole && self.has_begun);
            if !can_continue || last_progress.elapsed() >= retry_for {
                return Err(error);
            }
            self.summary.begin_attempt();
            self.source.rewind().await?;
            let reason = describe(&error);
            let reason = reason.lines().next().unwrap_or_default();
            self.bar.suspend(|| {
                note(&format!(
                    "connection lost after {settled_rows} rows ({reason}); retrying"
                ));
            });
            wait(backoff).await;
            backoff = (backoff * 2).min(MAX_BACKOFF);
            // Begin with the next endpoint.
            connection.endpoints.rotate_left(1);
            client = Client::connect(&connection).await.map_err(Into::into);
        }
    }

    async fn attempt(&mut self, client: &Client) -> anyhow::Result<()> {
        exchange(client, self.header.clone(), &mut self.source.file, |progress| {
            self.has_begun = true;
            self.bar.set_position(progress.settled_rows);
            if progress.failed > 0 {
                self.bar.set_message(format!("({} invalid)", progress.failed));
            }
            self.summary.update(progress)
        })
        .await
    }
}

/// Drawn on standard error, if that is a terminal.
async fn progress_bar(source: &mut SourceFile, format: Format) -> anyhow::Result<ProgressBar> {
    if !io::stderr().is_terminal() {
        return Ok(ProgressBar::hidden());
    }
    let (bar, template) = match source.estimate_rows(format).await? {
        Some(rows) => (
            ProgressBar::new(rows),
            "{bar:40} {human_pos} of about {human_len} rows, {per_sec:0}, {eta} left {msg}",
        ),
        None => (
            ProgressBar::new_spinner(),
            "{spinner} {human_pos} rows, {per_sec:0} {msg}",
        ),
    };
    bar.enable_steady_tick(Duration::from_millis(250));
    Ok(bar.with_style(ProgressStyle::with_template(template)?))
}

/// The format of a file by its extension.
pub(in crate::cli::users) fn format_of(file: &Path) -> anyhow::Result<Format> {
    let extension = file.extension().unwrap_or_default().to_ascii_lowercase();
    match extension.to_str() {
        Some("csv") => Ok(Format::Csv),
        Some("json") => Ok(Format::Json),
        Some("ndjson" | "jsonl") => Ok(Format::Ndjson),
        _ => bail!(
            "the format of `{}` is unknown: add --format csv, json or ndjson",
            file.display()
        ),
    }
}

#[expect(clippy::disallowed_methods, reason = "backoff: nothing reports when a node is back")]
async fn wait(backoff: Duration) {
    tokio::time::sleep(backoff).await;
}

#[cfg(test)]
mod tests {
    use super::{Format, Path, format_of};

    #[test]
    fn the_extension_determines_the_format() {
        assert_eq!(format_of(Path::new("a/users.CSV")).unwrap(), Format::Csv);
        assert_eq!(format_of(Path::new("users.jsonl")).unwrap(), Format::Ndjson);
        assert!(format_of(Path::new("-")).is_err());
    }
}
