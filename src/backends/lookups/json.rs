//! Reads JSON strictly: duplicate names and deep nesting are refused. Parsers differ in which of two values they use, so another
//! system could read another token.

use std::borrow::Cow;
use std::cell::Cell;
use std::fmt;

use serde::de::{self, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;
use serde_json::{Map, Number, Value, from_slice};

/// How deep objects and lists may be nested. The outermost one counts too.
const MAX_DEPTH: usize = 16;

/// Why a text is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JsonError {
    NotAnObject,
    DuplicateName,
    TooDeep,
}

impl From<serde_json::Error> for JsonError {
    fn from(_: serde_json::Error) -> Self {
        Self::NotAnObject
    }
}

/// Reads a text that is one value.
pub(crate) fn value(text: &[u8]) -> Result<Value, JsonError> {
    let refusal = Cell::new(JsonError::NotAnObject);
    let reader = StrictValue {
        levels: MAX_DEPTH,
        refusal: &refusal,
    };
    let mut json = serde_json::Deserializer::from_slice(text);
    let Ok(value) = reader.deserialize(&mut json) else {
        // A text that is no JSON is reported as that, whatever its beginning has.
        from_slice::<&RawValue>(text)?;
        return Err(refusal.get());
    };
    json.end()?;
    Ok(value)
}

/// Reads a text that is one object.
pub(crate) fn object(text: &[u8]) -> Result<Map<String, Value>, JsonError> {
    match value(text)? {
        Value::Object(object) => Ok(object),
        _ => Err(JsonError::NotAnObject),
    }
}

/// Converts a number. Whole floats become integers.
pub(crate) fn number(number: f64) -> Option<Value> {
    let whole = number.to_string().parse::<i64>().ok().map(Value::from);
    whole.or_else(|| Number::from_f64(number).map(Value::Number))
}

/// The items of a list, or a single value.
pub(crate) fn as_list(value: &Value) -> &[Value] {
    match value {
        Value::Array(items) => items,
        value => std::slice::from_ref(value),
    }
}

/// The content of a string, or any other value as JSON.
pub(crate) fn to_text(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

/// Reads a value in one pass.
#[derive(Clone, Copy)]
struct StrictValue<'a> {
    /// How many levels the value may have.
    levels: usize,
    /// This cell gets the reason of an error, because serde passes on only its text.
    refusal: &'a Cell<JsonError>,
}

impl StrictValue<'_> {
    /// The reader for the values in a list or an object.
    fn nested<E: de::Error>(self) -> Result<Self, E> {
        match self.levels.checked_sub(1) {
            Some(levels) => Ok(Self { levels, ..self }),
            None => Err(self.refuse(JsonError::TooDeep)),
        }
    }

    fn refuse<E: de::Error>(self, why: JsonError) -> E {
        self.refusal.set(why);
        E::custom("refused")
    }
}

impl<'t> DeserializeSeed<'t> for StrictValue<'_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'t>>(self, deserializer: D) -> Result<Value, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'t> Visitor<'t> for StrictValue<'_> {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value")
    }

    fn visit_unit<E: de::Error>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E: de::Error>(self, value: bool) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_i64<E: de::Error>(self, value: i64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_u64<E: de::Error>(self, value: u64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_f64<E: de::Error>(self, value: f64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_str<E: de::Error>(self, value: &str) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_seq<A: SeqAccess<'t>>(self, mut items: A) -> Result<Value, A::Error> {
        let nested = self.nested::<A::Error>()?;
        let mut list = Vec::new();
        while let Some(item) = items.next_element_seed(nested)? {
            list.push(item);
        }
        Ok(Value::Array(list))
    }

    fn visit_map<A: MapAccess<'t>>(self, mut members: A) -> Result<Value, A::Error> {
        let nested = self.nested::<A::Error>()?;
        let mut object = Map::new();
        while let Some(name) = members.next_key::<String>()? {
            if object.insert(name, members.next_value_seed(nested)?).is_some() {
                return Err(self.refuse(JsonError::DuplicateName));
            }
        }
        Ok(Value::Object(object))
    }
}

/// Larger floats have lost digits (2⁵³).
const MAX_EXACT_FLOAT: f64 = 9_007_199_254_740_992.0;

/// Text, or the one way to write a number or a Boolean as text.
pub(crate) fn as_text(value: &Value) -> Option<Cow<'_, str>> {
    match value {
        Value::String(text) => Some(text.into()),
        Value::Number(number) if number.is_f64() => {
            let exact = number.as_f64().filter(|number| number.abs() < MAX_EXACT_FLOAT);
            exact.map(|number| number.to_string().into())
        }
        Value::Number(_) | Value::Bool(_) => Some(value.to_string().into()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{JsonError, MAX_DEPTH, object};

    #[test]
    fn an_object_is_read_as_serde_json_reads_it() {
        let text = r#"{"a": [1, -2, 2.5, true, null], "b": {"c": "\u00e9\n"}, "d": 18446744073709551616}"#;
        let expected: serde_json::Value = serde_json::from_str(text).unwrap();
        assert_eq!(json!(object(text.as_bytes()).unwrap()), expected);
    }

    #[test]
    fn duplicate_names_are_refused_at_any_depth_and_in_any_spelling() {
        for text in [
            r#"{"a": 1, "a": 1}"#,
            r#"{"x": [{"b": {"a": 1, "a": 2}}]}"#,
            r#"{"a": 1, "\u0061": 2}"#,
        ] {
            assert_eq!(object(text.as_bytes()), Err(JsonError::DuplicateName), "{text}");
        }
        assert!(object(br#"{"a": {"a": 1}, "A": 2}"#).is_ok());
    }

    #[test]
    fn nesting_is_limited() {
        let nested = |depth: usize| format!("{}{}", r#"{"a":"#.repeat(depth - 1) + "{", "}".repeat(depth));
        assert!(object(nested(MAX_DEPTH).as_bytes()).is_ok());
        assert_eq!(object(nested(MAX_DEPTH + 1).as_bytes()), Err(JsonError::TooDeep));
        let lists = format!("{{\"a\":{}{}}}", "[".repeat(100_000), "]".repeat(100_000));
        assert_eq!(object(lists.as_bytes()), Err(JsonError::TooDeep));
    }

    #[test]
    fn any_other_text_is_refused() {
        for text in [
            "",
            "1",
            "[]",
            "null",
            "{",
            "{} {}",
            "{}x",
            r#"{"a": 1, "a": 1"#,
            "\u{feff}{}",
            r#"{"a": 1e999}"#,
            r#"{"a": NaN}"#,
        ] {
            assert_eq!(object(text.as_bytes()), Err(JsonError::NotAnObject), "{text}");
        }
        assert_eq!(object(b"{\"a\": \"\xff\"}"), Err(JsonError::NotAnObject));
    }
}
