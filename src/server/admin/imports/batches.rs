//! Reads a file on a thread of its own and groups its rows into batches.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::io::{BufRead as _, BufReader, ErrorKind, Read as _, Seek as _, Write as _};

use portcullis_client::pb::v1::{BadRow, ImportColumn, ImportLosses, ImportPreview, PreviewRow, UserPassword};
use portcullis_foreign::user_files::{
    ColumnChoices, FileRow, ListedColumn, MAX_FILE_BYTES, MAX_SHOWN_CHARS, RefusedRow, RowSink, UserFileError,
    Warnings, bad_row, read_error, read_file,
};
use portcullis_hash::Algorithm;
use portcullis_model::auth::{StatedFields, UserKey};
use portcullis_model::fields::Violation;
use portcullis_model::text::first_chars;
use portcullis_store::{ImportCounts, NewUser};
use serde_json::Value;
use tokio::sync::mpsc;

use super::options::{Algorithms, ImportFile, ImportOptions};
use super::rows::{ImportedUser, PasswordSource, RowChecker, RowError};
use crate::admin::access::twins::Twins;
use crate::admin::error::{AdminError, UnavailableReason};
use crate::admin::grammar::time;

/// A batch has at most this many rows.
const MAX_ROWS: usize = 1000;
/// Batches are smaller if each row costs a slow hash, so that progress shows.
const MAX_SLOW_ROWS: usize = 128;
/// The size of a batch stays well below the largest Raft entry.
const MAX_BYTES: usize = 512 << 10;
/// Each twin adds a copy of its row.
const MAX_BYTES_WITH_TWINS: usize = MAX_BYTES / 16;
/// A row that this node merges can grow to the 16 KiB of a stored user.
const MAX_MERGED_ROWS: usize = MAX_BYTES / (16 << 10);
const PREVIEW_ROWS: usize = 5;
const PREVIEW_ATTRIBUTES: usize = 8;
const PREVIEW_VALUE_CHARS: usize = 40;

/// Rows that are written in one Raft entry.
#[derive(Default)]
pub(super) struct Batch {
    /// Number of its first row, from 1.
    pub(super) first_row: u64,
    /// Number of rows, with the bad ones.
    pub(super) rows: u64,
    pub(super) users: Vec<ImportedUser>,
    pub(super) bad_rows: Vec<BadRow>,
    /// Earlier rows of the file that rows of this batch replace.
    pub(super) duplicates: Vec<BadRow>,
    /// Rows of this batch replace others, or may do so: of very large files, not all duplicates are found.
    pub(super) replaces_earlier_rows: bool,
    /// What happened to the users, as far as that is known.
    pub(super) counts: ImportCounts,
    /// Number of users by hash algorithm.
    pub(super) hashes: BTreeMap<String, u64>,
    /// Number of users by hash algorithm, for hashes that are too weak to rely on.
    pub(super) weak_hashes: BTreeMap<&'static str, u64>,
    pub(super) bytes: usize,
    /// Valid rows of the file that are not written, because others are bad and it is all or nothing.
    pub(super) withheld: u64,
    /// The last batch has the warnings of the whole file.
    pub(super) warnings: Vec<String>,
    pub(super) preview: Option<ImportPreview>,
    /// The user of each row of the preview.
    pub(super) previewed: Vec<PreviewedUser>,
    pub(super) losses: ImportLosses,
    /// The passwords that this batch sets, for the operator.
    pub(super) generated: Vec<UserPassword>,
    pub(super) twin_authenticators: BTreeSet<String>,
    pub(super) changed_twins: u64,
    pub(super) has_bad_header: bool,
}

#[derive(Clone)]
pub(super) struct PreviewedUser {
    pub(super) key: UserKey,
    pub(super) record: NewUser,
    pub(super) stated: StatedFields,
}

/// Returns the row of a preview with the fields of this user.
pub(super) fn with_fields(row: PreviewRow, user: &NewUser) -> PreviewRow {
    let shown = |(name, value): (&String, &String)| (name.clone(), first_chars(value, PREVIEW_VALUE_CHARS));
    PreviewRow {
        attribute_values: user.attributes.iter().take(PREVIEW_ATTRIBUTES).map(shown).collect(),
        is_superuser: user.is_superuser,
        disabled: user.disabled,
        expires_at: user.expires_at.map(time).unwrap_or_default(),
        attributes: user.attributes.len() as u32,
        rules: user.acl.len() as u32,
        groups: user.groups.clone(),
        client_id: first_chars(&user.client_id, MAX_SHOWN_CHARS),
        ..row
    }
}

