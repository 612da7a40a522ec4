//! Reads the users of an xlsx workbook, and names the workbooks that cannot be read.

use std::io;
use std::io::{Cursor, ErrorKind, Read};

use calamine::{DataRef, Reader as _, SheetType, SheetVisible, Style, Xlsx};
use portcullis_model::text::{byte_size, read_limited};
use zip::ZipArchive;

use super::cell::{Cell, CellKind};
use super::columns::shown;
use super::error::UserFileError;
use super::header::{
    HEADER_ROWS, LikelyHeader, check_title, incomplete_header, layout_of, no_header, unseparated_header,
};
use super::lines::{check_row_size, read_error};
use super::sample::Sample;
use super::sink::{RowSink, Warnings, bad_file};
use super::table::Table;

/// A workbook is held in memory, because its index is at its end.
const MAX_BYTES: usize = 32 << 20;
const MAX_UNPACKED_BYTES: usize = 256 << 20;
/// Parts that are held in memory when they are unpacked, by the ends of their names. Sheets are streamed.
const MAX_PART_BYTES: [(&str, usize); 4] = [
    ("sharedstrings.xml", 64 << 20),
    ("styles.xml", 8 << 20),
    ("workbook.xml", 8 << 20),
    (".rels", 8 << 20),
];
const MAX_SHEETS: usize = 256;
const MAX_NAMED_SHEETS: usize = 8;
/// Excel has the same limit.
const MAX_ROWS: u64 = 1 << 20;
const MAX_COLUMNS: usize = 1024;
/// A spreadsheet keeps 15 digits of a number.
const FIRST_ROUNDED: f64 = 1e15;
/// The day number of 1 January 1904 in the usual date system, which begins in 1900.
const FIRST_DAY_OF_1904: f64 = 1462.0;
/// A time with more than five digits is no day number.
const DAY_NUMBERS_END: f64 = 100_000.0;

const ZIP: &[u8] = b"PK\x03\x04";
/// The container of `.xls`, and of every workbook with a password.
const COMPOUND_FILE: &[u8] = b"\xd0\xcf\x11\xe0";
const SAVE_AS: &str = "save it as xlsx or CSV";

type Workbook<'a> = Xlsx<Cursor<&'a [u8]>>;
/// Takes a row with its number, and returns whether to read on.
type SheetSink<'a> = dyn FnMut(u64, Vec<Cell>) -> Result<bool, UserFileError> + 'a;

pub(super) fn is_workbook(signature: &[u8]) -> bool {
    signature.starts_with(ZIP) || signature.starts_with(COMPOUND_FILE)
}

/// Reads the one visible sheet that has users. Blocking.
pub(super) fn read_workbook(file: impl Read, sink: &mut dyn RowSink) -> Result<(), UserFileError> {
    let bytes = read_limited(file, MAX_BYTES).map_err(|error| match error.kind() {
        ErrorKind::FileTooLarge => too_large(&byte_size(MAX_BYTES)),
        _ => read_error(error),
    })?;
    check_archive(&bytes)?;
    let mut workbook: Workbook<'_> = Xlsx::new(Cursor::new(bytes.as_slice())).map_err(damaged)?;

    let UserSheet {
        name: sheet,
        header_line,
    } = find_sheet(&mut workbook, sink)?;
    sink.set_format(format!("xlsx, sheet {}", shown(&sheet)));
    check_merged_cells(&mut workbook, &sheet, header_line, sink.warnings())?;
    check_formulas(&mut workbook, &sheet, header_line, sink.warnings())?;

    let mut sample = Sample::default();
    read_sheet(&mut workbook, &sheet, &mut |line, cells| {
        if line > header_line {
            sample.add_cells(&cells);
        }
        Ok(!sample.is_full())
    })?;

    let counts_from_1904 = workbook.has_1904_epoch();
    let mut table: Option<Table> = None;
    read_sheet(&mut workbook, &sheet, &mut |line, cells| {
        match &mut table {
            Some(table) if counts_from_1904 => table.push(line, with_days_from_1900(table, cells), sink)?,
            Some(table) => table.push(line, cells, sink)?,
            None if line < header_line => check_title(line, &cells, sink.warnings()),
            None => table = Some(Table::new(line, &cells, None, Some(&sample), sink)?),
        }
        Ok(true)
    })
}

