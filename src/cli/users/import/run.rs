//! Runs an import, and repeats it after a lost connection.

use std::io;
use std::io::IsTerminal as _;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{anyhow, bail};
use indicatif::{HumanDuration, ProgressBar, ProgressStyle};
use portcullis_client::Client;
use portcullis_client::pb::v1::import_users_header::{Format, OnConflict};
use portcullis_client::pb::v1::{ImportUsersHeader, ImportUsersProgress};
use portcullis_server::admin::Twins;
use serde_json::json;
use tokio::time::Instant;
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

use super::columns::suggestion;
use super::exchange::{exchange, is_temporary};
use super::file::SourceFile;
use super::generated::GeneratedPasswords;
use super::options::ImportArgs;
use super::summary::ImportSummary;
use crate::cli::options::GlobalOptions;
use crate::cli::terminal::error::describe;
use crate::cli::terminal::output::{OutputFormat, exit_code, note, note_verbatim, warn};
use crate::cli::users::offers::{makes_offers, offer_twins};

/// Hashing a million plain passwords takes hours.
const TIMEOUT: Duration = Duration::from_secs(6 * 3600);
const MIN_BACKOFF: Duration = Duration::from_millis(200);
const MAX_BACKOFF: Duration = Duration::from_secs(3);
const DEFAULT_RETRY_FOR: Duration = Duration::from_secs(60);
const MERGE_OPTION: &str = "--on-conflict merge";

/// Imports a file. Fails if a row is invalid.
pub(in crate::cli) async fn run(options: ImportArgs, global: &GlobalOptions) -> anyhow::Result<ExitCode> {
    let mut source = SourceFile::open(&options.file).await?;
    let open_passwords = |path| GeneratedPasswords::open(path, &options);
    let passwords = options.generate_passwords.as_deref().map(open_passwords).transpose()?;
    // The format is only a hint, but a node of release 0.1.0 needs one.
    let format = options
        .format
        .or_else(|| format_of(&options.file).ok())
        .unwrap_or(Format::Csv);
    let algorithm = match options.salt_position {
        None => options.algorithm,
        Some(_) if options.algorithm.contains('{') => bail!("with --algorithm as JSON, put `salt_position` into that"),
        Some(position) => json!({"name": options.algorithm, "salt_position": position}).to_string(),
    };
    let password_seed = passwords.as_ref().map(|passwords| passwords.seed.expose().to_vec());
    let client = global.connect_with_timeout(TIMEOUT).await?;
    options.length.check_node(&client).await?;
    let generation = options.length.request(passwords.is_some());
    let stated_twins = options.twins.stated(&client).await?;
    let mut import = FileImport {
        bar: progress_bar(&mut source).await?,
        source,
        summary: ImportSummary::new(options.skip_rows, None)?,
        has_begun: false,
        passwords,
        twins: stated_twins.unwrap_or_default(),
        header: ImportUsersHeader {
            columns: options.columns.into_iter().collect(),
            guess_columns: false,
            generate_passwords: generation.generate,
            generate_length: generation.generate_length,
            password_seed: password_seed.unwrap_or_default().into(),
            chain: options.database.chain,
            authenticator: options.database.authenticator,
            format: format.into(),
            password_type: options.password_type.into(),
            on_conflict: options.on_conflict.into(),
            dry_run: options.dry_run,
            all_or_nothing: options.all_or_nothing,
            algorithm,
            request_id: options.import_id.unwrap_or_else(|| global.request_id()),
            skip_rows: options.skip_rows,
            compare_passwords: false,
            namespace: String::new(),
        },
    };

    let replaces_users = !options.dry_run && options.on_conflict != OnConflict::Skip;
    if replaces_users && options.confirmation.will_ask() {
        let mut consequences = import.check(client.clone(), global, options.retry_for).await;
        import.bar.finish_and_clear();
        if consequences.is_ok() && stated_twins.is_none() && makes_offers(global) {
            import.twins = offer_twins(&import.summary.total.twin_authenticators)?;
            if import.twins == Twins::Included {
                // Twins can lose restrictions too.
                consequences = import.check(client.clone(), global, options.retry_for).await;
            }
        }
        options.confirmation.accept(&consequences?)?;
        import.bar = progress_bar(&mut import.source).await?;
    }

    import.summary = ImportSummary::new(options.skip_rows, options.rejects.as_deref())?;
    if let Some(passwords) = import.passwords.as_ref().filter(|_| !options.dry_run) {
        passwords.save_seed()?;
    }
    // The operator must learn of the seed, so Ctrl-C does not end such an import in silence.
    let has_seed = import.passwords.is_some() && !options.dry_run;
    let result = tokio::select! {
        result = import.run(client.clone(), global, options.retry_for) => result,
        Ok(()) = tokio::signal::ctrl_c(), if has_seed => Err(anyhow!("the import was interrupted")),
    };
    import.bar.finish_and_clear();
    warn(&import.summary.loss_warnings(options.dry_run, MERGE_OPTION));
    import.summary.print(&import.header, result.is_ok(), global)?;
    let can_lack_passwords = result.as_ref().is_err_and(|error| import.can_lack_passwords(error));
    if let Some(passwords) = import.passwords.take().filter(|_| !options.dry_run) {
        passwords.finish(can_lack_passwords);
    }
    if can_lack_passwords || result.as_ref().is_err_and(is_temporary) {
        let ImportUsersHeader {
            request_id, skip_rows, ..
        } = &import.header;
        note_verbatim(&format!(
            "To continue, run the same command with --request-id {request_id} --skip-rows {skip_rows}"
        ));
    }
    let has_suggestion = import.summary.total.preview.as_ref().and_then(suggestion).is_some();
    if import.summary.total.has_bad_header && !has_suggestion {
        import.suggest_columns(client, global).await?;
    }
    result.map_err(|error| match global.output {
        OutputFormat::Table => in_words(error, &options.file),
        OutputFormat::Json => error,
    })?;
    Ok(exit_code(import.summary.total.failed == 0))
}

