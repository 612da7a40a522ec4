//! Reads CSV with commas, semicolons, tabs or bars, in bounded memory.

use std::cmp::Reverse;
use std::io::BufRead;

use portcullis_model::fields::Violation;
use portcullis_model::text::{byte_size, lines};

use super::cell::{Cell, CellKind};
use super::choices::ColumnChoices;
use super::error::UserFileError;
use super::header::{
    HEADER_ROWS, LikelyHeader, check_title, incomplete_header, layout_of, no_header, unseparated_header,
};
use super::lines::LineReader;
use super::marks::is_comment;
use super::sample::Sample;
use super::sink::{RowSink, bad_file, bad_row};
use super::table::{SEPARATORS, Table};

/// Where the header of a file is.
#[derive(Clone, Copy)]
pub(super) struct CsvHeader {
    line: u64,
    dialect: CsvDialect,
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct CsvDialect {
    separator: char,
    /// The name of the separator, such as "commas".
    name: &'static str,
    quote: char,
}

/// The first lines of a text, split at each separator.
fn candidates(start: &str) -> impl Iterator<Item = (CsvHeader, Vec<Cell>)> {
    let filled = (1..).zip(lines(start)).filter(|(_, text)| !text.trim().is_empty());
    filled.take(HEADER_ROWS).flat_map(|(line, text)| {
        let quote = if text.starts_with('\'') { '\'' } else { '"' };
        SEPARATORS.into_iter().map(move |(separator, name)| {
            let dialect = CsvDialect { separator, name, quote };
            (CsvHeader { line, dialect }, CsvRow::of_line(text, dialect).cells)
        })
    })
}

/// Finds the header in the first whole lines of a file. One that is commented out counts if a user follows it.
pub(super) fn find_header(start: &str, choices: &ColumnChoices) -> Option<CsvHeader> {
    let mut commented: Option<CsvHeader> = None;
    for (header, cells) in candidates(start).filter(|(_, cells)| cells.len() > 1) {
        let is_commented = cells.first().is_some_and(|first| is_comment(&first.text));
        if layout_of(&cells, choices).is_complete() {
            if !is_commented {
                return Some(header);
            }
            commented = Some(header);
        } else if !is_commented && commented.is_some_and(|above| above.dialect == header.dialect) {
            return commented;
        }
    }
    None
}

/// Finds a header that lacks the passwords, or whose columns are yet to be chosen.
pub(super) fn find_likely_header(start: &str, choices: &ColumnChoices) -> Option<(CsvHeader, LikelyHeader)> {
    let with_separator = |(separator, _)| {
        let split = candidates(start).filter(|(header, _)| header.dialect.separator == separator);
        let rows: Vec<_> = split.map(|(header, cells)| (header.line, cells)).collect();
        let likely = LikelyHeader::find(&rows, choices)?;
        let mut headers = candidates(start).map(|(header, _)| header);
        let header = headers.find(|header| header.line == likely.line && header.dialect.separator == separator)?;
        Some((header, likely))
    };
    // With a wrong separator, the header is one cell, or is a later row that happens to have the separator.
    let rank = |likely: &LikelyHeader| (!likely.has_name, likely.width < 2, likely.line, Reverse(likely.width));
    let found = SEPARATORS.into_iter().filter_map(with_separator);
    found.min_by_key(|(_, likely)| rank(likely))
}

/// Why a text in which [`find_header`] finds nothing cannot be read. `byte_limit` is set if the file is longer than `start`.
pub(super) fn missing_header(start: &str, byte_limit: Option<usize>, choices: &ColumnChoices) -> UserFileError {
    let rows = lines(start).filter(|text| !text.trim().is_empty()).count();
    let limit = if rows > HEADER_ROWS {
        Some(format!("{HEADER_ROWS} rows"))
    } else {
        byte_limit.map(byte_size)
    };
    let mut first_lines = candidates(start).filter(|(_, cells)| cells.len() > 1).take(3);
    let mut uncommented = (1..)
        .zip(lines(start))
        .take(HEADER_ROWS)
        .filter(|(_, text)| !is_comment(text));
    uncommented
        .find_map(|(line, text)| unseparated_header(line, text))
        .or_else(|| first_lines.find_map(|(header, cells)| incomplete_header(header.line, &cells, choices)))
        .unwrap_or_else(|| no_header(limit))
}

/// Reads a whole file. Blocking.
pub(super) fn read_csv(file: &mut dyn BufRead, header: CsvHeader, sink: &mut dyn RowSink) -> Result<(), UserFileError> {
    let dialect = header.dialect;
    sink.set_format(format!("CSV with {}", dialect.name));
    let mut reader = LineReader::new(file);
    for line in 1..header.line {
        let title = CsvRow::of_line(reader.begin_row()?.unwrap_or_default(), dialect);
        check_title(line, &title.cells, sink.warnings());
    }
    let names = CsvRow::read(&mut reader, dialect)?.unwrap_or_default();
    let mut rows = std::iter::from_fn(|| {
        let row = CsvRow::read(&mut reader, dialect).transpose()?;
        Some(row.map(|row| (reader.row_line, row)))
    });

    let mut sample = Sample::default();
    let mut first_rows = Vec::new();
    let mut reads_ahead = layout_of(&names.cells, sink.choices()).needs_sample();
    while reads_ahead && let Some(next) = rows.next() {
        if let Ok((_, row)) = &next {
            sample.add_cells(&row.cells);
        }
        reads_ahead = next.is_ok() && !sample.is_full();
        first_rows.push(next);
    }

    let mut table = Table::new(header.line, &names.cells, Some(dialect.separator), Some(&sample), sink)?;
    for next in first_rows.into_iter().chain(rows) {
        let (line, row) = next?;
        if row.has_misplaced_quote && !row.is_comment {
            let fault = Violation::new("", "has a quote in the wrong place");
            sink.row(line, Err(bad_row(line, "", &[fault])))?;
        } else if row.cells.len() > 1 || !row.cells.iter().all(Cell::is_blank) {
            table.push(line, row.cells, sink)?;
        }
    }
    Ok(())
}

/// A row as RFC 4180 section 2 defines it, with spaces allowed around quotes. The reader of `csv` does not tell which cells are quoted,
/// and accepts quotes in the wrong place, which a quote that is not closed leaves behind.
#[derive(Default)]
struct CsvRow {
    cells: Vec<Cell>,
    /// The text of a cell whose quote is still open at the end of a line.
    open: Option<String>,
    has_misplaced_quote: bool,
    is_comment: bool,
}

impl CsvRow {
    /// Reads the next row; `None` at the end of the file.
    fn read(reader: &mut LineReader<'_>, dialect: CsvDialect) -> Result<Option<Self>, UserFileError> {
        let Some(text) = reader.begin_row()? else {
            return Ok(None);
        };
        let mut row = Self::of_line(text, dialect);
        // A quote in a comment must not swallow the lines below it.
        while row.open.is_some() && !row.is_comment {
            let next_line = reader.continue_row()?;
            if let Some(text) = next_line {
                row.add(text, dialect);
            }
            if next_line.is_none() || row.has_misplaced_quote {
                let line = reader.row_line;
                let why = format!("has a quote that is not closed, in the row that begins in line {line}");
                return Err(bad_file(why));
            }
        }
        Ok(Some(row))
    }

