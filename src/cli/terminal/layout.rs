//! Fits text and tables to the width of the terminal. Names, keys and commands are never broken.

use std::io::{self, IsTerminal};
use std::os::fd::AsFd;
use std::sync::OnceLock;

use terminal_size::{Width, terminal_size_of};
use unicode_width::UnicodeWidthStr as _;

/// The width of a terminal that does not report its size.
const DEFAULT_WIDTH: usize = 80;
/// The number of spaces between two columns.
const GAP: usize = 2;
/// Text in a narrower column is hard to read, so it moves below its row.
const MIN_WRAPPED_COLUMN: usize = 24;

static SCREEN: OnceLock<Screen> = OnceLock::new();

/// The widths to fit. `None` for a pipe or a file, and with `--wide`.
#[derive(Clone, Copy, Default)]
pub(in crate::cli) struct Screen {
    pub(in crate::cli) stdout: Option<usize>,
    pub(in crate::cli) stderr: Option<usize>,
    pub(in crate::cli) is_wide: bool,
}

pub(in crate::cli) fn measure_screen(is_wide: bool) {
    SCREEN.get_or_init(|| {
        if is_wide {
            return Screen {
                is_wide,
                ..Screen::default()
            };
        }
        Screen {
            stdout: width_of(io::stdout()),
            stderr: width_of(io::stderr()),
            is_wide,
        }
    });
}

pub(in crate::cli) fn screen() -> Screen {
    SCREEN.get().copied().unwrap_or_default()
}

fn width_of(stream: impl AsFd + IsTerminal) -> Option<usize> {
    if !stream.is_terminal() {
        return None;
    }
    match terminal_size_of(&stream) {
        Some((Width(columns), _)) => Some(columns.into()),
        None => Some(DEFAULT_WIDTH),
    }
}

/// Wraps each line at spaces, and keeps its indentation.
pub(in crate::cli) fn wrap(text: &str, width: usize) -> String {
    let lines = text.split('\n').flat_map(|line| wrap_line(line, width));
    lines.collect::<Vec<_>>().join("\n")
}

fn wrap_line(line: &str, width: usize) -> Vec<String> {
    let text = line.trim_start_matches(' ');
    let indent = " ".repeat(line.len() - text.len());
    let mut lines = Vec::new();
    let mut current = indent.clone();
    for word in words(text) {
        let is_full = current.width() + word.trim_end().width() > width;
        if is_full && !current.trim().is_empty() && !word.trim().is_empty() {
            lines.push(current.trim_end().to_owned());
            current.clone_from(&indent);
        }
        current.push_str(&word);
    }
    lines.push(current.trim_end().to_owned());
    lines
}

/// Splits after each space. Text in backticks is one word, and so is a command up to the end of its line.
fn words(text: &str) -> Vec<String> {
    let has_pairs = text.matches('`').count().is_multiple_of(2);
    let mut words = Vec::<String>::new();
    let mut is_quoted = false;
    let mut is_command = false;
    for piece in text.split_inclusive(' ') {
        let begins_command =
            piece == "portcullis " || words.is_empty() && (piece == "export " || piece.ends_with("/portcullis "));
        match words.last_mut() {
            Some(word) if is_quoted || is_command => word.push_str(piece),
            _ => {
                words.push(piece.to_owned());
                is_command = begins_command;
            }
        }
        if has_pairs && !piece.matches('`').count().is_multiple_of(2) {
            is_quoted = !is_quoted;
        }
    }
    words
}

fn longest_word(text: &str) -> usize {
    let words = words(text);
    words.iter().map(|word| word.trim_end().width()).max().unwrap_or(0)
}

fn padded(text: &str, width: usize) -> String {
    format!("{text}{}", " ".repeat(width.saturating_sub(text.width()) + GAP))
}

/// Text that continues below itself, to the right of `start`.
pub(in crate::cli) fn hanging(start: &str, text: &str, width: usize) -> String {
    let room = width.saturating_sub(start.width());
    if longest_word(text) > room && !start.trim().is_empty() {
        return format!("{}\n{}", start.trim_end(), wrap(&format!("  {text}"), width));
    }
    let indent = format!("\n{}", " ".repeat(start.width()));
    format!("{start}{}", wrap_line(text, room).join(&indent))
}

/// Names and values, one pair a line.
pub(in crate::cli) fn fit_fields(fields: &[(String, String)], width: usize) -> String {
    let names = fields.iter().map(|(name, _)| name.width());
    let column = names.filter(|name| *name <= width / 2).max().unwrap_or(0);
    let lines = fields
        .iter()
        .map(|(name, value)| hanging(&padded(name, column), value, width));
    lines.collect::<Vec<_>>().join("\n")
}

/// Leaves out empty columns and wraps the last one. Columns that still do not fit stand below each row.
pub(in crate::cli) fn fit_table(headings: &[String], rows: &[Vec<String>], width: usize) -> String {
    if rows.is_empty() {
        return "Nothing found.".to_owned();
    }
    let table = TableLayout { headings, rows, width };
    let mut shown = table.columns_with_text();
    let below = table.remove_until_it_fits(&mut shown);

    let mut lines = table.format_row(&shown, headings);
    for row in rows {
        lines.extend(table.format_row(&shown, row));
        for (heading, cell) in below.iter().filter_map(|at| headings.get(*at).zip(row.get(*at))) {
            if !cell.is_empty() {
                lines.push(hanging(&format!("  {}: ", heading.to_lowercase()), cell, width));
            }
        }
    }
    lines.join("\n")
}

