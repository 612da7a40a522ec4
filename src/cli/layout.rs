//! Fits text and tables to the width of the terminal. Names, keys and commands are never broken.

use std::io::{self, IsTerminal};
use std::os::fd::AsFd;
use std::sync::OnceLock;

use terminal_size::terminal_size_of;
use unicode_width::UnicodeWidthStr as _;

/// For terminals that do not report their size.
const DEFAULT_WIDTH: usize = 80;
/// Between two columns.
const GAP: usize = 2;
/// Text in a narrower column is hard to read, so it moves below its row.
const MIN_WRAPPED_COLUMN: usize = 24;

static SCREEN: OnceLock<Screen> = OnceLock::new();

/// The widths to fit. `None` for a pipe or a file, and with `--wide`.
#[derive(Clone, Copy, Default)]
pub(super) struct Screen {
    pub(super) stdout: Option<usize>,
    pub(super) stderr: Option<usize>,
    pub(super) is_wide: bool,
}

pub(super) fn measure_screen(is_wide: bool) {
    SCREEN.get_or_init(|| Screen {
        stdout: width_of(io::stdout()).filter(|_| !is_wide),
        stderr: width_of(io::stderr()).filter(|_| !is_wide),
        is_wide,
    });
}

pub(super) fn screen() -> Screen {
    SCREEN.get().copied().unwrap_or_default()
}

fn width_of(stream: impl AsFd + IsTerminal) -> Option<usize> {
    let measure = || terminal_size_of(&stream).map_or(DEFAULT_WIDTH, |(width, _)| width.0.into());
    stream.is_terminal().then(measure)
}

/// Wraps each line at spaces, and keeps its indentation.
pub(super) fn wrap(text: &str, width: usize) -> String {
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
        is_quoted ^= has_pairs && !piece.matches('`').count().is_multiple_of(2);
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
pub(super) fn hanging(start: &str, text: &str, width: usize) -> String {
    let room = width.saturating_sub(start.width());
    if longest_word(text) > room && !start.trim().is_empty() {
        return format!("{}\n{}", start.trim_end(), wrap(&format!("  {text}"), width));
    }
    let indent = format!("\n{}", " ".repeat(start.width()));
    format!("{start}{}", wrap_line(text, room).join(&indent))
}

/// Names and values, one pair a line.
pub(super) fn fit_fields(fields: &[(String, String)], width: usize) -> String {
    let names = fields.iter().map(|(name, _)| name.width());
    let column = names.filter(|name| *name <= width / 2).max().unwrap_or(0);
    let lines = fields
        .iter()
        .map(|(name, value)| hanging(&padded(name, column), value, width));
    lines.collect::<Vec<_>>().join("\n")
}

/// Leaves out empty columns and wraps the last one. Columns that still do not fit stand below each row.
pub(super) fn fit_table(headings: &[String], rows: &[Vec<String>], width: usize) -> String {
    if rows.is_empty() {
        return "Nothing found.".to_owned();
    }
    let cells = |column: usize| {
        let cells = rows.iter().filter_map(move |row| row.get(column));
        cells.chain(headings.get(column))
    };
    // A very long name gets a line of its own, so that it does not widen all rows.
    let is_aligned = |column: usize, cell: &str| column > 0 || cell.width() <= width * 3 / 5;
    let has_text = |column: &usize| {
        let mut cells = rows.iter().filter_map(|row| row.get(*column));
        *column == 0 || cells.any(|cell| !cell.is_empty())
    };
    let measure = |column: usize| {
        let aligned = cells(column).filter(|cell| is_aligned(column, cell));
        (column, aligned.map(|cell| cell.width()).max().unwrap_or(0))
    };
    let mut shown: Vec<(usize, usize)> = (0..headings.len()).filter(has_text).map(measure).collect();
    let mut below = Vec::new();
    while let [before @ .., (last, last_width)] = shown.as_slice()
        && !before.is_empty()
    {
        let room = width.saturating_sub(before.iter().map(|(_, width)| width + GAP).sum());
        let can_wrap = room >= MIN_WRAPPED_COLUMN && cells(*last).all(|cell| longest_word(cell) <= room);
        if *last_width <= room || can_wrap {
            break;
        }
        // The first two columns identify a row.
        let widest = shown.iter().enumerate().skip(2).max_by_key(|(_, (_, width))| *width);
        let place = widest.map_or(1, |(place, _)| place);
        below.push(shown.remove(place).0);
    }
    below.sort_unstable();
    let format_row = |row: &[String]| {
        let mut lines = Vec::new();
        let mut line = String::new();
        for (place, (column, column_width)) in (1..).zip(&shown) {
            let cell = row.get(*column).filter(|cell| !cell.is_empty());
            let cell = cell.map_or("-", String::as_str);
            if place == shown.len() {
                line = hanging(&line, cell, width);
            } else if is_aligned(*column, cell) {
                line += &padded(cell, *column_width);
            } else {
                lines.push(cell.to_owned());
                line = padded("", *column_width);
            }
        }
        lines.push(line);
        lines
    };
    let mut lines = format_row(headings);
    for row in rows {
        lines.extend(format_row(row));
        for (heading, cell) in below.iter().filter_map(|at| headings.get(*at).zip(row.get(*at))) {
            if !cell.is_empty() {
                lines.push(hanging(&format!("  {}: ", heading.to_lowercase()), cell, width));
            }
        }
    }
    lines.join("\n")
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