/// Converts the day numbers of a workbook with the 1904 date system. Cells with a date format are converted already.
fn with_days_from_1900(table: &Table, mut cells: Vec<Cell>) -> Vec<Cell> {
    for (position, cell) in cells.iter_mut().enumerate() {
        if table.has_times_at(position)
            && let Ok(day) = cell.text.trim().parse::<f64>()
            && day < DAY_NUMBERS_END
        {
            cell.text = (day + FIRST_DAY_OF_1904).to_string();
        }
    }
    cells
}

fn too_large(limit: &str) -> UserFileError {
    bad_file(format!("is a workbook beyond the limit of {limit}: save it as CSV"))
}

/// Drops the error of a parser, because it can quote cells.
fn damaged<E>(_: E) -> UserFileError {
    bad_file(format!("is a damaged or incomplete workbook: open it, and {SAVE_AS}"))
}

/// Refuses what is no xlsx file, or too large when it is unpacked. An archive can state any size, so each part is unpacked.
fn check_archive(bytes: &[u8]) -> Result<(), UserFileError> {
    if bytes.starts_with(COMPOUND_FILE) {
        let why = format!("is an old Excel workbook (.xls), or one with a password: {SAVE_AS}, without a password");
        return Err(bad_file(why));
    }
    let mut archive = ZipArchive::new(Cursor::new(bytes)).map_err(damaged)?;
    let names = archive.file_names_raw();
    let names: Vec<_> = names.map(|name| String::from_utf8_lossy(name).to_lowercase()).collect();
    let has = |end: &str| names.iter().any(|name| name.ends_with(end));
    if !has("workbook.xml") {
        return Err(bad_file(if has("content.xml") {
            format!("is an OpenDocument file (.ods): {SAVE_AS}")
        } else if has("workbook.bin") {
            format!("is a binary Excel workbook (.xlsb): {SAVE_AS}")
        } else if has(".iwa") {
            format!("is a document of Numbers: {SAVE_AS}")
        } else {
            "is a ZIP archive and no workbook: unpack it, and import the file of users".to_owned()
        }));
    }

    let mut rest = MAX_UNPACKED_BYTES;
    for (index, name) in names.iter().enumerate() {
        let own = MAX_PART_BYTES.iter().find(|(end, _)| name.ends_with(end));
        let own = own.filter(|(_, limit)| *limit < rest);
        let limit = own.map_or(rest, |(_, limit)| *limit);
        let part = archive.by_index(index).map_err(damaged)?;
        let size = io::copy(&mut part.take(limit as u64 + 1), &mut io::sink()).map_err(damaged)?;
        if size > limit as u64 {
            return Err(too_large(&match own {
                Some((end, limit)) => format!("{} for its unpacked `{end}`", byte_size(*limit)),
                None => format!("{} when it is unpacked", byte_size(MAX_UNPACKED_BYTES)),
            }));
        }
        rest -= size as usize;
    }
    Ok(())
}

struct UserSheet {
    name: String,
    header_line: u64,
}

/// The sheets with a column for names, or else the first one with the most columns.
fn likeliest(mut sheets: Vec<(String, LikelyHeader)>) -> Vec<UserSheet> {
    if sheets.iter().any(|(_, header)| header.has_name) {
        sheets.retain(|(_, header)| header.has_name);
    } else {
        sheets.sort_by_key(|(_, header)| std::cmp::Reverse(header.width));
        sheets.truncate(1);
    }
    let sheet = |(name, header): (String, LikelyHeader)| UserSheet {
        name,
        header_line: header.line,
    };
    sheets.into_iter().map(sheet).collect()
}

