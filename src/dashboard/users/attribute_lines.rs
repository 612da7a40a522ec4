//! The attributes of a user as lines of `name: value`. A text that a line would change is a JSON string.

use std::collections::BTreeMap;

use serde_json::{Deserializer, Value};

pub(crate) fn write(attributes: &BTreeMap<String, String>) -> String {
    let mut lines = Vec::new();
    for (name, value) in attributes {
        let name = if needs_quotes(name) || name.contains([':', '=']) {
            quoted(name)
        } else {
            name.clone()
        };
        let value = if needs_quotes(value) {
            quoted(value)
        } else {
            value.clone()
        };
        lines.push(format!("{name}: {value}"));
    }
    lines.join("\n")
}

fn needs_quotes(text: &str) -> bool {
    text.trim() != text || text.starts_with(['"', '{', '\u{feff}']) || text.contains(char::is_control)
}

fn quoted(text: &str) -> String {
    Value::from(text).to_string()
}

/// Reads lines, also with `=` as on the command line, or a JSON object. The error continues the label of the field.
pub(crate) fn read(text: &str) -> Result<BTreeMap<String, String>, String> {
    if text.trim_start().starts_with('{') {
        return serde_json::from_str(text)
            .map_err(|_| "must be lines of `name: value`, or a JSON object of texts".to_owned());
    }
    let mut attributes = BTreeMap::new();
    for (number, line) in (1..)
        .zip(portcullis_model::text::lines(text))
        .filter(|(_, line)| !line.trim().is_empty())
    {
        let (name, value) = read_line(line.trim()).ok_or_else(|| format!("line {number} is not `name: value`"))?;
        if attributes.insert(name, value).is_some() {
            return Err(format!("line {number} repeats a name"));
        }
    }
    Ok(attributes)
}

fn read_line(line: &str) -> Option<(String, String)> {
    let (name, value) = if line.starts_with('"') {
        let mut strings = Deserializer::from_str(line).into_iter::<String>();
        let name = strings.next()?.ok()?;
        (
            name,
            line.get(strings.byte_offset()..)?
                .trim_start()
                .strip_prefix([':', '='])?,
        )
    } else {
        line.split_once([':', '='])
            .map(|(name, value)| (name.trim_end().to_owned(), value))?
    };
    let value = value.trim();
    Some((name, serde_json::from_str(value).unwrap_or_else(|_| value.to_owned())))
}

#[cfg(test)]
mod tests {
    use super::{BTreeMap, read, write};

    proptest::proptest! {
        #[test]
        fn a_form_returns_every_attribute_unchanged(
            attributes in proptest::collection::btree_map("[a=:\"{ \\\\\n\r\t\u{85}\u{feff}]{1,4}", "[a=:\"{ \\\\\n\r\t\u{85}\u{feff}]{0,4}", 0..4)
        ) {
            proptest::prop_assert_eq!(read(&write(&attributes).replace('\n', "\r\n")), Ok(attributes));
        }
    }

    #[test]
    fn typed_lines_are_read_or_refused() {
        let expected =
            BTreeMap::from([("a", "1"), ("b", "\"x\": y")].map(|(name, value)| (name.to_owned(), value.to_owned())));
        assert_eq!(read("url=http://a").unwrap()["url"], "http://a");
        assert_eq!(read("a:1\n\n b : \"x\": y "), Ok(expected.clone()));
        assert_eq!(read(r#"{"a": "1", "b": "\"x\": y"}"#), Ok(expected));
        assert_eq!(read("a: 1\na: 2").unwrap_err(), "line 2 repeats a name");
        assert_eq!(read("a").unwrap_err(), "line 1 is not `name: value`");
    }
}
