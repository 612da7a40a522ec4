//! Turns the cells of a CSV file or a workbook into rows of users: checks each cell, and passes over what is no user.

use portcullis_model::fields::Violation;
use serde_json::Value;

use super::cell::{Cell, CellKind};
use super::columns::{Column, names_password_column, shown, simplified};
use super::error::UserFileError;
use super::header::{layout_of, sampled_layout};
use super::layout::Layout;
use super::marks::{ESCAPED_NAME, EXPORT_HEADER, is_comment, is_formula};
use super::sample::Sample;
use super::sink::{FileRow, RefusedRow, RowSink, Warnings, bad_row};
use super::suspects::{is_formula_error, is_null, is_total, may_be_comment};

/// Release 0.1.0 exported only the first eight columns.
const MIN_EXPORTED_COLUMNS: usize = 8;
const LIKE_COMMENT: &str = "begins like a comment: delete the row, or put its first value in quotes";
const FORMULA_ERROR: &str =
    "is the error of a formula: a spreadsheet has changed it. Format the column as text, and enter it again";
const CONVERTED: &str = "is a date, a truth value or a rounded number: a spreadsheet has changed it. \
    Format the column as text, and enter it again";
pub(super) const SEPARATORS: [(char, &str); 4] = [(',', "commas"), (';', "semicolons"), ('\t', "tabs"), ('|', "bars")];

/// What a row below the header is.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RowKind {
    User,
    /// The row is a comment, a decoration or another header.
    NoUser,
    /// The row may or may not be a user, so it is refused with this reason.
    Unclear(&'static str),
}

/// A table whose header is read.
pub(super) struct Table {
    layout: Layout,
    /// The [`simplified`] names of the header.
    names: Vec<String>,
    /// `None` for a workbook.
    separator: Option<char>,
    is_padded: bool,
    /// The table has the header of an export, whose names are exact and sorted.
    is_export: bool,
    /// An earlier name sorts after `#` and `//`, so in an export no later name can begin with them.
    is_past_comment_signs: bool,
}

impl Table {
    /// Reports all faults of the header at once.
    pub(super) fn new(
        line: u64,
        header: &[Cell],
        separator: Option<char>,
        sample: Option<&Sample>,
        sink: &mut dyn RowSink,
    ) -> Result<Self, UserFileError> {
        let mut layout = sampled_layout(header, sink.choices(), sample);
        sink.set_columns(&layout.listed);
        let names = simplified_names(header);
        let as_written: Vec<_> = header
            .iter()
            .map(|cell| simplified(&cell.text))
            .chain(names.clone())
            .collect();
        for name in sink.choices().missing_in(&as_written) {
            layout.faults.push(format!(
                "it has no column {}, for which a meaning was chosen",
                shown(name)
            ));
        }
        let in_header = |why| Violation::new("data", format!("has a fault in its header (line {line}): {why}"));
        if !layout.faults.is_empty() {
            return Err(UserFileError::Header(layout.faults.iter().map(in_header).collect()));
        }
        layout.warnings.iter().for_each(|warning| sink.warnings().note(warning));
        let texts = header.iter().map(|cell| cell.text.as_str());
        let exported = EXPORT_HEADER
            .trim_end()
            .split(',')
            .take(header.len().max(MIN_EXPORTED_COLUMNS));
        Ok(Self {
            layout,
            names,
            separator,
            is_padded: header.iter().any(Cell::is_padded),
            is_export: texts.eq(exported),
            is_past_comment_signs: false,
        })
    }

    /// Whether the column at this position holds times.
    pub(super) fn has_times_at(&self, position: usize) -> bool {
        let column = self.layout.columns.get(position).copied().flatten();
        matches!(column, Some(Column::ExpiresAt | Column::OverlapEnd | Column::LastLogin))
    }

    /// Passes a row of the table on.
    pub(super) fn push(&mut self, line: u64, cells: Vec<Cell>, sink: &mut dyn RowSink) -> Result<(), UserFileError> {
        let row = match self.kind_of(line, &cells, sink)? {
            RowKind::User => self.read(line, cells, sink.warnings()),
            RowKind::NoUser => return sink.pass_over(),
            RowKind::Unclear(why) => Err(bad_row(line, "", &[Violation::new("", why)])),
        };
        sink.row(line, row)
    }

    fn kind_of(&mut self, line: u64, cells: &[Cell], sink: &mut dyn RowSink) -> Result<RowKind, UserFileError> {
        if is_decoration(cells) {
            return Ok(RowKind::NoUser);
        }
        let kind = self.check_comment(line, cells, sink.warnings());
        if kind != RowKind::User {
            return Ok(kind);
        }
        self.check_second_header(line, cells, sink)
    }