/// Sends the rows of a file in batches. Blocking.
pub(super) fn read_batches(
    mut file: ImportFile,
    options: &ImportOptions,
    algorithms: &Algorithms,
    batches: mpsc::Sender<Batch>,
) -> Result<(), AdminError> {
    let choices = &options.column_choices(algorithms)?;
    if options.all_or_nothing && !options.dry_run {
        let mut saved = save(file)?;
        let mut check = BatchReader::new(options, algorithms, choices, batches.clone());
        check.sends_only_bad_rows = true;
        let has_bad_rows = check.read(Box::new(saved.try_clone().map_err(not_saved)?))?;
        if has_bad_rows {
            return Ok(());
        }
        saved.rewind().map_err(not_saved)?;
        file = Box::new(saved);
    }
    BatchReader::new(options, algorithms, choices, batches).read(file)?;
    Ok(())
}

/// Saves a file that has to be read twice. It has no name, and is deleted when it is closed.
fn save(file: ImportFile) -> Result<File, AdminError> {
    let mut saved = tempfile::tempfile().map_err(not_saved)?;
    let mut upload = BufReader::new(file.take(MAX_FILE_BYTES as u64 + 1));
    // `io::copy` would not tell a failed upload from a full disk.
    loop {
        let piece = match upload.fill_buf() {
            Ok([]) => break,
            Ok(piece) => piece,
            Err(error) if error.kind() == ErrorKind::Interrupted => continue,
            Err(error) => return Err(read_error(error).into()),
        };
        saved.write_all(piece).map_err(not_saved)?;
        let length = piece.len();
        upload.consume(length);
    }
    saved.rewind().map_err(not_saved)?;
    Ok(saved)
}

fn not_saved(error: io::Error) -> AdminError {
    let why = format!("the file cannot be saved in the temporary folder of this node: {error}");
    AdminError::unavailable(UnavailableReason::DiskFull, why)
}

struct BatchReader<'a> {
    options: &'a ImportOptions,
    choices: &'a ColumnChoices,
    /// The algorithm for plain passwords.
    algorithm_name: String,
    /// The algorithm for generated passwords that need a slow hash.
    generated_name: String,
    /// The algorithm for hashes if it is a digest, such as `sha256`. Most large files have only these.
    digest_name: Option<String>,
    is_algorithm_slow: bool,
    /// Whether the file has plain passwords so far.
    has_passwords: bool,
    checker: RowChecker,
    rows: u64,
    valid_rows: u64,
    batch: Batch,
    batches: mpsc::Sender<Batch>,
    /// Set while the file is only checked.
    sends_only_bad_rows: bool,
    has_bad_rows: bool,
    preview: Option<ImportPreview>,
    previewed: Vec<PreviewedUser>,
    /// Why this reader has stopped the reading of the file.
    failure: Option<AdminError>,
}

fn reported(row: RefusedRow) -> BadRow {
    BadRow {
        line: row.line,
        column: row.column,
        user_id: row.user_id,
        reason: row.reason,
    }
}

fn previewed_column(column: &ListedColumn) -> ImportColumn {
    ImportColumn {
        name: column.name.clone(),
        meaning: column.meaning.clone(),
        may_restrict: column.may_restrict,
        guess: column.guess.clone(),
    }
}

