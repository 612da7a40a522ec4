//! Reads one YAML document as JSON. Aliases are refused, because a few of them can stand for gigabytes.

use std::collections::HashMap;
use std::str::Chars;

use portcullis_model::text::with_line_feeds;
use serde_json::{Map, Value};
use yaml_rust2::parser::{Event, Parser};
use yaml_rust2::scanner::TScalarStyle;

use super::tabs::without_tabs_after_keys;

const NEEDS_QUOTES: &str = "aliases and tags are not supported: put a value that begins with `*`, `&` or `!` in quotes";
const KEY_IS_NO_TEXT: &str =
    "a key must be text; fill in a `{{ … }}`, and put another value that begins with `{` in quotes";
const KEY_WITHOUT_VALUE: &str =
    "a key has no value: write `[]` for an empty list, and put a value with a comma or a `#` in quotes";
/// The parser numbers anchors from 1.
const NO_ANCHOR: usize = 0;
const MAX_DEPTH: usize = 24;
/// Each value keeps its path, which contains the keys above it.
const MAX_PATH_BYTES: usize = 1024;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {why}")]
pub struct YamlError {
    pub line: usize,
    pub why: String,
}

#[derive(Debug, Default)]
pub struct Document {
    pub value: Value,
    /// The line of each value, by paths such as `authenticators[0].settings.server`.
    lines: HashMap<String, usize>,
    /// The key is the number of the line.
    comments: HashMap<usize, CommentedLine>,
}

#[derive(Debug)]
struct CommentedLine {
    content: String,
    /// The comment includes its `#`.
    comment: String,
}

/// The answer of [`Document::line_of`].
pub struct FoundLine<'a> {
    pub number: usize,
    /// The longest beginning of the wanted path that exists in the document.
    pub path: &'a str,
}

impl Document {
    /// The comment that directly follows the unquoted `value` at a path. Its author may have meant it as a part of the value.
    pub fn comment_after(&self, path: &str, value: &str) -> Option<&str> {
        let line = self.comments.get(self.lines.get(path)?)?;
        line.content.ends_with(value).then_some(&line.comment)
    }

    /// The line of the value at a path, or else of the nearest one around it.
    pub fn line_of<'a>(&self, path: &'a str) -> FoundLine<'a> {
        let ends = path.match_indices(['.', '[']).map(|(at, _)| at).chain([path.len()]);
        for end in ends.rev() {
            if let Some(path) = path.get(..end)
                && let Some(&number) = self.lines.get(path)
            {
                return FoundLine { number, path };
            }
        }
        FoundLine { number: 1, path: "" }
    }
}

const NO_BREAK_SPACES: [char; 2] = ['\u{a0}', '\u{202f}'];

/// An empty document is null.
pub fn read(text: &str) -> Result<Document, YamlError> {
    let text = with_line_feeds(text);
    let text = without_tabs_after_keys(&text);
    let document = parse(&text);
    // The lines of a block of text can have any character.
    let has_block = text
        .lines()
        .any(|line| line.trim_end().trim_end_matches(['-', '+']).ends_with(['|', '>']));
    match text.lines().position(has_misplaced_no_break_space) {
        Some(index) if document.is_err() || !has_block => Err(YamlError {
            line: index + 1,
            why: "found a no-break space: replace it with a plain one".into(),
        }),
        _ => document,
    }
}

/// Whether a line has a no-break space in its indentation, after its dash or after its key. YAML takes that for a letter.
fn has_misplaced_no_break_space(line: &str) -> bool {
    let content = line.trim_start_matches([' ', '-']);
    let is_of_key = |letter: char| letter.is_ascii_alphanumeric() || letter == '_';
    let after_key = content.trim_start_matches(is_of_key).strip_prefix(':');
    content.starts_with(NO_BREAK_SPACES) || after_key.is_some_and(|value| value.starts_with(NO_BREAK_SPACES))
}

fn parse(text: &str) -> Result<Document, YamlError> {
    let mut reader = Reader {
        parser: Parser::new_from_str(text),
        lines: HashMap::new(),
        line: 1,
    };
    let mut value = Value::Null;
    loop {
        match reader.next()? {
            Event::StreamEnd => {
                return Ok(Document {
                    value,
                    lines: reader.lines,
                    comments: comments(text),
                });
            }
            Event::StreamStart | Event::DocumentStart | Event::DocumentEnd | Event::Nothing => {}
            event => {
                let line = reader.line;
                match reader.value(event, "", 0)? {
                    Value::Null => {}
                    first if value.is_null() => value = first,
                    _ => {
                        return Err(YamlError {
                            line,
                            why: "a second document begins: put it into a file of its own".into(),
                        });
                    }
                }
            }
        }
    }
}

