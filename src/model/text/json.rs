//! JSON as people write it, with comments and trailing commas, and the names of syntaxes that look like it.

use std::fmt;
use std::io::Read as _;

use json_comments::StripComments;
use serde_json::Value;
use zeroize::Zeroizing;

use super::lines::{lines, with_line_feeds};

/// A syntax of settings files that is not JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Syntax {
    /// The syntax of `emqx.conf`.
    Hocon,
    Yaml,
    /// The syntax of `acl.conf`.
    ErlangTerms,
    Xml,
}

impl fmt::Display for Syntax {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Hocon => "HOCON (the syntax of `emqx.conf`)",
            Self::Yaml => "YAML",
            Self::ErlangTerms => "Erlang terms (the syntax of `acl.conf`)",
            Self::Xml => "XML or HTML",
        })
    }
}

/// Why a text is not JSON. The message follows the name of the input.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JsonError {
    #[error("is empty")]
    Empty,
    #[error("is written in {0}, not in JSON")]
    OtherSyntax(Syntax),
    #[error("is not valid JSON: {why} at line {line} column {column}")]
    Invalid { why: String, line: usize, column: usize },
}

/// Parses JSON that may have comments (`//`, `/* */`, `#`) and commas before `}` and `]`.
pub fn parse_json(text: &str) -> Result<Value, JsonError> {
    let text = with_line_feeds(text.trim_start_matches('\u{feff}'));
    let mut json = without_comments(&text);
    if json.trim_ascii().is_empty() {
        return Err(JsonError::Empty);
    }
    blank_trailing_commas(&mut json);
    // For a `Value`, serde_json has only errors of syntax, and their texts are fixed.
    serde_json::from_slice(&json).map_err(|error| explain(&text, &error))
}

/// Names the likely mistake behind an error of the parser.
fn explain(text: &str, error: &serde_json::Error) -> JsonError {
    if let Some(syntax) = other_syntax(text) {
        return JsonError::OtherSyntax(syntax);
    }
    let line = error.line();
    let column = error.column();
    let faulty = text.split('\n').nth(line.saturating_sub(1));
    let faulty = faulty.and_then(|faulty| faulty.get(column.saturating_sub(1)..)?.chars().next());
    let message = error.to_string();
    let why = match faulty {
        Some('\'' | '“' | '”' | '„' | '‘' | '’') => "expected a straight double quote",
        Some('`') => "found a fence of Markdown",
        Some('\u{a0}') => "found a no-break space",
        _ => message.split(" at line ").next().unwrap_or_default(),
    };
    let why = why.to_owned();
    JsonError::Invalid { why, line, column }
}

/// Whether an object in `text` has a name twice, so that the `parsed` text has lost a value.
pub fn has_repeated_name(text: &str, parsed: &Value) -> bool {
    fn members(value: &Value) -> usize {
        match value {
            Value::Object(object) => object.len() + object.values().map(members).sum::<usize>(),
            Value::Array(items) => items.iter().map(members).sum(),
            _ => 0,
        }
    }
    // Without escapes, every other part between quotes is outside the strings. There, each member has one colon.
    let json = without_comments(&with_line_feeds(text));
    let json = Zeroizing::new(String::from_utf8_lossy(&json).replace("\\\\", "").replace("\\\"", ""));
    let colons = json.split('"').step_by(2).map(|part| part.matches(':').count());
    colons.sum::<usize>() > members(parsed)
}

/// Replaces comments with spaces, so that all positions stay.
fn without_comments(text: &str) -> Zeroizing<Vec<u8>> {
    let mut json = Zeroizing::new(Vec::new());
    let mut stripped = StripComments::new(text.as_bytes());
    let mut byte = [0];
    for original in text.bytes() {
        if stripped.read_exact(&mut byte).is_err() {
            break;
        }
        json.extend(if original == b'\n' { [original] } else { byte });
    }
    if json.len() < text.len() || stripped.read(&mut byte).is_err() {
        // A stray `/`, or a comment or string without its end. The parser reports it at this place.
        json.pop();
        json.push(b'/');
    }
    json
}