/// Imports a file as a part of another command, and returns the counts.
/// `losses` gets all warnings, also if the import fails halfway.
pub(in crate::cli) async fn import_file(
    file: &Path,
    header: ImportUsersHeader,
    twins: Twins,
    losses: &mut Vec<String>,
    global: &GlobalOptions,
) -> anyhow::Result<ImportUsersProgress> {
    let mut source = SourceFile::open(file).await?;
    let mut import = FileImport {
        bar: progress_bar(&mut source).await?,
        source,
        summary: ImportSummary::new(0, None)?,
        has_begun: false,
        passwords: None,
        twins,
        header,
    };
    let result = import
        .run(global.connect_with_timeout(TIMEOUT).await?, global, DEFAULT_RETRY_FOR)
        .await;
    import.bar.finish_and_clear();
    let lost = import
        .summary
        .loss_warnings(import.header.dry_run, "on_conflict: merge");
    for warning in import.summary.total.warnings.iter().chain(&lost) {
        losses.push(format!("{}: {warning}", file.display()));
    }
    result.map_err(|error| in_words(error, file))?;
    Ok(import.summary.total)
}

/// Whether a node has found the file damaged, or cannot read it with these options.
fn is_about_file(error: &anyhow::Error) -> bool {
    let invalid = error.downcast_ref::<Status>().and_then(Status::get_details_bad_request);
    let mut violations = invalid.into_iter().flat_map(|invalid| invalid.field_violations);
    violations.any(|violation| ["data", "columns", "algorithm", "skip_rows"].contains(&violation.field.as_str()))
}

/// Names the file and the options instead of the fields of the API.
fn in_words(error: anyhow::Error, file: &Path) -> anyhow::Error {
    let details = error.downcast_ref::<Status>().map(|status| status.get_error_details());
    let Some(invalid) = details.as_ref().and_then(|details| details.bad_request()) else {
        return error;
    };
    let lines = invalid.field_violations.iter().map(|violation| {
        let why = &violation.description;
        match violation.field.as_str() {
            "data" if file == Path::new("-") => format!("standard input {why}"),
            "data" => format!("`{}` {why}", file.display()),
            "columns" => format!("--column {why}"),
            "algorithm" => format!("--algorithm {why}\nExample: --algorithm sha256 --salt-position suffix"),
            field => match field.split_once('.') {
                Some((option, part)) => format!("--{option}: `{part}` {why}"),
                None => format!("--{} {why}", field.replace('_', "-")),
            },
        }
    });
    anyhow!(lines.collect::<Vec<_>>().join("\n"))
}

struct FileImport {
    header: ImportUsersHeader,
    twins: Twins,
    source: SourceFile,
    summary: ImportSummary,
    bar: ProgressBar,
    /// Whether a node has reported progress.
    has_begun: bool,
    passwords: Option<GeneratedPasswords>,
}

impl FileImport {
    /// Only a terminal gets a guess, because the first row of a file without a header has a password.
    async fn suggest_columns(&mut self, client: Client, global: &GlobalOptions) -> anyhow::Result<()> {
        if global.output == OutputFormat::Json {
            return Ok(());
        }
        let mut flags = None;
        if io::stderr().is_terminal() && self.source.can_be_read_again() {
            self.source.rewind().await?;
            self.summary = ImportSummary::new(0, None)?;
            self.header.dry_run = true;
            self.header.guess_columns = true;
            // The command reports the error of the import itself.
            let _ = self.run(client, global, Duration::ZERO).await;
            flags = self.summary.total.preview.as_ref().and_then(suggestion);
        }
        let general = "To choose what a column means, add for example --column 'Serial No=user_id'";
        note_verbatim(flags.as_deref().unwrap_or(general));
        Ok(())
    }

