//! Reads the lines of a file one at a time, and makes the checks that both kinds of files share.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::Path;

use anyhow::Context as _;
use portcullis_client::pb::v1::ban;
use portcullis_foreign::apply_files::{Line, ListedName, MAX_LINE_BYTES};
use portcullis_model::auth::{ClientSelector, namespace_error};
use portcullis_model::text::{TextReader, byte_size, shown_path};
use portcullis_server::admin::ban_subject;

use crate::cli::configuration::mistakes::Mistakes;

/// The number of mistakes, warnings or conflicts that are shown for one file.
pub(super) const MAX_SHOWN: usize = 10;
pub(super) const NEEDS_ONE_NAME: &str = "must have one of `username` and `client_id`, or for a ban `address`";
pub(super) const HAS_WRONG_KEYS: &str = "the rules of a name have `rules`; a ban can have `until` and `reason`";

/// How one kind of file is read.
pub(super) trait ListFormat {
    /// A ban or a rule set, as it is sent to the cluster.
    type Message;

    fn path(&self) -> &Path;

    /// Returns `None` for a valid line that has no effect.
    fn message(line: &Line) -> Result<Option<Self::Message>, String>;
}

pub(super) struct ListEntry<M> {
    pub(super) namespace: String,
    pub(super) message: M,
    pub(super) line_bytes: usize,
}

/// The error of an entry begins with its file and line.
pub(super) fn read_entries<F: ListFormat>(
    file: &F,
) -> anyhow::Result<impl Iterator<Item = Result<ListEntry<F::Message>, String>>> {
    let name = shown_path(file.path());
    let opened = File::open(file.path()).with_context(|| format!("cannot open `{name}`"))?;
    let mut reader = BufReader::new(TextReader::new(opened));
    let lines = std::iter::from_fn(move || next_line(&mut reader));
    Ok((1_u64..).zip(lines).filter_map(
        move |(number, line)| match line.and_then(|line| parse_entry::<F>(&line)) {
            Ok(entry) => entry.map(Ok),
            Err(why) => Some(Err(format!("{name}:{number}: {why}"))),
        },
    ))
}

fn next_line(reader: impl BufRead) -> Option<Result<String, String>> {
    let mut line = String::new();
    match reader.take(MAX_LINE_BYTES as u64).read_line(&mut line) {
        Ok(0) => None,
        Ok(MAX_LINE_BYTES) => Some(Err(format!("is longer than {}", byte_size(MAX_LINE_BYTES)))),
        Ok(_) => Some(Ok(line)),
        Err(error) => Some(Err(error.to_string())),
    }
}

fn parse_entry<F: ListFormat>(json: &str) -> Result<Option<ListEntry<F::Message>>, String> {
    if json.trim().is_empty() {
        return Ok(None);
    }
    let line = Line::parse(json)?;
    let Some(message) = F::message(&line)? else {
        return Ok(None);
    };
    Ok(Some(ListEntry {
        namespace: line.namespace,
        message,
        line_bytes: json.len(),
    }))
}

pub(super) fn check_lines(file: &impl ListFormat, mistakes: &mut Mistakes) {
    match read_entries(file) {
        Ok(entries) => mistakes.lines.extend(entries.filter_map(Result::err).take(MAX_SHOWN)),
        Err(error) => mistakes.lines.push(format!("{error:#}")),
    }
}

/// Checks the name and the namespace of a line, and returns the name in the cluster's spelling.
pub(super) fn checked_subject(line: &Line) -> Result<ClientSelector, String> {
    let name = line.name().ok_or(NEEDS_ONE_NAME)?;
    let kind = match name {
        ListedName::Username(_) => ban::Kind::Username,
        ListedName::ClientId(_) => ban::Kind::ClientId,
        ListedName::Address(_) => ban::Kind::Address,
    };
    let subject = ban_subject(kind, name.as_str()).map_err(|fault| format!("the name {}", fault.why))?;
    if !line.namespace.is_empty()
        && let Some(why) = namespace_error(&line.namespace)
    {
        return Err(format!("`namespace` {why}"));
    }
    Ok(subject)
}

pub(super) fn check_text(noun: &str, text: &str, max_bytes: usize) -> Result<(), String> {
    if text.len() > max_bytes || text.contains(char::is_control) {
        return Err(format!(
            "the {noun} must have at most {max_bytes} bytes, and no control characters"
        ));
    }
    Ok(())
}
