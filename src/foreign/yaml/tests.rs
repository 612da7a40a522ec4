//! Tests of the reader and the writer.

use serde_json::json;

use super::{read, write};

#[test]
fn every_text_is_read_as_it_was_written() {
    let pieces = [
        "a", " ", "\n", "#", ":", "- ", "\"", "'", "\\", "*", "&", "!", "{", "[", "|", "%", "\t", "\r", "é", "\u{85}",
        "\0", "1", "true", "null", "---", "${x}", "?", ",", "\u{a0}",
    ];
    for one in pieces {
        for two in pieces {
            for three in pieces {
                let text = format!("{one}{two}{three}");
                let value = json!({&text: [text, {"key": text, "empty": [], "n": 1.5}], "last": text});
                assert_eq!(read(&write(&value)).map(|read| read.value), Ok(value));
            }
        }
    }
}

#[test]
fn lines_with_letters_of_any_language_stay_lines() {
    assert_eq!(write(&json!({"rules": "zoë\n水\n"})), "rules: |\n  zoë\n  水\n");
}

#[test]
fn values_know_their_lines_and_passwords_stay_text() {
    let document = read("# note\r\nlist:\r\n  - a: 007\r\n    b:\r\n      c: 1e3\r\n  - no\r\n").unwrap();
    assert_eq!(document.value, json!({"list": [{"a": "007", "b": {"c": "1e3"}}, "no"]}));
    let lines = ["list[0].b.c", "list[0].b.absent", "list[1]", "other"].map(|path| document.line_of(path).number);
    assert_eq!(lines, [5, 4, 6, 1]);
}

#[test]
fn what_would_be_misread_or_explode_is_refused_with_its_line() {
    for (text, line, why) in [
        ("a: 1\nb: 2\na: 3", 3, "twice"),
        ("a: 1\nb: {secret: abc,def}", 2, "no value"),
        ("a:\u{a0}1\nb: 2", 1, "no-break space"),
        ("a:\n\u{a0}\u{a0}b: 2", 2, "no-break space"),
        ("a:\n  -\u{a0}b", 2, "no-break space"),
        ("a: &x [1]\nb: *x", 2, "aliases"),
        ("a: !clientid.startsWith('x')\nb: 1", 1, "`!` in quotes"),
        ("a: !clientid.startsWith(\"x\")\nb: 1", 1, "`!` in quotes"),
        ("a: !(x == 1)\nb: 1", 1, "`!` in quotes"),
        ("a: ******\nb: 1", 1, "`!` in quotes"),
        ("a: &secret\nb: 1", 1, "`!` in quotes"),
        ("a: {{ .Values.a }}", 1, "fill in"),
        ("a: 1\n---\nb: 2", 3, "second document"),
        ("a:\n  b: 1\n c: 2", 3, "invalid YAML"),
        (&"- ".repeat(100_000), 1, "nested"),
        (&"[".repeat(100_000), 1, ""),
    ] {
        let error = read(text).unwrap_err();
        assert!(error.line == line && error.why.contains(why), "{error}");
    }
}

#[test]
fn a_tab_can_follow_a_key_and_stays_inside_of_a_value() {
    let document = read("é:\tone\r\nb: |\r\n  é:\ty\r\nc:\t\t'x:\ty'\r\nd:\t{e:\t-1}").unwrap();
    assert_eq!(
        document.value,
        json!({"é": "one", "b": "é:\ty\n", "c": "x:\ty", "d": {"e": -1}})
    );
}
