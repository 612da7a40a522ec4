//! What the reader of each format passes on: rows and warnings.

use portcullis_model::auth::StatedFields;
use portcullis_model::fields::Violation;
use portcullis_model::text::{first_chars, printable};
use serde_json::Value;

use super::choices::ColumnChoices;
use super::error::UserFileError;

/// Characters of a name or a reason in a [`RefusedRow`].
pub const MAX_SHOWN_CHARS: usize = 256;
/// Warnings about a whole file, and the characters of each.
const MAX_NOTES: usize = 24;
const MAX_NOTE_CHARS: usize = 500;
/// Lines that a warning names. It counts the others.
const NAMED_LINES: usize = 3;

/// Takes the rows of a file in their order.
pub trait RowSink {
    /// Takes a row with the line on which it begins. An error ends the import.
    fn row(&mut self, line: u64, row: Result<FileRow, RefusedRow>) -> Result<(), UserFileError>;
    /// Takes a row that is no user, such as a comment. It counts for `skip_rows`, because it does on nodes of release 0.1.0.
    fn pass_over(&mut self) -> Result<(), UserFileError>;
    fn warnings(&mut self) -> &mut Warnings;
    /// Takes the name of the format, such as "CSV with semicolons".
    fn set_format(&mut self, name: String);
    fn choices(&self) -> &ColumnChoices;
    /// Takes the columns of a header. Only the first header counts.
    fn set_columns(&mut self, columns: &[ListedColumn]);
}

/// A row that cannot be imported.
pub struct RefusedRow {
    pub line: u64,
    pub column: String,
    pub user_id: String,
    /// The reason never quotes a password or a hash.
    pub reason: String,
}

/// A column of a header, and how it is read.
pub struct ListedColumn {
    pub name: String,
    pub meaning: String,
    /// The column could restrict users, and has neither a meaning nor a guess.
    pub may_restrict: bool,
    /// The guessed meaning of an unknown column, or empty.
    pub guess: String,
}

/// A row as it is in the file. The cells of a table are text; JSON can have any type.
#[derive(Default, serde::Serialize)]
pub struct FileRow {
    pub user_id: Value,
    pub password_hash: Value,
    pub salt: Value,
    pub iterations: Value,
    pub stored_key: Value,
    pub server_key: Value,
    pub password: Value,
    pub is_superuser: Value,
    pub disabled: Value,
    /// Several columns can block a user. Most files have one, which then needs no allocation.
    pub also_disabled: Vec<Value>,
    pub enabled: Vec<Value>,
    pub expires_at: Value,
    pub attributes: Value,
    /// The names and cells of the columns that have one attribute each.
    pub single_attributes: Vec<(String, Value)>,
    pub acl: Value,
    pub client_id: Value,
    pub namespace: Value,
    pub groups: Value,
    pub old_hash: Value,
    pub overlap_end: Value,
    pub last_login: Value,
    /// The format says that `password` is plain text, whatever it looks like.
    pub is_plain: bool,
    pub stated: StatedFields,
}

/// Reports the column of the first violation, and the reasons of all.
pub fn bad_row(line: u64, user_id: &str, faults: &[Violation]) -> RefusedRow {
    let column = faults
        .first()
        .and_then(|first| first.field.split('.').next())
        .unwrap_or_default();
    let reason = |Violation { field, why }: &Violation| match field.strip_prefix(column) {
        Some("") => why.clone(),
        Some(inner) if inner.starts_with('.') => format!("`{}` {why}", inner.trim_start_matches('.')),
        _ => format!("`{field}` {why}"),
    };
    let reasons: Vec<_> = faults.iter().map(reason).collect();
    RefusedRow {
        line,
        column: column.to_owned(),
        user_id: first_chars(user_id, MAX_SHOWN_CHARS),
        reason: first_chars(&reasons.join("; "), MAX_SHOWN_CHARS),
    }
}

/// An error that ends the import. `why` continues "the file …".
pub(super) fn bad_file(why: impl Into<String>) -> UserFileError {
    UserFileError::invalid("data", why)
}

/// The warnings of one file: each once, with the lines that it concerns.
#[derive(Default)]
pub struct Warnings {
    notes: Vec<String>,
    has_more_notes: bool,
    of_rows: Vec<RowWarning>,
}

struct RowWarning {
    text: &'static str,
    first_lines: Vec<u64>,
    /// A row counts once, even if several of its cells cause the warning.
    last_line: u64,
    rows: u64,
}

impl Warnings {
    /// Warns about the whole file. The text may quote it, except for passwords and hashes.
    pub fn note(&mut self, text: &str) {
        let text = first_chars(&printable(text), MAX_NOTE_CHARS);
        if self.notes.contains(&text) {
            return;
        }
        if self.notes.len() < MAX_NOTES {
            self.notes.push(text);
        } else {
            self.has_more_notes = true;
        }
    }

    /// Warns about a row.
    pub fn add(&mut self, line: u64, text: &'static str) {
        let Some(warning) = self.of_rows.iter_mut().find(|warning| warning.text == text) else {
            self.of_rows.push(RowWarning {
                text,
                first_lines: vec![line],
                last_line: line,
                rows: 1,
            });
            return;
        };
        if warning.last_line == line {
            return;
        }
        warning.last_line = line;
        warning.rows += 1;
        if warning.first_lines.len() < NAMED_LINES {
            warning.first_lines.push(line);
        }
    }

    pub fn into_texts(self) -> Vec<String> {
        let mut texts = self.notes;
        if self.has_more_notes {
            texts.push("further warnings are not shown".to_owned());
        }
        texts.extend(self.of_rows.iter().map(RowWarning::with_lines));
        texts
    }
}

impl RowWarning {
    fn with_lines(&self) -> String {
        let lines: Vec<_> = self.first_lines.iter().map(u64::to_string).collect();
        let lines = lines.join(", ");
        match self.rows {
            1 => format!("line {lines}: {}", self.text),
            rows if rows <= NAMED_LINES as u64 => format!("lines {lines}: {}", self.text),
            rows => format!("lines {lines} and {} more: {}", rows - NAMED_LINES as u64, self.text),
        }
    }
}