impl RowSink for BatchReader<'_> {
    fn row(&mut self, line: u64, row: Result<FileRow, RefusedRow>) -> Result<(), UserFileError> {
        // Skipped rows are checked too, to find the duplicates among them.
        let row = match row {
            Ok(row) => match self.checker.check(line, row) {
                Ok(user) => Ok(user),
                Err(RowError::Bad(bad)) => Err(bad),
                Err(RowError::EndsImport(error)) => return Err(self.stop(error)),
            },
            Err(bad) => Err(bad),
        };
        if let Ok(user) = &row {
            self.has_passwords |= user.plain_password.is_some();
            self.valid_rows += u64::from(self.rows >= self.options.skip_rows);
            self.add_to_preview(line, user);
        }
        if !self.count_row(row.is_err()) {
            return Ok(());
        }
        match row {
            Ok(user) => self.add(line, user),
            Err(bad) => {
                self.has_bad_rows = true;
                self.batch.bad_rows.push(reported(bad));
            }
        }
        self.flush_if_full().map_err(|error| self.stop(error))
    }

    fn pass_over(&mut self) -> Result<(), UserFileError> {
        let is_bad = false;
        self.count_row(is_bad);
        self.flush_if_full().map_err(|error| self.stop(error))
    }

    fn warnings(&mut self) -> &mut Warnings {
        &mut self.checker.warnings
    }

    fn set_format(&mut self, name: String) {
        if let Some(preview) = &mut self.preview {
            preview.format = name;
        }
    }

    fn choices(&self) -> &ColumnChoices {
        self.choices
    }

    fn set_columns(&mut self, columns: &[ListedColumn]) {
        if let Some(preview) = &mut self.preview
            && preview.columns.is_empty()
        {
            preview.columns = columns.iter().map(previewed_column).collect();
        }
    }
}

impl<'a> BatchReader<'a> {
    fn new(
        options: &'a ImportOptions,
        algorithms: &Algorithms,
        choices: &'a ColumnChoices,
        batches: mpsc::Sender<Batch>,
    ) -> Self {
        Self {
            options,
            choices,
            algorithm_name: algorithm_name(&algorithms.of_passwords),
            generated_name: algorithms.of_generated.as_ref().map(algorithm_name).unwrap_or_default(),
            digest_name: matches!(algorithms.of_hashes, Algorithm::Digest(_))
                .then(|| algorithm_name(&algorithms.of_hashes)),
            is_algorithm_slow: !matches!(algorithms.of_passwords, Algorithm::Digest(_))
                || algorithms.of_generated.is_some(),
            has_passwords: false,
            checker: RowChecker::new(options, algorithms.clone()),
            rows: 0,
            valid_rows: 0,
            batch: Batch::default(),
            batches,
            sends_only_bad_rows: false,
            has_bad_rows: false,
            previewed: Vec::new(),
            failure: None,
            preview: options.has_preview.then(|| ImportPreview {
                algorithm: algorithms.of_hashes.to_json().to_string(),
                ..ImportPreview::default()
            }),
        }
    }

    /// Reads to the end of the file. Returns whether there were bad rows.
    fn read(mut self, file: ImportFile) -> Result<bool, AdminError> {
        let parsed = read_file(file, self.options.format, &mut self);
        self.batch.has_bad_header = matches!(parsed, Err(UserFileError::Header(_)));
        // A sound file is read again, and its warnings are sent then.
        if !self.sends_only_bad_rows || self.has_bad_rows || parsed.is_err() {
            self.batch.warnings = std::mem::take(&mut self.checker.warnings).into_texts();
            self.batch.withheld = if self.sends_only_bad_rows { self.valid_rows } else { 0 };
            // If the file is damaged, the rows before that are good.
            self.flush()?;
        }
        parsed.map_err(|error| self.failure.take().unwrap_or_else(|| error.into()))?;
        let rows = self.rows;
        let skipped = self.options.skip_rows;
        if rows < skipped {
            return Err(AdminError::invalid(
                "skip_rows",
                format!("is {skipped}, but the file has only {rows} rows"),
            ));
        }
        Ok(self.has_bad_rows)
    }

    fn stop(&mut self, error: AdminError) -> UserFileError {
        self.failure = Some(error);
        UserFileError::Stopped
    }

    /// Returns whether the row belongs to the batch.
    fn count_row(&mut self, is_bad: bool) -> bool {
        self.rows += 1;
        if self.rows <= self.options.skip_rows || (self.sends_only_bad_rows && !is_bad) {
            return false;
        }
        if self.batch.rows == 0 {
            self.batch.first_row = self.rows;
        }
        self.batch.rows += 1;
        true
    }

