//! Reads users as JSON objects in bounded memory: an array, one object on each line, or one after another.

use std::borrow::Cow;
use std::fmt;
use std::io::BufRead;

use portcullis_model::fields::Violation;
use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer as _};
use serde_json::Value;

use super::choices::{ColumnChoices, Meaning};
use super::columns::{Column, shown, simplified};
use super::error::UserFileError;
use super::layout::{CLIENT_ID, Layout};
use super::lines::{LineReader, check_row_size, read_error};
use super::marks::is_comment;
use super::sample::Sample;
use super::sink::{FileRow, RowSink, bad_file, bad_row};

/// What surrounds the objects of a file that is not read line by line.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum JsonShape {
    Array,
    /// The objects follow each other, as `jq` and `mongoexport --pretty` write them.
    Objects,
    /// An array that is a member of an object. It begins after so many bytes.
    Member(usize),
}

/// The member of an object that has the users.
pub(super) struct JsonList {
    pub(super) name: String,
    /// The list begins after so many bytes.
    pub(super) offset: usize,
    pub(super) is_first_member: bool,
}

#[derive(Deserialize)]
struct FieldName<'a>(#[serde(borrow)] Cow<'a, str>);

impl FieldName<'_> {
    fn as_str(&self) -> &str {
        &self.0
    }
}

type Members<'a> = Vec<(FieldName<'a>, Value)>;

/// Collects the members of an object as far as it is valid. A `Value` would hide a name that is there twice.
struct MemberVisitor<'m, 'a>(&'m mut Members<'a>);

impl<'a> Visitor<'a> for MemberVisitor<'_, 'a> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'a>>(self, mut map: A) -> Result<(), A::Error> {
        while let Some(member) = map.next_entry()? {
            self.0.push(member);
        }
        Ok(())
    }
}

/// Returns the members before the first error, and that error.
fn members(text: &[u8]) -> (Members<'_>, serde_json::Result<()>) {
    let mut members = Vec::with_capacity(8);
    let mut parser = serde_json::Deserializer::from_slice(text);
    let result = (&mut parser).deserialize_map(MemberVisitor(&mut members));
    (members, result.and_then(|()| parser.end()))
}

fn layout_of(members: &Members<'_>, choices: &ColumnChoices, sample: Option<&Sample>) -> Layout {
    let names: Vec<&str> = members.iter().map(|(name, _)| name.as_str()).collect();
    Layout::new(&names, choices, sample)
}

/// Whether a text begins with an object that has a user's name and password. It may end within the object.
pub(super) fn begins_with_user(start: &str, choices: &ColumnChoices) -> bool {
    let (members, _) = members(start.as_bytes());
    layout_of(&members, choices, None).is_complete()
}

/// Whether that object has a user's name, and needs no password. Groups and other things have a `name` or a `clientId` too.
pub(super) fn begins_with_name(start: &str, choices: &ColumnChoices) -> bool {
    let (members, _) = members(start.as_bytes());
    let is_name = |simple: String| match choices.of(&simple) {
        Some(chosen) => *chosen == Meaning::Field(Column::UserId),
        None => simple != CLIENT_ID && Column::of(&simple) == Some(Column::UserId),
    };
    choices.passwords_are_optional && members.iter().any(|(name, _)| is_name(simplified(name.as_str())))
}

/// Turns objects into rows. Most have the same names as the one before.
#[derive(Default)]
struct ObjectReader {
    names: Vec<String>,
    first_names: Option<Vec<String>>,
    layout: Layout,
}

impl ObjectReader {
    fn update_layout(&mut self, members: &Members<'_>, sink: &mut dyn RowSink) {
        let names = members.iter().map(|(name, _)| name.as_str());
        if names.clone().eq(self.names.iter().map(String::as_str)) {
            return;
        }
        self.names = names.map(str::to_owned).collect();
        // The operator sees only the guesses for the first object.
        let is_first = self.first_names.is_none();
        let first_names = self.first_names.get_or_insert_with(|| self.names.clone());
        let mut sample = None;
        if is_first || (sink.choices().guesses && self.names.iter().all(|name| first_names.contains(name))) {
            let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            sample
                .insert(Sample::default())
                .add(members.iter().map(|(_, value)| text(value)).collect());
        }
        self.layout = layout_of(members, sink.choices(), sample.as_ref());
        sink.set_columns(&self.layout.listed);
        let is_whole = self.layout.is_complete() || sink.choices().passwords_are_optional;
        if self.layout.faults.is_empty() && is_whole {
            for warning in &self.layout.warnings {
                sink.warnings().note(warning);
            }
        }
    }