    /// Tells a user from a comment.
    fn check_comment(&mut self, line: u64, cells: &[Cell], warnings: &mut Warnings) -> RowKind {
        let Some(first) = cells.first() else {
            return RowKind::User;
        };
        let text = first.text.trim_start();
        if first.kind == CellKind::Quoted || !is_comment(text) || is_formula_error(text) {
            self.is_past_comment_signs |= first.text.as_str() >= "0";
            return self.check_remark(cells);
        }
        if cells.iter().skip(1).all(Cell::is_blank) {
            return RowKind::NoUser;
        }
        let fits = self.check_width(cells).is_ok();
        // Release 0.1.0 exported such names without quotes.
        if fits && self.is_export && !self.is_past_comment_signs {
            let why = "a name begins like a comment, and is taken as a name because the file is an export. \
                If the row was commented out, delete this user";
            warnings.add(line, why);
            return RowKind::User;
        }
        if fits && self.layout.name_position() != Some(0) {
            return RowKind::Unclear(LIKE_COMMENT);
        }
        let why = "a row that begins with `#` or `//` is left out as a comment. If that is its name, put it in quotes";
        warnings.add(line, why);
        RowKind::NoUser
    }

    /// Refuses a row that is more likely a remark or a sum than a user.
    fn check_remark(&self, cells: &[Cell]) -> RowKind {
        let Some((first, others)) = cells.split_first() else {
            return RowKind::User;
        };
        let is_password = self.layout.position(Column::is_password) == Some(0);
        let is_count = |cell: &Cell| cell.text.trim().bytes().all(|byte| byte.is_ascii_digit());
        if first.kind == CellKind::Quoted || self.is_export || is_password {
            RowKind::User
        } else if may_be_comment(first.text.trim_start()) {
            RowKind::Unclear(LIKE_COMMENT)
        } else if is_total(first.text.trim()) && others.iter().all(is_count) {
            RowKind::Unclear("looks like a row of totals: delete the row, or put its first value in quotes")
        } else {
            RowKind::User
        }
    }

    /// Tells a user from the header of a file that was appended. A different header replaces that of the table.
    fn check_second_header(
        &mut self,
        line: u64,
        cells: &[Cell],
        sink: &mut dyn RowSink,
    ) -> Result<RowKind, UserFileError> {
        let has_password_column = cells.iter().any(|cell| names_password_column(&cell.text));
        // A header can have its own word for passwords, or none.
        let has_usual_header = sink.choices().is_empty() && self.layout.is_complete();
        let begins_like_header = || cells.first().map(|first| simplified(&first.text)).as_ref() == self.names.first();
        if !has_password_column && (has_usual_header || !begins_like_header()) {
            return Ok(RowKind::User);
        }
        if simplified_names(cells) == self.names {
            sink.warnings().add(line, "the header is repeated, and left out there");
            self.is_past_comment_signs = false;
            return Ok(RowKind::NoUser);
        }
        let other = layout_of(cells, sink.choices());
        if !other.is_complete() {
            return Ok(RowKind::User);
        }
        let places = |layout: &Layout| (layout.name_position(), layout.position(Column::is_password));
        let is_in_place = places(&other) == places(&self.layout) && self.check_width(cells).is_ok();
        if is_in_place && other.known_columns() == 2 {
            // The row can be the user `user` with the password `password`.
            let is_quoted = cells.iter().any(|cell| cell.kind == CellKind::Quoted);
            let has_values = cells.iter().filter(|cell| !cell.is_blank()).count() > 2;
            let why = "looks like a second header: delete the row, or put its values in quotes if it is a user";
            return Ok(if is_quoted || has_values {
                RowKind::User
            } else {
                RowKind::Unclear(why)
            });
        }
        *self = Self::new(line, cells, self.separator, None, sink)?;
        sink.warnings()
            .add(line, "another header begins here, and holds for the rows below it");
        Ok(RowKind::NoUser)
    }

    /// A separator in a value without quotes shifts the cells, and a cut file loses some.
    fn check_width(&self, cells: &[Cell]) -> Result<(), String> {
        let columns = &self.layout.columns;
        let fits = match cells.get(columns.len()..) {
            Some(extra) => extra.is_empty() || (!self.may_split_password(cells) && extra.iter().all(Cell::is_blank)),
            None => !(cells.len()..columns.len()).any(|at| self.layout.is_read(at)),
        };
        if fits || self.separator.is_none() {
            return Ok(());
        }
        let hint = if cells.len() > columns.len() {
            ": put values that contain the separator in quotes"
        } else {
            ""
        };
        Err(format!(
            "has {} columns, the header has {}{hint}",
            cells.len(),
            columns.len()
        ))
    }

