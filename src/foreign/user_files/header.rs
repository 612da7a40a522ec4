//! Recognises the header of a table, and explains why a table has none.

use portcullis_model::fields::Violation;

use super::cell::Cell;
use super::choices::ColumnChoices;
use super::columns::Column;
use super::error::UserFileError;
use super::layout::Layout;
use super::marks::is_comment;
use super::sample::Sample;
use super::sink::Warnings;

/// Rows at the beginning of a table in which the header is looked for.
pub(super) const HEADER_ROWS: usize = 50;

/// What the cells mean if they are a header.
pub(super) fn layout_of(cells: &[Cell], choices: &ColumnChoices) -> Layout {
    sampled_layout(cells, choices, None)
}

pub(super) fn sampled_layout(cells: &[Cell], choices: &ColumnChoices, sample: Option<&Sample>) -> Layout {
    let mut names: Vec<_> = cells.iter().map(|cell| cell.text.as_str()).collect();
    let layout = Layout::new(&names, choices, sample);
    if layout.is_complete() {
        return layout;
    }
    // The header itself can be written as a comment.
    let Some(first) = names.first_mut().filter(|first| first.starts_with('#')) else {
        return layout;
    };
    *first = first.trim_start_matches('#');
    Layout::new(&names, choices, sample)
}

/// The row that is the header of a table in which no row is a complete one.
pub(super) struct LikelyHeader {
    pub(super) line: u64,
    pub(super) width: usize,
    pub(super) has_name: bool,
}

impl LikelyHeader {
    /// Takes the first row that is no title, which would have much fewer values than the others. A later one can be a user
    /// that is called `user`. `rows` are the first ones of a table, with their lines.
    pub(super) fn find(rows: &[(u64, Vec<Cell>)], choices: &ColumnChoices) -> Option<Self> {
        let values = |cells: &[Cell]| cells.iter().filter(|cell| !cell.is_blank()).count();
        let most = rows.iter().map(|(_, cells)| values(cells)).max()?;
        let needed = most.div_ceil(2).max(most.min(2));
        let is_commented = |cells: &[Cell]| {
            cells
                .first()
                .is_some_and(|first| first.text.len() > 1 && is_comment(&first.text))
        };
        let (line, cells) = rows
            .iter()
            .find(|(_, cells)| values(cells) >= needed && !is_commented(cells))?;
        let has_name = layout_of(cells, choices).name_position().is_some();
        let needs_no_password = choices.passwords_are_optional || !choices.is_empty();
        let is_usable = choices.guesses || (has_name && needs_no_password);
        is_usable.then(|| Self {
            line: *line,
            width: values(cells),
            has_name,
        })
    }
}

/// The error for a table without a header. `limit` is set if the search has ended before the table did, such as "50 rows".
pub(super) fn no_header(limit: Option<String>) -> UserFileError {
    let advice = "choose the meanings of its columns, or add a first line that names them, such as `user_id,password`";
    bad_header(match limit {
        Some(limit) => format!(
            "has no header with known names in its first {limit}: delete the rows above the header, or {advice}"
        ),
        None => format!("has no header with known names: {advice}"),
    })
}

/// The error for a table in which no row is a complete header. It quotes no cell, because the rows may be users.
pub(super) fn incomplete_header(line: u64, cells: &[Cell], choices: &ColumnChoices) -> Option<UserFileError> {
    let layout = layout_of(cells, choices);
    let why = match (layout.name_position(), layout.position(Column::is_password)) {
        (Some(_), None) => {
            "passwords: name it `password` or `password_hash`, or choose it. A file without passwords can be merged, or get generated ones"
        }
        (None, Some(_)) => "user names: name it `user_id`, or choose it",
        _ => return None,
    };
    Some(bad_header(format!(
        "has a header in line {line} without a column for {why}"
    )))
}

/// The error for a line that names the columns, but cannot be split into cells.
pub(super) fn unseparated_header(line: u64, text: &str) -> Option<UserFileError> {
    let words = text.split(|letter: char| !letter.is_alphanumeric() && letter != '_');
    let words: Vec<_> = words.filter(|word| !word.is_empty()).collect();
    let layout = Layout::new(&words, &ColumnChoices::default(), None);
    // A title can have such words too, among others.
    let are_most_known = layout.known_columns() * 3 > words.len() * 2;
    if !layout.is_complete() || !are_most_known {
        return None;
    }
    Some(bad_header(format!(
        "has a header in line {line} whose names are not in separate cells. Save it as CSV: \
            only commas, only semicolons or only tabs between the values, and no quotes around a whole line"
    )))
}

/// Warns if a row above the header could be a user.
pub(super) fn check_title(line: u64, cells: &[Cell], warnings: &mut Warnings) {
    let is_commented = cells.first().is_some_and(|first| is_comment(&first.text));
    if !is_commented && cells.iter().filter(|cell| !cell.is_blank()).count() > 1 {
        warnings.add(line, "rows above the header are left out");
    }
}

fn bad_header(why: String) -> UserFileError {
    UserFileError::Header(vec![Violation::new("data", why)])
}
