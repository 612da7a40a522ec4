//! Prints responses as tables or JSON, and messages on standard error.

use std::fmt::Write as _;
use std::io;
use std::io::Write as _;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context as _;
use clap::ValueEnum;
use comfy_table::{Table, presets};
use portcullis_model::text;
use serde::Serialize;
use serde_json::Value;

use super::layout::{fit_fields, fit_table, screen, wrap};

/// How responses are printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(in crate::cli) enum OutputFormat {
    /// Text for people
    Table,
    /// The gRPC response as JSON
    Json,
}

/// The heading of a column, and the text of an object in it.
pub(in crate::cli) type Column<T> = (&'static str, fn(&T) -> String);

/// Prints text for people: without control characters, and wrapped on a terminal.
pub(in crate::cli) fn print(text: &str) -> anyhow::Result<()> {
    print_verbatim(&fitted(text, screen().stdout))
}

fn fitted(message: &str, width: Option<usize>) -> String {
    let message = text::printable_lines(message);
    match width {
        Some(width) => wrap(&message, width),
        None => message.to_string(),
    }
}

/// Prints text and a line break. If the reader has closed the pipe, as `head` does, this is no error.
pub(in crate::cli) fn print_verbatim(text: &str) -> anyhow::Result<()> {
    let mut out = io::stdout().lock();
    match writeln!(out, "{}", text.trim_end()).and_then(|()| out.flush()) {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        result => result.context("cannot write to standard output"),
    }
}

/// Prints a gRPC message in its JSON mapping.
pub(in crate::cli) fn print_json<M: Serialize>(message: &M) -> anyhow::Result<()> {
    let json = json(message).context("cannot convert the response to JSON")?;
    print_verbatim(&printable_json(&json))
}

/// Escapes the characters that JSON allows in strings, but that control a terminal. The value stays the same.
pub(in crate::cli) fn printable_json(json: &str) -> String {
    let mut escaped = String::with_capacity(json.len());
    for letter in json.chars() {
        if letter != '\n' && (letter.is_control() || text::is_direction_control(letter)) {
            // Writing to a string cannot fail.
            let _ = write!(escaped, "\\u{:04x}", u32::from(letter));
        } else {
            escaped.push(letter);
        }
    }
    escaped
}

fn json<M: Serialize>(message: &M) -> serde_json::Result<String> {
    let mut value = serde_json::to_value(message)?;
    normalize_structs(&mut value);
    serde_json::to_string_pretty(&value)
}

fn normalize_structs(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            for (name, field) in fields {
                match name.as_str() {
                    // The fields of type `google.protobuf.Struct`.
                    "settings" | "settingsSchema" => normalize(field),
                    _ => normalize_structs(field),
                }
            }
        }
        Value::Array(items) => items.iter_mut().for_each(normalize_structs),
        _ => {}
    }
}

/// Sorts the fields of a `google.protobuf.Struct`, which have no order, and prints whole numbers without a fraction.
pub(in crate::cli) fn normalize(value: &mut Value) {
    value.sort_all_objects();
    convert_whole_numbers(value);
}

fn convert_whole_numbers(value: &mut Value) {
    match value {
        Value::Object(fields) => fields.values_mut().for_each(convert_whole_numbers),
        Value::Array(items) => items.iter_mut().for_each(convert_whole_numbers),
        Value::Number(number) => {
            let whole = number
                .as_f64()
                .filter(|number| number.fract() == 0.0 && number.abs() < 1e15);
            if let Some(whole) = whole.and_then(|number| format!("{number}").parse::<i64>().ok()) {
                *number = whole.into();
            }
        }
        Value::Null | Value::Bool(_) | Value::String(_) => {}
    }
}

/// Prints a message for people on standard error.
pub(in crate::cli) fn note(text: &str) {
    note_verbatim(&fitted(text, screen().stderr));
}

/// Errors are ignored, because there is no other place to report them.
pub(in crate::cli) fn note_verbatim(text: &str) {
    let _ = writeln!(io::stderr().lock(), "{text}");
}