    /// Whether the cell after the password is left out and may hold the rest of it, which no other check would notice.
    fn may_split_password(&self, cells: &[Cell]) -> bool {
        let Some(password) = self.layout.position(|column| column == Column::Password) else {
            return false;
        };
        match (self.layout.columns.get(password + 1), cells.get(password + 1)) {
            (Some(column), Some(cell)) => column.is_none() && !cell.is_blank(),
            _ => true,
        }
    }

    fn read(&self, line: u64, mut cells: Vec<Cell>, warnings: &mut Warnings) -> Result<FileRow, RefusedRow> {
        // Such a cell has the password too, so it must not be reported as the name.
        if let Some((first, others)) = cells.split_first()
            && others.iter().all(Cell::is_blank)
            && SEPARATORS.iter().any(|(separator, _)| first.text.contains(*separator))
        {
            let why = "has all its values in one cell: separate them as the header does";
            return Err(bad_row(line, "", &[Violation::new("", why)]));
        }
        self.check_width(&cells)
            .map_err(|why| bad_row(line, "", &[Violation::new("", why)]))?;

        let columns = &self.layout.columns;
        cells.resize_with(cells.len().max(columns.len()), Cell::default);
        let padded_cells = cells.iter().filter(|cell| cell.is_padded()).count();
        let is_padded = self.separator.is_some() && (self.is_padded || padded_cells > 1);
        let mut row = FileRow::default();
        let mut faults = Vec::new();
        for (at, mut cell) in cells.into_iter().enumerate() {
            if let Some(name) = self.layout.attribute_at(at) {
                match check_attribute(line, &mut cell, warnings) {
                    Ok(()) => row.single_attributes.push((name.to_owned(), cell.text.into())),
                    Err(why) => faults.push(Violation::new(format!("attributes.{name}"), why)),
                }
                continue;
            }
            let Some(column) = columns.get(at).copied().flatten() else {
                if !cell.is_blank() && self.names.get(at).is_none_or(String::is_empty) {
                    warnings.add(line, "a value in a column without a name is left out");
                }
                continue;
            };
            if padded_cells > 0 && cell.is_padded() {
                trim(line, column, &mut cell, is_padded, warnings);
            }
            match self.check_cell(line, column, &mut cell, warnings) {
                Ok(()) => column.set(&mut row, Value::String(cell.text)),
                Err(why) => faults.push(Violation::new(column.name(), why)),
            }
        }

        // A row with a hash needs no password.
        if row.password_hash.as_str().is_some_and(|hash| !hash.is_empty()) {
            faults.retain(|fault| fault.field != "password");
        }
        unescape_name(line, &mut row, warnings);
        unescape_client_id(&mut row);
        if faults.is_empty() {
            Ok(row)
        } else {
            Err(bad_row(line, row.user_id.as_str().unwrap_or_default(), &faults))
        }
    }

    /// Checks what must arrive exactly as it was typed. Other columns have a syntax that shows damage.
    fn check_cell(
        &self,
        line: u64,
        column: Column,
        cell: &mut Cell,
        warnings: &mut Warnings,
    ) -> Result<(), &'static str> {
        if matches!(column, Column::PasswordHash | Column::ClientId) && is_null(&cell.text) {
            cell.text.clear();
        }
        if matches!(column, Column::Namespace | Column::Groups) {
            return check_membership(line, cell, warnings);
        }
        let is_exact = matches!(
            column,
            Column::UserId | Column::Password | Column::Salt | Column::ClientId
        );
        if !is_exact || (self.is_export && self.separator.is_some() && column == Column::UserId) {
            return Ok(());
        }
        cell.unwrap_text_formula();
        if is_formula_error(&cell.text) {
            return Err(FORMULA_ERROR);
        }
        let is_missing = column != Column::Salt && is_null(&cell.text);
        let warning = match cell.kind {
            CellKind::Converted => return Err(CONVERTED),
            CellKind::Bare if is_missing => {
                return Err("is what databases write for a missing value: enter one, or put this one in quotes");
            }
            CellKind::Quoted if is_missing => "a name or password is `NULL` in quotes, and is taken as this text",
            CellKind::Quoted if column == Column::UserId && cell.text.trim().len() < cell.text.len() => {
                "a name in quotes begins or ends with a space, which is kept"
            }
            CellKind::Number => {
                "a name, password or salt is a number in the spreadsheet, which drops leading zeros. \
                If it had any, format the column as text, and enter it again"
            }
            CellKind::Bare if self.separator == Some('\t') && cell.text.contains("\\\\") => {
                "a name, password or salt has two backslashes, which are kept. \
                Database clients write two for one: export with `mysql --raw`, or as CSV"
            }
            _ => return Ok(()),
        };
        warnings.add(line, warning);
        Ok(())
    }
}