    /// Whether users can be stored without their generated passwords being in the file, after the import has ended with this error.
    fn can_lack_passwords(&self, error: &anyhow::Error) -> bool {
        let Some(passwords) = self.passwords.as_ref().filter(|_| !self.header.dry_run) else {
            return false;
        };
        // A node gets no row before its first message, and reports all stored rows before it refuses the rest of a file.
        passwords.is_continued || self.has_begun && !is_about_file(error)
    }

    /// Finds out in a dry run what existing users would lose. Returns the warnings that need a confirmation.
    async fn check(
        &mut self,
        client: Client,
        global: &GlobalOptions,
        retry_for: Duration,
    ) -> anyhow::Result<Vec<String>> {
        if !self.source.can_be_read_again() {
            if self.header.on_conflict() == OnConflict::Merge {
                return Ok(Vec::new());
            }
            return Ok(vec![format!(
                "A pipe cannot be checked first. The import replaces whole users, and can enable disabled ones. \
                `{MERGE_OPTION}` keeps the fields that the file has no column for."
            )]);
        }
        self.header.dry_run = true;
        let result = self.run(client, global, retry_for).await;
        self.header.dry_run = false;
        self.has_begun = false;
        // The import itself reports a damaged file. It stores the rows before the damage, so their losses count.
        if let Err(error) = result
            && error.downcast_ref::<Status>().map(Status::code) != Some(Code::InvalidArgument)
        {
            return Err(error);
        }
        self.source.rewind().await?;
        if self.header.all_or_nothing && self.summary.total.failed > 0 {
            return Ok(Vec::new());
        }
        Ok(self.summary.loss_warnings(true, MERGE_OPTION))
    }

    /// Sends the file until it is imported, or no row was imported for `retry_for`.
    async fn run(&mut self, client: Client, global: &GlobalOptions, retry_for: Duration) -> anyhow::Result<()> {
        let mut connection = global.connection(TIMEOUT)?;
        let mut client = anyhow::Ok(client);
        let mut backoff = MIN_BACKOFF;
        let mut last_progress = Instant::now();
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
                backoff = MIN_BACKOFF;
                last_progress = Instant::now();
            }
            // These two modes look at the whole file, so they cannot continue in the middle.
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
        exchange(
            client,
            self.twins,
            self.header.clone(),
            &mut self.source.file,
            |mut progress| {
                self.has_begun = true;
                // The summary is printed, so it must not get them.
                let generated = std::mem::take(&mut progress.generated);
                if let Some(passwords) = &mut self.passwords {
                    passwords.file.add(&generated)?;
                }
                // Slow hashes show before their batch is stored.
                let rows = progress
                    .settled_rows
                    .max(self.header.skip_rows + progress.hashed_passwords);
                self.bar.set_position(rows);
                let mut message = String::new();
                if rows > 0 && self.bar.length().is_some() {
                    message += &format!(", {} left", HumanDuration(self.bar.eta()));
                }
                if progress.failed > 0 {
                    message += &format!(", {} invalid", progress.failed);
                }
                self.bar.set_message(message);
                self.summary.update(progress)
            },
        )
        .await
    }
}

/// The bar is drawn on standard error, if that is a terminal.
async fn progress_bar(source: &mut SourceFile) -> anyhow::Result<ProgressBar> {
    if !io::stderr().is_terminal() {
        return Ok(ProgressBar::hidden());
    }
    let (bar, template) = match source.estimate_rows().await? {
        Some(rows) => (
            ProgressBar::new(rows),
            "{bar:20} {human_pos} of about {human_len} rows{wide_msg}",
        ),
        None => (ProgressBar::new_spinner(), "{spinner} {human_pos} rows{wide_msg}"),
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
    use clap::Parser;
    use portcullis_client::pb::v1::import_users_header::PasswordType;

    use super::{Format, ImportArgs, Path, format_of};

    #[test]
    fn the_header_decides_unless_a_type_is_given() {
        #[derive(Parser)]
        struct Line {
            #[command(flatten)]
            args: ImportArgs,
        }
        let type_of = |line: &str| Line::parse_from(line.split(' ')).args.password_type;
        assert_eq!(type_of("import a.csv"), PasswordType::Unspecified);
        assert_eq!(type_of("import a.csv --type hash"), PasswordType::Hash);
        assert!(Line::try_parse_from(["import", "a.csv", "--salt-position", "suffix"]).is_err());
    }

    #[test]
    fn the_extension_determines_the_format() {
        assert_eq!(format_of(Path::new("a/users.CSV")).unwrap(), Format::Csv);
        assert_eq!(format_of(Path::new("users.jsonl")).unwrap(), Format::Ndjson);
        assert!(format_of(Path::new("-")).is_err());
    }
}
