//! Reads JSON as Mosquitto does, which ignores the letter case of keys.

use serde::de::DeserializeOwned;
use serde_json::Value;
use serde_json::value::RawValue;

/// Parses an object into a type whose fields are in lower case. The error has the fields, so that the caller can name the object.
pub(super) fn parse_ignoring_case<T: DeserializeOwned>(item: &RawValue) -> Result<T, Value> {
    let json = with_lowercase_keys(item.get());
    serde_json::from_slice(&json).map_err(|_| serde_json::from_slice(&json).unwrap_or_default())
}

/// This function works on the text, because a `Value` would hide a key that is there twice.
fn with_lowercase_keys(json: &str) -> Vec<u8> {
    let mut result = json.as_bytes().to_vec();
    let mut string_start = 0;
    let mut is_in_string = false;
    let mut is_escaped = false;
    for (at, byte) in json.bytes().enumerate() {
        if is_in_string {
            is_in_string = is_escaped || byte != b'"';
            is_escaped = !is_escaped && byte == b'\\';
        } else if byte == b'"' {
            is_in_string = true;
            string_start = at;
        } else if byte == b':'
            && let Some(key) = result.get_mut(string_start..at)
        {
            key.make_ascii_lowercase();
        }
    }
    result
}