    fn push(&mut self, line: u64, text: &[u8], sink: &mut dyn RowSink) -> Result<(), UserFileError> {
        let bad = |user_id: &str, why: String| Err(bad_row(line, user_id, &[Violation::new("", why)]));
        if !text.trim_ascii_start().starts_with(b"{") {
            return sink.row(line, bad("", "is not a JSON object".into()));
        }
        let (members, result) = members(text);
        if let Err(error) = result {
            let why = format!("is not valid JSON at character {}", error.column());
            return sink.row(line, bad("", why));
        }

        self.update_layout(&members, sink);
        let mut row = FileRow::default();
        for (at, ((_, value), column)) in members.into_iter().zip(&self.layout.columns).enumerate() {
            if let Some(column) = column {
                column.set(&mut row, value);
            } else if let Some(name) = self.layout.attribute_at(at) {
                row.single_attributes.push((name.to_owned(), value));
            }
        }

        let is_nested = |value: &Value| value.is_object() || value.is_array();
        let has_columns = is_nested(&row.user_id) && (is_nested(&row.password) || is_nested(&row.password_hash));
        if has_columns || (self.layout.faults.is_empty() && self.layout.name_position().is_none()) {
            let why =
                r#"is missing or no text: write one object for each user, such as {"user_id": "ann", "password": "…"}"#;
            return sink.row(line, Err(bad_row(line, "", &[Violation::new("user_id", why)])));
        }
        let has_spaces = |value: &Value| value.as_str().is_some_and(|text| text.trim().len() < text.len());
        if has_spaces(&row.user_id) || has_spaces(&row.password) {
            sink.warnings()
                .add(line, "a name or password begins or ends with a space, which is kept");
        }
        match self.layout.faults.first() {
            Some(fault) => sink.row(line, bad(row.user_id.as_str().unwrap_or_default(), fault.clone())),
            None => sink.row(line, Ok(row)),
        }
    }
}

/// Reads each line by itself, so that a damaged one costs one row. Blocking.
pub(super) fn read_json_lines(file: &mut dyn BufRead, sink: &mut dyn RowSink) -> Result<(), UserFileError> {
    sink.set_format("JSON lines".into());
    let mut reader = LineReader::new(file);
    let mut objects = ObjectReader::default();
    for line in 1.. {
        let Some(text) = reader.begin_row()? else { break };
        let text = text.trim_start_matches('\u{feff}').trim_end();
        if is_comment(text) || text.starts_with("```") {
            sink.pass_over()?;
        } else if !text.is_empty() {
            let text = text.trim_end_matches(',');
            let before_trailing_comma = text
                .strip_suffix('}')
                .and_then(|rest| rest.trim_end().strip_suffix(','));
            match before_trailing_comma {
                Some(members) => objects.push(line, format!("{members}}}").as_bytes(), sink)?,
                None => objects.push(line, text.as_bytes(), sink)?,
            }
        }
    }
    Ok(())
}

/// Reads a file whose objects can span lines. Blocking.
pub(super) fn read_json(file: &mut dyn BufRead, shape: JsonShape, sink: &mut dyn RowSink) -> Result<(), UserFileError> {
    sink.set_format("JSON".into());
    read_elements(file, &mut Splitter::new(shape), sink)
}

/// Reads one list of an object, and names it. Blocking.
pub(super) fn read_json_list(
    file: &mut dyn BufRead,
    list: &JsonList,
    sink: &mut dyn RowSink,
) -> Result<(), UserFileError> {
    let name = shown(&list.name);
    sink.set_format(format!("the list {name} of a JSON object"));
    let mut splitter = Splitter::new(JsonShape::Member(list.offset));
    read_elements(file, &mut splitter, sink)?;
    if splitter.has_other_members || !list.is_first_member {
        let why = format!("the users are read from the list {name}; everything else in the file is left out");
        sink.warnings().note(&why);
    } else if list.name != "users" {
        sink.warnings()
            .note(&format!("the users are read from the list {name}"));
    }
    Ok(())
}