fn comments(text: &str) -> HashMap<usize, CommentedLine> {
    let mut comments = HashMap::new();
    for (number, line) in (1..).zip(text.lines()) {
        if let Some(start) = [" #", "\t#"].into_iter().filter_map(|mark| line.find(mark)).min() {
            let (content, comment) = line.split_at(start);
            let content = content.trim().to_owned();
            let comment = comment.trim().to_owned();
            comments.insert(number, CommentedLine { content, comment });
        }
    }
    comments
}

/// The errors of the parser have no kinds, only texts.
fn explain(error: &str) -> String {
    if ["anchor", " tag", "handle"].iter().any(|word| error.contains(word)) {
        return NEEDS_QUOTES.to_owned();
    }
    format!("invalid YAML: {error}")
}

struct Reader<'a> {
    parser: Parser<Chars<'a>>,
    lines: HashMap<String, usize>,
    /// The line of the last event.
    line: usize,
}

impl Reader<'_> {
    fn next(&mut self) -> Result<Event, YamlError> {
        let (event, place) = self.parser.next_token().map_err(|error| YamlError {
            line: error.marker().line(),
            why: explain(error.info()),
        })?;
        self.line = place.line();
        Ok(event)
    }

    fn error(&self, why: impl Into<String>) -> YamlError {
        YamlError {
            line: self.line,
            why: why.into(),
        }
    }

    fn value(&mut self, event: Event, path: &str, depth: usize) -> Result<Value, YamlError> {
        if depth > MAX_DEPTH || path.len() > MAX_PATH_BYTES {
            return Err(self.error(format!(
                "is nested deeper than {MAX_DEPTH} levels, or has keys of more than {MAX_PATH_BYTES} bytes"
            )));
        }
        self.lines.entry(path.to_owned()).or_insert(self.line);
        match event {
            Event::Scalar(text, TScalarStyle::Plain, anchor, _) if text.is_empty() && anchor != NO_ANCHOR => {
                Err(self.error(NEEDS_QUOTES))
            }
            Event::Scalar(text, TScalarStyle::Plain, _, None) => Ok(plain(text)),
            Event::Scalar(text, _, _, None) => Ok(text.into()),
            Event::SequenceStart(_, None) => self.list(path, depth),
            Event::MappingStart(_, None) => self.map(path, depth),
            _ => Err(self.error(NEEDS_QUOTES)),
        }
    }

    fn list(&mut self, path: &str, depth: usize) -> Result<Value, YamlError> {
        let mut items = Vec::new();
        loop {
            match self.next()? {
                Event::SequenceEnd => return Ok(items.into()),
                event => items.push(self.value(event, &format!("{path}[{}]", items.len()), depth + 1)?),
            }
        }
    }

    fn map(&mut self, path: &str, depth: usize) -> Result<Value, YamlError> {
        let mut fields = Map::new();
        loop {
            let key = match self.next()? {
                Event::MappingEnd => return Ok(fields.into()),
                Event::Scalar(key, ..) if fields.contains_key(&key) => {
                    return Err(self.error(format!("`{key}` is there twice")));
                }
                Event::Scalar(key, ..) => key,
                _ => return Err(self.error(KEY_IS_NO_TEXT)),
            };
            let path = if path.is_empty() {
                key.clone()
            } else {
                format!("{path}.{key}")
            };
            self.lines.insert(path.clone(), self.line);
            let line = self.line;
            let event = self.next()?;
            if matches!(&event, Event::Scalar(text, ..) if text.is_empty()) {
                // The parser places an empty value at the next token, which can be on a later line.
                self.line = line;
            }
            // In `{secret: a,b}`, the end of the secret would be such a key. So the error does not name it.
            if matches!(&event, Event::Scalar(text, TScalarStyle::Plain, NO_ANCHOR, None) if text.is_empty()) {
                return Err(self.error(KEY_WITHOUT_VALUE));
            }
            fields.insert(key, self.value(event, &path, depth + 1)?);
        }
    }
}

/// A number must be written as it is printed, so that the password `007` stays text.
pub(super) fn plain(text: String) -> Value {
    match text.as_str() {
        "" | "~" | "null" | "Null" | "NULL" => Value::Null,
        "true" | "True" | "TRUE" => true.into(),
        "false" | "False" | "FALSE" => false.into(),
        _ => match text.parse::<serde_json::Number>() {
            Ok(number) if number.to_string() == text => Value::Number(number),
            _ => Value::String(text),
        },
    }
}