/// Finds the one visible sheet that has a header.
fn find_sheet(workbook: &mut Workbook<'_>, sink: &mut dyn RowSink) -> Result<UserSheet, UserFileError> {
    let sheets = workbook.sheets_metadata().to_vec();
    if sheets.len() > MAX_SHEETS {
        return Err(too_large(&format!("{MAX_SHEETS} sheets")));
    }

    let mut found = Vec::new();
    let mut incomplete = None;
    let mut others = Vec::new();
    let mut limit = None;
    let mut likely = Vec::new();
    let choices = sink.choices().clone();
    for sheet in sheets.into_iter().filter(|sheet| sheet.typ == SheetType::WorkSheet) {
        let mut header_line = None;
        let mut rows = 0;
        let mut first_rows = Vec::new();
        read_sheet(workbook, &sheet.name, &mut |line, cells| {
            rows += 1;
            if layout_of(&cells, &choices).is_complete() {
                header_line = Some(line);
            } else if incomplete.is_none() {
                incomplete = match cells.as_slice() {
                    [only] => unseparated_header(line, &only.text),
                    _ => incomplete_header(line, &cells, &choices),
                };
            }
            first_rows.push((line, cells));
            Ok(header_line.is_none() && rows < HEADER_ROWS)
        })?;
        if rows >= HEADER_ROWS {
            limit = Some(format!("{HEADER_ROWS} rows"));
        }
        if header_line.is_none()
            && sheet.visible == SheetVisible::Visible
            && let Some(header) = LikelyHeader::find(&first_rows, sink.choices())
        {
            likely.push((sheet.name.clone(), header));
        }
        match header_line {
            Some(line) if sheet.visible == SheetVisible::Visible => found.push(UserSheet {
                name: sheet.name,
                header_line: line,
            }),
            _ if rows > 0 => others.push(shown(&sheet.name)),
            _ => {}
        }
    }

    if found.is_empty() {
        found = likeliest(likely);
        others.retain(|other| found.iter().all(|sheet| shown(&sheet.name) != *other));
    }
    if found.len() > 1 {
        let names: Vec<_> = found
            .iter()
            .take(MAX_NAMED_SHEETS)
            .map(|sheet| shown(&sheet.name))
            .collect();
        let names = names.join(", ");
        let why = format!("has users on several sheets ({names}): hide all but one, and import one after another");
        return Err(bad_file(why));
    }
    if !others.is_empty() && !found.is_empty() {
        let why = format!(
            "sheets that are hidden or have no header are left out: {}",
            others.join(", ")
        );
        sink.warnings().note(&why);
    }
    found
        .pop()
        .ok_or_else(|| incomplete.unwrap_or_else(|| no_header(limit)))
}

fn check_merged_cells(
    workbook: &mut Workbook<'_>,
    name: &str,
    header_line: u64,
    warnings: &mut Warnings,
) -> Result<(), UserFileError> {
    for area in workbook.merge_cells_by_sheet_name(name).map_err(damaged)? {
        let (first_row, _) = area.start;
        let (last_row, _) = area.end;
        let line = u64::from(first_row) + 1;
        if line > header_line && last_row > first_row {
            let why = "cells of several rows are merged, and only the first row has the value. Unmerge and fill them";
            warnings.add(line, why);
        }
    }
    Ok(())
}

