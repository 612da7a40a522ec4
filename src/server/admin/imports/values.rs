//! Reads the value of each type of column, from the text of a cell or from JSON.

use std::borrow::Cow;
use std::collections::BTreeMap;

use portcullis_backends::read_rules;
use portcullis_foreign::user_files::{UserState, is_null, means_never};
use portcullis_model::auth::{AclRule, Timestamp};
use portcullis_model::fields::Violation;
use portcullis_model::text::{TimeError, lines, non_empty, parse_time, parse_yes_no};
use serde_json::Value;

/// The value of a column, or the default and a violation.
pub(super) fn or_fault<T: Default>(column: &str, value: Result<T, impl ToString>, faults: &mut Vec<Violation>) -> T {
    value.unwrap_or_else(|why| {
        faults.push(Violation::new(column, why.to_string()));
        T::default()
    })
}

/// Whether a cell has no value. This does not suit names and passwords, which can be any text.
pub(super) fn is_missing(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::String(text) => text.is_empty() || is_null(text),
        _ => false,
    }
}

/// Empty text and `null` mean that there is no value.
pub(super) fn text(value: Value) -> Result<Option<String>, &'static str> {
    match value {
        Value::Null => Ok(None),
        Value::String(text) => Ok(non_empty(text)),
        Value::Number(number) if !number.is_f64() => Ok(Some(number.to_string())),
        _ => Err("must be text"),
    }
}

/// A scalar as text, for the columns that JSON files have as numbers or as text.
fn scalar(value: &Value) -> Option<Cow<'_, str>> {
    if is_missing(value) {
        return Some("".into());
    }
    match value {
        Value::Bool(flag) => Some(if *flag { "true" } else { "false" }.into()),
        Value::Number(number) => Some(number.to_string().into()),
        Value::String(text) => Some(text.trim().into()),
        // The extended JSON of `mongoexport`.
        Value::Object(members) if members.len() == 1 => {
            let is_wrapper = |name: &str| name == "$date" || name.starts_with("$number");
            let (_, wrapped) = members.iter().find(|(name, _)| is_wrapper(name))?;
            scalar(wrapped)
        }
        _ => None,
    }
}

fn is_blank(value: &Value) -> bool {
    scalar(value).is_some_and(|text| text.is_empty())
}

pub(super) fn flag(value: &Value) -> Result<bool, &'static str> {
    let flag = scalar(value).and_then(|text| {
        if text.is_empty() {
            Some(false)
        } else {
            parse_yes_no(&text)
        }
    });
    flag.ok_or("must be true or false, yes or no, 1 or 0")
}

/// An empty cell is refused: it can mean "no" as well as "as usual".
pub(super) fn enabled(value: &Value) -> Result<bool, &'static str> {
    if is_blank(value) {
        return Err("is empty, which can mean yes or no: write one of them");
    }
    match value.as_str().and_then(UserState::of) {
        Some(state) => Ok(state == UserState::Active),
        None => {
            flag(value).map_err(|_| "must be true or false, yes or no, 1 or 0, or a state such as active or disabled")
        }
    }
}

/// `Active` is refused, because it can describe the user or its lock.
pub(super) fn disabled(value: &Value) -> Result<bool, &'static str> {
    flag(value).or_else(|why| match value.as_str().and_then(UserState::of) {
        Some(UserState::Blocked) => Ok(true),
        Some(UserState::Active) => {
            Err("can describe the user or its lock: a column of states needs the meaning `enabled`")
        }
        None => Err(why),
    })
}

pub(super) fn number(value: &Value) -> Result<Option<u32>, &'static str> {
    let expected = "must be a whole number or empty";
    let text = scalar(value).ok_or(expected)?;
    if text.is_empty() {
        return Ok(None);
    }
    let digits = text.strip_suffix(".0").unwrap_or(&text);
    digits.parse().map(Some).map_err(|_| expected)
}

pub(super) fn time(value: &Value) -> Result<Option<Timestamp>, TimeError> {
    let text = scalar(value).ok_or(TimeError::Unknown)?;
    if text.is_empty() || means_never(&text) {
        return Ok(None);
    }
    // Windows PowerShell writes `/Date(MILLISECONDS)/`.
    let millis = text.strip_prefix("/Date(").and_then(|rest| rest.strip_suffix(")/"));
    let time = parse_time(millis.unwrap_or(&text))?;
    let millis = u64::try_from(time.as_millisecond()).map_err(|_| TimeError::Range)?;
    Ok(Some(Timestamp(millis)))
}

/// The value of one attribute; empty if it has none.
pub(super) fn attribute(value: &Value) -> Result<String, &'static str> {
    scalar(value).map(Cow::into_owned).ok_or("must be text")
}

/// Reads `site=east; floor=2`.
fn attribute_pairs(text: &str) -> Option<BTreeMap<String, String>> {
    let pair = |part: &str| {
        let (name, value) = part.split_once('=')?;
        Some((name.trim().to_owned(), value.trim().to_owned()))
    };
    let parts = text.split([',', ';', '\n']).filter(|part| !part.trim().is_empty());
    parts.map(pair).collect()
}

/// Reads a JSON object. A table has its text, or pairs of names and values.
pub(super) fn attributes(value: Value) -> Result<BTreeMap<String, String>, &'static str> {
    if is_blank(&value) {
        return Ok(BTreeMap::new());
    }
    let read = match value {
        Value::String(text) if text.trim_start().starts_with('{') => serde_json::from_str(&text).ok(),
        Value::String(text) => attribute_pairs(&text),
        other => serde_json::from_value(other).ok(),
    };
    read.ok_or("must be a JSON object whose values are text, or pairs such as `region=east; floor=2`")
}

