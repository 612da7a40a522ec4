//! Fields with names and values, such as a body, headers or claims: JSON, or lines with `name: value`.

use portcullis_model::text::{JsonError, Syntax, has_repeated_name, lines, parse_json};
use serde_json::{Map, Value};

const USE_JSON: &str = r#"Write all of it as JSON, such as `{"name": "value"}`"#;

/// Reads JSON. Errors contain nothing of the text, which can be secret.
pub(super) fn read_json(text: &str) -> Result<Value, String> {
    match parse_json(text) {
        Ok(value) if has_repeated_name(text, &value) => Err("has a name twice".to_owned()),
        Ok(value) => Ok(value),
        Err(JsonError::OtherSyntax(Syntax::Hocon | Syntax::Yaml)) => {
            Err(r#"is not valid JSON: write names and texts in double quotes, such as `{"name": "value"}`"#.to_owned())
        }
        Err(error) if has_bare_placeholder(text) => Err(format!("{error}. Put placeholders in double quotes")),
        Err(error) => Err(error.to_string()),
    }
}

fn has_bare_placeholder(text: &str) -> bool {
    text.split("\":")
        .skip(1)
        .any(|value| value.trim_start().starts_with("${"))
}

/// Reads JSON or lines. Lines that can mean several things are refused.
pub(super) fn read_object(text: &str) -> Result<Value, String> {
    let start = text.trim_start_matches('\u{feff}').trim_start();
    if start.starts_with(['{', '[', '/', '#']) {
        return read_json(text);
    }
    let mut object = Map::new();
    let mut parent_indent = None;
    for (number, line) in (1..).zip(lines(text)).filter(|(_, line)| !line.trim().is_empty()) {
        let indent = line.len() - line.trim_start().len();
        if parent_indent.is_some_and(|parent| indent > parent) {
            return Err(format!("line {number} looks nested. {USE_JSON}"));
        }
        let (name, value) = read_line(line.trim()).map_err(|why| format!("line {number} {why}. {USE_JSON}"))?;
        if object.insert(name.to_owned(), value.into()).is_some() {
            return Err(format!("line {number} repeats a name"));
        }
        parent_indent = value.is_empty().then_some(indent);
    }
    Ok(Value::Object(object))
}

fn read_line(line: &str) -> Result<(&str, &str), &'static str> {
    const QUOTES: [char; 5] = ['"', '\'', '“', '„', '‘'];
    let (name, rest) = line.split_once(':').ok_or("is not `name: value`")?;
    let name = name.trim();
    let value = rest.trim();
    let is_word = |letter: char| letter.is_alphanumeric() || "_-".contains(letter);
    let begins_a_pair = |part: &str| {
        let after_name = part.trim_start().trim_start_matches(is_word);
        after_name.starts_with(':') && !after_name.starts_with("://")
    };
    if name.is_empty() || name.contains(['=', '{', '}']) || name.starts_with(['#', '/', '-']) {
        Err("is not `name: value`")
    } else if name.contains(QUOTES) || value.starts_with(QUOTES) || value.starts_with(['{', '[']) {
        Err("has quotes or brackets, which may or may not belong to the value")
    } else if rest.starts_with("//") || !rest.starts_with(' ') && rest.contains(": ") {
        Err("does not show where the name ends")
    } else if value.ends_with([',', ';']) || value.split([',', ';']).skip(1).any(begins_a_pair) {
        Err("seems to separate values with a comma or semicolon")
    } else {
        Ok((name, value))
    }
}

/// The values of those lines that are valid on their own.
pub(super) fn valid_lines(text: &str) -> impl Iterator<Item = (&str, &str)> {
    lines(text).filter_map(|line| read_line(line.trim()).ok())
}

pub(super) fn as_json(value: &Value) -> String {
    serde_json::to_string_pretty(value).unwrap_or_default()
}

/// Lines with `name: value` if they are read back as the same object, otherwise JSON.
pub(super) fn as_lines(object: &Value) -> String {
    let line = |(name, value): (&String, &Value)| format!("{name}: {}", value.as_str().unwrap_or_default());
    let lines: Vec<_> = object.as_object().into_iter().flatten().map(line).collect();
    let text = lines.join("\n");
    if read_object(&text).as_ref() == Ok(object) {
        text
    } else {
        as_json(object)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{as_lines, read_object};

    #[test]
    fn json_and_lines_give_the_same_object() {
        for text in [
            r#"{"username": "${username}", "url": "http://a/b, http://c"}"#,
            "\u{feff}\r\n  {\r\n \"username\":\"${username}\",\r\n \"url\" : \"http://a/b, http://c\", // where: here\r\n}\r\n",
            "// a: b\n{\"username\": \"${username}\", \"url\": \"http://a/b, http://c\"}",
            "username: ${username}\nurl: http://a/b, http://c",
            "\r\n  username:${username}  \r\n\r\n  url : http://a/b, http://c\r\n",
        ] {
            let expected = json!({"username": "${username}", "url": "http://a/b, http://c"});
            assert_eq!(read_object(text), Ok(expected), "{text}");
        }
        let escaped = json!({"a\":": "\\", "b": {"c": ["\":"]}});
        assert_eq!(read_object(&escaped.to_string()), Ok(escaped));
    }

    #[test]
    fn ambiguous_text_is_refused_and_not_repeated() {
        for (text, why) in [
            (r#"{"a": "hunter2""#, "not valid JSON"),
            (r#"{a: "hunter2"}"#, "key must be a string"),
            ("{'a': 'hunter2'}", "double quote"),
            ("{“a”: “hunter2”}", "double quote"),
            (r#"{"a": ${hunter2}}"#, "placeholders in double quotes"),
            (r#"{"a": "hunter2"} {"b": "c"}"#, "not valid JSON"),
            (r#"{"a": "hunter2", /* again */ "\u0061": "b"}"#, "a name twice"),
            ("a: hunter2\na: b", "line 2 repeats"),
            (r#""a": "hunter2""#, "quotes"),
            (r#"a: "hunter2""#, "quotes"),
            ("a: [hunter2]", "brackets"),
            (r#"body = {"a": "hunter2"}"#, "is not `name: value`"),
            ("a=hunter2&b=http://c", "is not `name: value`"),
            ("- a: hunter2", "is not `name: value`"),
            (": hunter2", "is not `name: value`"),
            ("a: b\nhunter2", "line 2 is not"),
            ("a: hunter2, b: c", "comma"),
            ("a: hunter2,\nb: c", "comma"),
            ("a:\n  b: hunter2", "line 2 looks nested"),
            ("https://example.com/role: hunter2", "where the name ends"),
            ("cognito:groups: hunter2", "where the name ends"),
        ] {
            let error = read_object(text).unwrap_err();
            assert!(error.contains(why) && !error.contains("hunter2"), "{text}: {error}");
        }
    }

    #[test]
    fn shown_text_is_read_back_as_the_same_object() {
        assert_eq!(as_lines(&json!({"a": "b", "c": ""})), "a: b\nc: ");
        for object in [
            json!({"a": " b"}),
            json!({"a": "\"b\""}),
            json!({"a: b": "c"}),
            json!({"a": "b\nc: d"}),
        ] {
            assert_eq!(read_object(&as_lines(&object)), Ok(object));
        }
    }
}