/// Checks a cell with a namespace or with groups. A changed name would give the user other rules.
fn check_membership(line: u64, cell: &mut Cell, warnings: &mut Warnings) -> Result<(), &'static str> {
    cell.unwrap_text_formula();
    if is_formula_error(&cell.text) {
        return Err(FORMULA_ERROR);
    }
    if cell.kind == CellKind::Converted {
        return Err(CONVERTED);
    }
    if cell.kind == CellKind::Number {
        let why = "a namespace or group is a number in the spreadsheet, and is read without its format: `1.10` as `1.1`. \
            If the cell shows other text, format the column as text, and enter it again";
        warnings.add(line, why);
    }
    Ok(())
}

/// Checks a cell with one attribute, which can become a part of a topic.
fn check_attribute(line: u64, cell: &mut Cell, warnings: &mut Warnings) -> Result<(), &'static str> {
    cell.unwrap_text_formula();
    if is_formula_error(&cell.text) {
        return Err(FORMULA_ERROR);
    }
    if cell.kind == CellKind::Converted
        && let Some(day) = cell.text.strip_suffix("T00:00:00.000Z")
    {
        cell.text = day.to_owned();
    }
    if cell.kind == CellKind::Converted || (cell.kind == CellKind::Number && cell.text.contains('.')) {
        let why = "an attribute is a number, a date or a truth value in the spreadsheet, and is read without its format. \
            If the preview shows other text than the cell, format the column as text, and enter it again";
        warnings.add(line, why);
    }
    Ok(())
}

/// The simplified names of a header, without the empty ones at its end.
fn simplified_names(cells: &[Cell]) -> Vec<String> {
    let mut names: Vec<_> = cells.iter().map(|cell| simplified(&cell.text)).collect();
    while names.last().is_some_and(String::is_empty) {
        names.pop();
    }
    if let Some(first) = names.first_mut() {
        *first = first.trim_start_matches('#').to_owned();
    }
    names
}

/// Whether a row is empty, a rule between rows, a code fence, or the count that a database client prints.
fn is_decoration(cells: &[Cell]) -> bool {
    let is_rule = |cell: &Cell| {
        let text = cell.text.trim();
        text.is_empty() || (text.len() >= 3 && text.bytes().all(|byte| b"-+=:".contains(&byte)))
    };
    let is_footer = |text: &str| {
        let words = text.trim_start_matches('(').split_once(' ');
        let is_count = words.is_some_and(|(count, rest)| count.parse::<u64>().is_ok() && rest.starts_with("row"));
        is_count || text.starts_with("```") || text.starts_with("sep=") || text == "\u{1a}"
    };
    match cells {
        [only] if is_footer(only.text.trim()) => true,
        // The line `sep=;` of an appended file.
        [first, last] if first.text.trim_start_matches('\u{feff}') == "sep=" && last.is_blank() => true,
        _ => cells.iter().all(is_rule),
    }
}

/// Removes padding. Spaces around a password are part of it, unless the table has padding elsewhere too.
fn trim(line: u64, column: Column, cell: &mut Cell, is_table_padded: bool, warnings: &mut Warnings) {
    if column == Column::Password && !cell.is_blank() {
        if !is_table_padded {
            let why = "a password begins or ends with a space, which is kept. \
                If it is no part of the password, remove it and repeat the import";
            warnings.add(line, why);
            return;
        }
        let why = "spaces around a password are removed, as around the other values. To keep them, put it in quotes";
        warnings.add(line, why);
    }
    cell.text = cell.text.trim().to_owned();
}

/// Removes the apostrophe that an export puts before a name that looks like a formula.
fn unescape_name(line: u64, row: &mut FileRow, warnings: &mut Warnings) {
    let is_escaped = row.salt.as_str() == Some(ESCAPED_NAME);
    if is_escaped {
        row.salt = Value::Null;
    }
    match row.user_id.as_str().and_then(|name| name.strip_prefix('\'')) {
        Some(name) if is_escaped => row.user_id = Value::from(name),
        Some(name) if is_formula(name) => {
            let why = "a name begins with an apostrophe, which is kept. \
                If it only marks text for a spreadsheet, remove it and repeat the import";
            warnings.add(line, why);
        }
        _ => {}
    }
}

/// Removes the apostrophe that an export puts before an unusual client ID.
fn unescape_client_id(row: &mut FileRow) {
    let unescaped = row.client_id.as_str().and_then(|id| id.strip_prefix('\''));
    if let Some(id) = unescaped.filter(|id| !id.is_empty()) {
        row.client_id = Value::from(id);
    }
}