pub(in crate::cli) fn warn<'a>(warnings: impl IntoIterator<Item = &'a String>) {
    for warning in warnings {
        note(&format!("warning: {}", text::printable(warning)));
    }
}

pub(in crate::cli) fn exit_code(is_success: bool) -> ExitCode {
    if is_success {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

/// Leaves out the columns with the headings `wide`, except in a pipe and with `--wide`.
pub(in crate::cli) fn brief<T>(columns: &[Column<T>], wide: &[&str]) -> Vec<Column<T>> {
    without(columns, if screen().stdout.is_some() { wide } else { &[] })
}

pub(in crate::cli) fn without<T>(columns: &[Column<T>], headings: &[&str]) -> Vec<Column<T>> {
    let kept = columns.iter().filter(|(heading, _)| !headings.contains(heading));
    kept.copied().collect()
}

/// Formats objects as a table.
pub(in crate::cli) fn list<'a, T: 'a>(columns: &[Column<T>], objects: impl IntoIterator<Item = &'a T>) -> String {
    let cells = |object| columns.iter().map(move |(_, cell)| cell(object));
    table(
        columns.iter().map(|(heading, _)| *heading),
        objects.into_iter().map(cells),
    )
}

/// Formats one object with a line for each column.
pub(in crate::cli) fn details<T>(columns: &[Column<T>], object: &T) -> String {
    fields(
        columns
            .iter()
            .map(|(heading, cell)| (heading.to_lowercase(), cell(object))),
    )
}

/// Formats a table. In a pipe and with `--wide`, each row is one line.
pub(in crate::cli) fn table<R: IntoIterator<Item = String>>(
    headings: impl IntoIterator<Item = impl ToString>,
    rows: impl IntoIterator<Item = R>,
) -> String {
    let headings: Vec<_> = headings.into_iter().map(|heading| heading.to_string()).collect();
    if let Some(width) = screen().stdout {
        let cells = |row: R| {
            row.into_iter()
                .map(|cell| text::printable(&cell).into_owned())
                .collect()
        };
        return fit_table(&headings, &rows.into_iter().map(cells).collect::<Vec<_>>(), width);
    }
    let mut table = plain_table();
    table.set_header(headings);
    for row in rows {
        table.add_row(row.into_iter().map(|cell| printable(&cell)));
    }
    table.trim_fmt()
}

/// Formats names and values, one pair a line.
pub(in crate::cli) fn fields(fields: impl IntoIterator<Item = (impl ToString, String)>) -> String {
    let fields = fields
        .into_iter()
        .map(|(name, value)| (printable(&name.to_string()), printable(&value)));
    if let Some(width) = screen().stdout {
        return fit_fields(&fields.collect::<Vec<_>>(), width);
    }
    let mut table = plain_table();
    for (name, value) in fields {
        table.add_row([name, value]);
    }
    table.trim_fmt()
}

fn plain_table() -> Table {
    let mut table = Table::new();
    table.load_style(presets::NOTHING);
    table
}

/// The text of a cell. A user name could contain commands for the terminal.
pub(in crate::cli) fn printable(cell: &str) -> String {
    match cell {
        "" => "-".to_owned(),
        _ => text::printable(cell).into_owned(),
    }
}

/// Formats a number as `1 user` or `2 users`.
pub(in crate::cli) fn count(number: u64, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

/// Joins the parts that are not empty.
pub(in crate::cli) fn join(separator: &str, parts: &[impl AsRef<str>]) -> String {
    let parts = parts.iter().map(AsRef::as_ref).filter(|part| !part.is_empty());
    parts.collect::<Vec<_>>().join(separator)
}

/// The author of a change. A terminal shows the name of an API key, and scripts get its ID.
pub(in crate::cli) fn author(id: &str, key_name: &str) -> String {
    if key_name.is_empty() || screen().stdout.is_none() {
        return id.to_owned();
    }
    key_name.to_owned()
}

pub(in crate::cli) fn yes_no(value: bool) -> String {
    if value { "yes" } else { "no" }.to_owned()
}

/// Formats a time in UTC, or nothing.
pub(in crate::cli) fn time(time: Option<&pbjson_types::Timestamp>) -> String {
    time.and_then(|time| jiff::Timestamp::new(time.seconds, time.nanos).ok())
        .map(|time| format!("{time:.0}"))
        .unwrap_or_default()
}

/// Formats the day of a time in UTC, or nothing.
pub(in crate::cli) fn date(at: Option<&pbjson_types::Timestamp>) -> String {
    time(at).chars().take_while(|letter| *letter != 'T').collect()
}

/// Formats a duration as `350us`, `12ms`, `4.2s` or `3h 5m`, or nothing.
pub(in crate::cli) fn span(duration: Option<&pbjson_types::Duration>) -> String {
    duration
        .and_then(|duration| Duration::try_from(*duration).ok())
        .map(format_duration)
        .unwrap_or_default()
}

fn format_duration(duration: Duration) -> String {
    let seconds = duration.as_secs();
    match seconds {
        0 if duration.as_micros() < 1000 => format!("{}us", duration.as_micros()),
        0 => format!("{}ms", duration.as_millis()),
        1..60 => format!("{:.1}s", duration.as_secs_f64()),
        60..3600 => format!("{}m {}s", seconds / 60, seconds % 60),
        3600..86_400 => format!("{}h {}m", seconds / 3600, seconds % 3600 / 60),
        _ => format!("{}d {}h", seconds / 86_400, seconds % 86_400 / 3600),
    }
}

/// Formats a size as `1.50 MiB`.
pub(in crate::cli) fn bytes(bytes: u64) -> String {
    indicatif::BinaryBytes(bytes).to_string()
}

/// Formats pairs as `key=value, …`.
pub(in crate::cli) fn pairs<'a>(pairs: impl IntoIterator<Item = (&'a String, &'a String)>) -> String {
    let pairs = pairs.into_iter().map(|(key, value)| format!("{key}={value}"));
    pairs.collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_name_cannot_control_the_terminal() {
        let table = table(["user"], [["\u{1b}[2Jann\n".to_owned()]]);
        assert!(!table.contains('\u{1b}') && table.contains("[2Jann"), "{table}");
    }

    #[test]
    fn settings_are_printed_in_a_fixed_order_and_whole_numbers_without_a_fraction() {
        let message = serde_json::json!({
            "id": "x",
            "authenticators": [{ "settings": { "b": { "rounds": 10.0, "ratio": 0.5 }, "a": -3.0 }, "enabled": true }],
        });
        let printed: String = json(&message).unwrap().split_whitespace().collect();
        assert_eq!(
            printed,
            r#"{"id":"x","authenticators":[{"settings":{"a":-3,"b":{"ratio":0.5,"rounds":10}},"enabled":true}]}"#
        );
    }

    #[test]
    fn messages_and_json_cannot_control_the_terminal() {
        let name = "\u{1b}[2J\u{9b}\u{202e}";
        assert_eq!(fitted(name, None), "\u{fffd}[2J\u{fffd}\u{fffd}");
        let printed = printable_json(&json(&name).unwrap());
        assert!(printed.is_ascii() && serde_json::from_str::<String>(&printed).unwrap() == name);
    }

    #[test]
    fn each_field_is_a_line_in_a_pipe() {
        let text = fields([("node", "1".to_owned()), ("role", String::new())]);
        assert_eq!(text, " node  1\n role  -");
    }

    #[test]
    fn a_duration_is_shown_with_at_most_two_units() {
        for (millis, text) in [
            (12, "12ms"),
            (4200, "4.2s"),
            (90_000, "1m 30s"),
            (11_100_000, "3h 5m"),
            (90_000_000, "1d 1h"),
        ] {
            assert_eq!(format_duration(Duration::from_millis(millis)), text);
        }
        assert_eq!(format_duration(Duration::from_micros(350)), "350us");
    }
}