struct TableLayout<'a> {
    headings: &'a [String],
    rows: &'a [Vec<String>],
    /// The width of the terminal.
    width: usize,
}

struct MeasuredColumn {
    index: usize,
    width: usize,
}

impl TableLayout<'_> {
    /// The cells of a column, and its heading.
    fn cells(&self, index: usize) -> impl Iterator<Item = &String> {
        let cells = self.rows.iter().filter_map(move |row| row.get(index));
        cells.chain(self.headings.get(index))
    }

    /// A very long name in the first column gets a line of its own, so that it does not widen all rows.
    fn is_aligned(&self, index: usize, cell: &str) -> bool {
        index > 0 || cell.width() <= self.width * 3 / 5
    }

    fn columns_with_text(&self) -> Vec<MeasuredColumn> {
        let mut columns = Vec::new();
        for index in 0..self.headings.len() {
            let is_empty = self.rows.iter().filter_map(|row| row.get(index)).all(String::is_empty);
            if is_empty && index > 0 {
                continue;
            }
            let aligned = self.cells(index).filter(|cell| self.is_aligned(index, cell));
            let width = aligned.map(|cell| cell.width()).max().unwrap_or(0);
            columns.push(MeasuredColumn { index, width });
        }
        columns
    }

    /// Removes the widest columns, and returns their indexes in ascending order.
    fn remove_until_it_fits(&self, shown: &mut Vec<MeasuredColumn>) -> Vec<usize> {
        let mut removed = Vec::new();
        while let [before @ .., last] = shown.as_slice()
            && !before.is_empty()
        {
            let room = self
                .width
                .saturating_sub(before.iter().map(|column| column.width + GAP).sum());
            let can_wrap = room >= MIN_WRAPPED_COLUMN && self.cells(last.index).all(|cell| longest_word(cell) <= room);
            if last.width <= room || can_wrap {
                break;
            }
            // The first two columns identify a row.
            let widest = shown.iter().enumerate().skip(2).max_by_key(|(_, column)| column.width);
            let place = widest.map_or(1, |(place, _)| place);
            removed.push(shown.remove(place).index);
        }
        removed.sort_unstable();
        removed
    }

    fn format_row(&self, shown: &[MeasuredColumn], row: &[String]) -> Vec<String> {
        let mut lines = Vec::new();
        let mut line = String::new();
        for (place, column) in shown.iter().enumerate() {
            let cell = row.get(column.index).filter(|cell| !cell.is_empty());
            let cell = cell.map_or("-", String::as_str);
            if place + 1 == shown.len() {
                line = hanging(&line, cell, self.width);
            } else if self.is_aligned(column.index, cell) {
                line += &padded(cell, column.width);
            } else {
                lines.push(cell.to_owned());
                line = padded("", column.width);
            }
        }
        lines.push(line);
        lines
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(width: usize, rows: &[&str]) -> String {
        let rows: Vec<Vec<_>> = rows
            .iter()
            .map(|row| row.split('|').map(str::to_owned).collect())
            .collect();
        fit_table(&rows[0], &rows[1..], width)
    }

    #[test]
    fn text_wraps_at_spaces_but_names_and_commands_stay_whole() {
        for (text, wrapped) in [
            ("  one two three four five", "  one two three four\n  five"),
            (
                "Now run `portcullis user list --all`.",
                "Now run\n`portcullis user list --all`.",
            ),
            ("Then: portcullis user list --all", "Then:\nportcullis user list --all"),
            (
                "  export KEY=pck_0123456789_0123456789",
                "  export KEY=pck_0123456789_0123456789",
            ),
            ("a lone ` does not join the rest", "a lone ` does not\njoin the rest"),
            ("日本語の名前 日本語の名前", "日本語の名前\n日本語の名前"),
        ] {
            assert_eq!(wrap(text, 20), wrapped);
        }
    }

    #[test]
    fn a_table_leaves_out_empty_columns_and_wraps_its_last_one() {
        let rows = ["ID|EMPTY|REMARK", "1||the disk of this node is almost full", "22||"];
        assert_eq!(
            table(30, &rows),
            "ID  REMARK\n1   the disk of this node is\n    almost full\n22  -"
        );
    }

    #[test]
    fn a_column_that_does_not_fit_stands_below_its_row() {
        let rows = ["A|B|OBJECT|COUNT", "1|2|password_based:mysql|3", "4|5||6"];
        assert_eq!(
            table(30, &rows),
            "A  B  COUNT\n1  2  3\n  object: password_based:mysql\n4  5  6"
        );
    }

    #[test]
    fn a_very_long_name_has_its_own_line() {
        let rows = ["USER|HASH", "ann|sha256", "a-name-that-is-very-long|plain"];
        assert_eq!(
            table(20, &rows),
            "USER  HASH\nann   sha256\na-name-that-is-very-long\n      plain"
        );
    }
}