/// Libraries save formulas without their results. An empty cell in their place could enable a user.
fn check_formulas(
    workbook: &mut Workbook<'_>,
    name: &str,
    header_line: u64,
    warnings: &mut Warnings,
) -> Result<(), UserFileError> {
    let mut has_zero = false;
    let mut has_other_result = false;
    let mut reader = workbook.worksheet_cells_reader(name).map_err(damaged)?;
    while let Some(cell) = reader.next_cell_with_formula_metadata().map_err(damaged)? {
        let (row, _) = cell.pos;
        let line = u64::from(row) + 1;
        if line <= header_line || cell.formula.is_none() {
            continue;
        }
        if cell.value == DataRef::Empty {
            let why =
                format!("has a formula without its result in row {line}: open it in a spreadsheet, and {SAVE_AS}");
            return Err(bad_file(why));
        }
        let is_zero = cell.value == DataRef::Float(0.0) || cell.value == DataRef::Int(0);
        has_zero |= is_zero;
        has_other_result |= !is_zero;
    }
    if has_zero && !has_other_result {
        warnings.note(
            "all formulas have the result 0, which programs such as XlsxWriter save instead of computing them. \
            If that is wrong, recalculate the workbook in a spreadsheet, save it, and repeat the import",
        );
    }
    Ok(())
}

/// Passes on the rows that have a value. The range that a sheet states for itself plays no part.
fn read_sheet(workbook: &mut Workbook<'_>, name: &str, sink: &mut SheetSink<'_>) -> Result<(), UserFileError> {
    let mut reader = workbook.worksheet_cells_reader(name).map_err(damaged)?;
    let mut row = Vec::new();
    let mut row_line = 0;
    let mut row_bytes = 0;
    while let Some((found, style)) = reader.next_cell_with_style_id().map_err(damaged)? {
        let Some(cell) = to_cell(found.get_value(), reader.styles().get(style)) else {
            continue;
        };
        let (line, column) = found.get_position();
        let line = u64::from(line) + 1;
        let column = column as usize;
        if line > MAX_ROWS || column >= MAX_COLUMNS {
            return Err(too_large(&format!("{MAX_ROWS} rows and {MAX_COLUMNS} columns")));
        }
        if line < row_line || (line == row_line && column < row.len()) {
            return Err(damaged(()));
        }
        if line > row_line {
            if !row.is_empty() && !sink(row_line, std::mem::take(&mut row))? {
                return Ok(());
            }
            row_line = line;
            row_bytes = 0;
        }
        row_bytes += cell.text.len();
        check_row_size(line, row_bytes)?;
        row.resize_with(column, Cell::default);
        row.push(cell);
    }
    if !row.is_empty() {
        sink(row_line, row)?;
    }
    Ok(())
}

/// `None` for an empty cell.
fn to_cell(value: &DataRef<'_>, style: Option<&Style>) -> Option<Cell> {
    let (text, kind) = match value {
        DataRef::Empty => return None,
        DataRef::String(text) => (text.clone(), CellKind::Bare),
        DataRef::SharedString(text) => ((*text).to_owned(), CellKind::Bare),
        DataRef::Int(number) => (number.to_string(), CellKind::Number),
        DataRef::Float(number) => number_text(*number, style),
        DataRef::Bool(flag) => (flag.to_string(), CellKind::Converted),
        DataRef::DateTime(time) => {
            let (year, month, day, hour, minute, second, milli) = time.to_ymd_hms_milli();
            let text = format!("{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}.{milli:03}Z");
            (text, CellKind::Converted)
        }
        DataRef::DateTimeIso(text) | DataRef::DurationIso(text) => (text.clone(), CellKind::Converted),
        DataRef::Error(_) => ("#VALUE!".to_owned(), CellKind::Bare),
    };
    (!text.is_empty()).then_some(Cell { text, kind })
}

/// Writes a number with the leading zeros that a format such as `00000` shows.
fn number_text(number: f64, style: Option<&Style>) -> (String, CellKind) {
    let format = style.and_then(|style| style.number_format.as_ref());
    let format = format.map_or("", |format| format.format_code.as_str());
    let width = format.len();
    if number.abs() >= FIRST_ROUNDED {
        (number.to_string(), CellKind::Converted)
    } else if (2..=64).contains(&width) && format.bytes().all(|byte| byte == b'0') && number.fract() == 0.0 {
        (format!("{number:0width$}"), CellKind::Bare)
    } else {
        (number.to_string(), CellKind::Number)
    }
}