fn read_elements(file: &mut dyn BufRead, splitter: &mut Splitter, sink: &mut dyn RowSink) -> Result<(), UserFileError> {
    let mut objects = ObjectReader::default();
    loop {
        let chunk = file.fill_buf().map_err(read_error)?;
        if chunk.is_empty() {
            break;
        }
        for &byte in chunk {
            if splitter.add(byte)? {
                check_row_size(splitter.element_line, splitter.element.len())?;
                objects.push(splitter.element_line, &splitter.element, sink)?;
                splitter.element.clear();
            }
        }
        check_row_size(splitter.element_line, splitter.element.len())?;
        let length = chunk.len();
        file.consume(length);
    }
    if splitter.in_array || !splitter.element.is_empty() || splitter.comment == Comment::Block {
        return Err(bad_file("is not complete JSON: its end is missing"));
    }
    Ok(())
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Comment {
    #[default]
    None,
    /// The first `/` has been read.
    Begun,
    Line,
    Block,
}

/// Splits a file into its elements, because `serde_json` can neither limit the size of an element nor tell its line.
#[derive(Default)]
struct Splitter {
    /// `None` once the array in an object has ended.
    shape: Option<JsonShape>,
    /// Bytes before the array that are still to come.
    skipped: usize,
    /// The current element, without comments and trailing commas.
    element: Vec<u8>,
    element_line: u64,
    line_ends: u64,
    previous: u8,
    /// Open brackets of the element.
    depth: usize,
    in_array: bool,
    in_string: bool,
    is_escaped: bool,
    comment: Comment,
    has_other_members: bool,
}

impl Splitter {
    fn new(shape: JsonShape) -> Self {
        Self {
            shape: Some(shape),
            skipped: if let JsonShape::Member(bytes) = shape { bytes } else { 0 },
            ..Self::default()
        }
    }

    /// Takes the next byte of the file. Returns whether the element is complete.
    fn add(&mut self, byte: u8) -> Result<bool, UserFileError> {
        let previous = std::mem::replace(&mut self.previous, byte);
        self.line_ends += u64::from(byte == b'\r' || (byte == b'\n' && previous != b'\r'));
        if self.in_string {
            self.in_string = self.is_escaped || byte != b'"';
            self.is_escaped = !self.is_escaped && byte == b'\\';
            self.element.push(byte);
            return Ok(false);
        }
        if self.skipped > 0 {
            self.skipped -= 1;
            return Ok(false);
        }
        let Some(shape) = self.shape else {
            self.has_other_members |= byte == b'"';
            return Ok(false);
        };
        self.comment = match (self.comment, byte) {
            (Comment::None, b'/') => Comment::Begun,
            (Comment::None, b'#' | b'`') | (Comment::Begun, b'/') => Comment::Line,
            (Comment::None, _) => return self.add_syntax(shape, byte),
            (Comment::Begun, b'*') => {
                // This star must not also count as the end of `/*/`.
                self.previous = 0;
                Comment::Block
            }
            (Comment::Begun, _) => return Err(self.not_users()),
            (Comment::Line, b'\r' | b'\n') => Comment::None,
            (Comment::Block, b'/') if previous == b'*' => Comment::None,
            (comment, _) => comment,
        };
        Ok(false)
    }

    /// Takes a byte that is in no string and no comment.
    fn add_syntax(&mut self, shape: JsonShape, byte: u8) -> Result<bool, UserFileError> {
        if self.element.is_empty() {
            self.element_line = self.line_ends + 1;
        }
        match byte {
            _ if self.element.is_empty() && byte.is_ascii_whitespace() => return Ok(false),
            b',' if self.depth == 0 => return Ok(!self.element.is_empty()),
            b'[' if !self.in_array && shape != JsonShape::Objects => {
                self.in_array = true;
                return Ok(false);
            }
            b']' if self.in_array && self.depth == 0 => {
                self.in_array = false;
                // What follows a member is not read.
                if shape != JsonShape::Array {
                    self.shape = None;
                }
                return Ok(!self.element.is_empty());
            }
            _ if self.depth == 0 && !self.in_array && (byte != b'{' || shape != JsonShape::Objects) => {
                return Err(self.not_users());
            }
            b'"' => self.in_string = true,
            b'[' | b'{' => self.depth += 1,
            b']' | b'}' => {
                let before = self.element.trim_ascii_end();
                if before.ends_with(b",") {
                    self.element.truncate(before.len() - 1);
                }
                self.element.push(byte);
                self.depth = self.depth.saturating_sub(1);
                return Ok(self.depth == 0);
            }
            _ => {}
        }
        self.element.push(byte);
        Ok(false)
    }

    fn not_users(&self) -> UserFileError {
        let line = self.line_ends + 1;
        bad_file(format!("is not a JSON array of objects (line {line})"))
    }
}