    fn of_line(text: &str, dialect: CsvDialect) -> Self {
        let mut row = Self {
            cells: Vec::with_capacity(8),
            is_comment: is_comment(text),
            ..Self::default()
        };
        // Joined files have a byte order mark before each header. Exports have names that begin with one.
        let header = text.strip_prefix("\u{feff}").filter(|rest| rest.starts_with('"'));
        row.add(header.unwrap_or(text), dialect);
        row
    }

    /// Adds the cells of a line, which may have its line end.
    fn add(&mut self, mut rest: &str, dialect: CsvDialect) {
        loop {
            if self.open.is_none()
                && let Some(quoted) = rest.trim_start_matches(' ').strip_prefix(dialect.quote)
            {
                self.open = Some(String::new());
                rest = quoted;
            }
            let mut quoted = self.open.take();
            if let Some(text) = &mut quoted {
                let Some(after) = read_quoted(rest, dialect.quote, text) else {
                    self.open = quoted;
                    return;
                };
                rest = after;
            }
            let (bare, next) = match rest.split_once(dialect.separator) {
                Some((bare, next)) => (bare, Some(next)),
                None => (rest.trim_end_matches(['\r', '\n']), None),
            };
            self.has_misplaced_quote |= quoted.is_some() && !bare.trim().is_empty();
            let cell = match quoted {
                Some(text) => Cell {
                    text,
                    kind: CellKind::Quoted,
                },
                None => Cell {
                    text: bare.to_owned(),
                    kind: CellKind::Bare,
                },
            };
            self.cells.push(cell);
            match next {
                Some(next) => rest = next,
                None => return,
            }
        }
    }
}

/// Appends the text up to the closing quote, and returns what follows it; `None` if the line has no such quote.
fn read_quoted<'a>(mut rest: &'a str, quote: char, text: &mut String) -> Option<&'a str> {
    loop {
        let Some((part, after)) = rest.split_once(quote) else {
            text.push_str(rest);
            return None;
        };
        text.push_str(part);
        // Two quotes within quotes stand for one.
        let Some(after) = after.strip_prefix(quote) else {
            return Some(after);
        };
        text.push(quote);
        rest = after;
    }
}