/// Reads a JSON list, or names with commas or semicolons between them.
pub(super) fn groups(value: Value) -> Result<Vec<String>, &'static str> {
    if is_blank(&value) {
        return Ok(Vec::new());
    }
    let read = match value {
        Value::String(text) if text.trim_start().starts_with('[') => serde_json::from_str(&text),
        Value::String(text) => {
            return Ok(text
                .split([',', ';', '\n'])
                .map(str::trim)
                .filter(|name| !name.is_empty())
                .map(str::to_owned)
                .collect());
        }
        other => serde_json::from_value(other),
    };
    read.map_err(|_| "must be a JSON list of names, or names with commas between them")
}

/// Reads EMQX's list of rules. A table has its JSON text, or a rule on each line.
pub(super) fn rules(value: Value) -> Result<Vec<AclRule>, &'static str> {
    let expected = "must be a JSON list of rules, or rules such as `allow publish a/#`, one on each line";
    if is_blank(&value) {
        return Ok(Vec::new());
    }
    let json = match value {
        Value::String(text) if !text.trim_start().starts_with(['[', '{']) => {
            let rules = lines(&text).filter(|line| !line.trim().is_empty());
            return rules.map(|rule| rule.parse().map_err(|_| expected)).collect();
        }
        Value::String(text) => serde_json::from_str(&text).map_err(|_| expected)?,
        other => other,
    };
    let Value::Object(members) = &json else {
        return read_rules(&json);
    };
    // An object of topics by action denies all others, so nothing else may be taken for one.
    if members.contains_key("permission") {
        read_rules(&Value::Array(vec![json]))
    } else if members
        .keys()
        .all(|name| ["pub", "sub", "all"].contains(&name.as_str()))
    {
        read_rules(&json)
    } else {
        Err("must be a list of rules, one rule with its `permission`, or an object with only `pub`, `sub` and `all`")
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{Timestamp, attributes, enabled, flag, number, rules, time};

    #[test]
    fn a_flag_is_a_clear_word_and_only_enabled_must_have_one() {
        for value in [json!("true"), json!("Yes"), json!("t"), json!(1), json!(true)] {
            assert_eq!((flag(&value), enabled(&value)), (Ok(true), Ok(true)));
        }
        for value in [json!(""), json!(null), json!("NULL"), json!("\\N")] {
            assert_eq!((flag(&value), enabled(&value).ok()), (Ok(false), None));
        }
        for value in [json!("x"), json!("2"), json!([])] {
            assert!(flag(&value).is_err(), "{value}");
        }
    }

    #[test]
    fn a_number_is_whole_or_missing() {
        for value in [json!("4096"), json!(4096.0), json!({"$numberInt": "4096"})] {
            assert_eq!(number(&value), Ok(Some(4096)));
        }
        assert_eq!((number(&json!("")), number(&json!(null))), (Ok(None), Ok(None)));
        for value in [json!("-1"), json!("4e3"), json!("4294967296"), json!(true), json!(1.5)] {
            assert!(number(&value).is_err(), "{value}");
        }
    }

    #[test]
    fn a_time_is_read_as_programs_write_it() {
        for value in [
            json!("2023-11-15T00:13:20.123+02:00"),
            json!(1_700_000_000_123_u64),
            json!("1700000000.123"),
            json!({"$date": "2023-11-14T22:13:20.123Z"}),
            json!({"$date": {"$numberLong": "1700000000123"}}),
            json!("/Date(1700000000123)/"),
        ] {
            assert_eq!(time(&value), Ok(Some(Timestamp(1_700_000_000_123))), "{value}");
        }
        for value in [json!(""), json!(null), json!("NULL"), json!("Never"), json!("infinity")] {
            assert_eq!(time(&value), Ok(None));
        }
        for value in [json!("soon"), json!(0), json!("3/4/2031"), json!(true), json!(u64::MAX)] {
            assert!(time(&value).is_err(), "{value}");
        }
    }

    #[test]
    fn attributes_are_an_object_of_text_and_are_never_quoted() {
        let read = attributes(json!(r#"{"tenant": "a, b", "role": ""}"#)).unwrap();
        assert_eq!((read.len(), read["tenant"].as_str()), (2, "a, b"));
        assert_eq!(attributes(json!({"tenant": "a"})).unwrap()["tenant"], "a");
        assert!(attributes(json!("")).unwrap().is_empty());
        for value in [json!("{"), json!("[]"), json!({"n": 1}), json!("hunter2")] {
            assert!(!attributes(value).unwrap_err().contains("hunter2"));
        }
    }

    #[test]
    fn a_single_rule_is_not_taken_for_topics_by_action() {
        let rule = json!({"permission": "allow", "action": "publish", "topic": "a/#"});
        let expected = rules(json!([rule])).unwrap();
        assert_eq!(expected.len(), 1);
        for value in [json!(rule.to_string()), rule, json!("allow publish a/#\n")] {
            assert_eq!(rules(value).unwrap(), expected);
        }
        assert_eq!(rules(json!({"pub": ["a/#"]})).unwrap().len(), 4);
        assert!(rules(json!({"publish": ["a/#"]})).is_err());
    }
}