fn blank_trailing_commas(json: &mut [u8]) {
    let mut in_string = false;
    let mut is_escaped = false;
    let mut comma: Option<&mut u8> = None;
    for byte in json {
        let current = *byte;
        if in_string {
            in_string = is_escaped || current != b'"';
            is_escaped = !is_escaped && current == b'\\';
        } else if current == b',' {
            comma = Some(byte);
        } else if !current.is_ascii_whitespace() {
            in_string = current == b'"';
            if let Some(comma) = comma.take()
                && matches!(current, b'}' | b']')
            {
                *comma = b' ';
            }
        }
    }
}

/// Recognises a syntax by the first words of a text. `None` for JSON, tables and unknown text.
pub fn other_syntax(text: &str) -> Option<Syntax> {
    let is_content = |line: &&str| !line.is_empty() && !line.starts_with(['#', '%']) && !line.starts_with("//");
    let start: Vec<_> = lines(text).map(str::trim).filter(is_content).take(4).collect();
    let start = start.join("\n");
    if start.starts_with('<') {
        return Some(Syntax::Xml);
    }
    if start.starts_with("---\n") {
        return Some(Syntax::Yaml);
    }
    let inner = start.trim_start_matches(['[', '{', ' ', '\n']);
    let is_nested = inner.len() < start.len();
    let inner = inner.strip_prefix("- ").unwrap_or(inner);
    let after_name = inner.trim_start_matches(|letter: char| letter.is_ascii_alphanumeric() || "_.-".contains(letter));
    if !inner.starts_with(|letter: char| letter.is_ascii_lowercase()) {
        return None;
    }
    match after_name.trim_start_matches([' ', '\t']).as_bytes() {
        [b'=' | b'{', ..] => Some(Syntax::Hocon),
        [b',', ..] if is_nested => Some(Syntax::ErlangTerms),
        [b':', b' ', b'{' | b'[', ..] if !is_nested => Some(Syntax::Hocon),
        [b':', b' ' | b'\n', ..] if !is_nested => Some(Syntax::Yaml),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn comments_and_trailing_commas_are_ignored_outside_strings() {
        let text = "// für\r{ # one\r\"a\": \"x,] // \\\",}\", /* two\r*/ \"b\": [1, 2, ], // three\r}";
        assert_eq!(parse_json(text), Ok(json!({"a": "x,] // \",}", "b": [1, 2]})));
    }

    #[test]
    fn errors_give_the_place_but_not_the_content() {
        for (text, expected) in [
            ("/* a\nb */ {\"a\":\n  s3cret}", "expected value at line 3 column 3"),
            ("{\"a\": 's3cret'}", "straight double quote at line 1 column 7"),
            ("{\"a\": “s3cret”}", "straight double quote"),
            ("{\"a\": \"s3cret", "EOF while parsing a string"),
            ("{\"a\": /s3cret}", "expected value at line 1 column 7"),
            ("{} /* s3cret", "trailing characters"),
            (" // s3cret\n", "is empty"),
            ("# EMQX\nauthentication = [{\n password = s3cret }]", "HOCON"),
            ("{\n  password = s3cret\n}", "HOCON"),
            ("mechanism: jwt\nsecret: s3cret", "YAML"),
            ("%% rules\n{allow, {user, \"s3cret\"}, all}.", "Erlang terms"),
        ] {
            let error = parse_json(text).unwrap_err().to_string();
            assert!(error.contains(expected) && !error.contains("s3cret"), "{text}: {error}");
        }
    }

    #[test]
    fn tables_and_rules_are_no_other_syntax() {
        for text in [
            "user_id,password",
            "anna:$7$101$x",
            "allow all a/b qos=1",
            "[{\"a\": 1}]",
            "",
        ] {
            assert_eq!(other_syntax(text), None, "{text}");
        }
    }
}