    fn flush_if_full(&mut self) -> Result<(), AdminError> {
        let is_slow = self.has_passwords && self.is_algorithm_slow;
        let max_rows = if self.options.merges_on_this_node {
            MAX_MERGED_ROWS
        } else if is_slow {
            MAX_SLOW_ROWS
        } else {
            MAX_ROWS
        };
        let max_bytes = match self.options.twins {
            Twins::Untouched => MAX_BYTES,
            Twins::Included => MAX_BYTES_WITH_TWINS,
        };
        if self.batch.rows >= max_rows as u64 || self.batch.bytes >= max_bytes {
            self.flush()?;
        }
        Ok(())
    }

    fn add_to_preview(&mut self, line: u64, user: &ImportedUser) {
        let Some(preview) = self
            .preview
            .as_mut()
            .filter(|preview| preview.rows.len() < PREVIEW_ROWS)
        else {
            return;
        };
        let record = &user.record;
        let row = PreviewRow {
            line,
            user_id: first_chars(&user.user_id, MAX_SHOWN_CHARS),
            hash: match (&user.source, &user.plain_password) {
                (PasswordSource::Stored, _) => "kept".to_owned(),
                (PasswordSource::Generated(_), _) => "generated".to_owned(),
                (PasswordSource::File, Some(_)) => String::new(),
                (PasswordSource::File, None) => portcullis_hash::algorithm_name(record.password.expose()).to_owned(),
            },
            namespace: self.options.owner.in_namespace(&user.namespace).namespace().to_owned(),
            ..PreviewRow::default()
        };
        preview.rows.push(with_fields(row, &user.stated.create(record)));
        self.previewed.push(PreviewedUser {
            key: self.options.owner.in_namespace(&user.namespace).user(&user.user_id),
            record: record.clone(),
            stated: user.stated,
        });
    }

    fn add(&mut self, line: u64, user: ImportedUser) {
        let batch = &mut self.batch;
        if let Some(earlier) = user.earlier {
            let why = format!("is repeated in line {line}: the last row of a user wins");
            let fault = Violation::new("user_id", why);
            batch
                .duplicates
                .push(reported(bad_row(earlier.line, &user.user_id, &[fault])));
        }
        batch.replaces_earlier_rows |= user.earlier.is_some() || self.checker.is_full();
        batch.bytes += user.size();
        if !matches!(user.source, PasswordSource::Stored) {
            self.count_hash(&user);
        }
        self.batch.users.push(user);
    }

    fn count_hash(&mut self, user: &ImportedUser) {
        let batch = &mut self.batch;
        let record = user.record.password.expose();
        let name = if user.plain_password.is_some() {
            match user.source {
                PasswordSource::Generated(_) => self.generated_name.as_str(),
                _ => self.algorithm_name.as_str(),
            }
        } else if let Some((scheme, _)) = record.strip_prefix('$').and_then(|rest| rest.split_once('$'))
            && self.digest_name.as_deref() == Some(scheme)
        {
            // This shortcut saves two searches among all formats for each row.
            scheme
        } else {
            if let Some(weak) = portcullis_hash::weakness(record) {
                *batch.weak_hashes.entry(weak).or_default() += 1;
            }
            portcullis_hash::algorithm_name(record)
        };
        match batch.hashes.get_mut(name) {
            Some(count) => *count += 1,
            None => {
                batch.hashes.insert(name.to_owned(), 1);
            }
        }
    }

    fn flush(&mut self) -> Result<(), AdminError> {
        let mut batch = std::mem::take(&mut self.batch);
        batch.preview = self.preview.clone();
        batch.previewed.clone_from(&self.previewed);
        if let Some(preview) = &mut batch.preview
            && let Some(hash) = self.checker.passwords.bare_hash
        {
            preview.bare_hash_length = hash.length as u32;
            preview.has_salt = hash.has_salt;
        }
        let has_remarks = !batch.warnings.is_empty() || batch.preview.is_some() || batch.has_bad_header;
        if batch.rows == 0 && batch.withheld == 0 && !has_remarks {
            return Ok(());
        }
        let ended = |_| AdminError::Internal("the import has ended".into());
        self.batches.blocking_send(batch).map_err(ended)
    }
}

fn algorithm_name(algorithm: &Algorithm) -> String {
    if let Algorithm::Scram(scram) = algorithm {
        return scram.hash.mechanism().to_owned();
    }
    let settings = algorithm.to_json();
    let name = settings.get("name").and_then(Value::as_str);
    name.unwrap_or_default().to_owned()
}

#[cfg(test)]
pub(super) mod tests;
