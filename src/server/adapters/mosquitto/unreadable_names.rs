//! Names in a poll that are not UTF-8.
//!
//! Before 2.0.16, Mosquitto takes any bytes of a certificate as a user name, and the plugins up to 0.3.0 write them into their JSON.
//! Such a client has no rights. It must not keep the other clients of the poll from being checked.

use crate::adapters::call::CallResult;
use crate::adapters::messages::RequestFields;

/// Stands for the invalid bytes. No name has it, because a text of C ends there.
const MARK: char = '\0';
const MARK_IN_JSON: &str = "\\u0000";

pub(super) fn parse_poll(body: &[u8]) -> CallResult<RequestFields> {
    let mut text = String::with_capacity(body.len());
    for chunk in body.utf8_chunks() {
        text.push_str(chunk.valid());
        if !chunk.invalid().is_empty() {
            text.push_str(MARK_IN_JSON);
        }
    }
    RequestFields::parse(text.as_bytes())
}

/// Whether a client of a poll has such a name.
pub(super) fn has_any(client: &RequestFields) -> bool {
    let mut texts = client.0.values().filter_map(|value| value.as_str());
    texts.any(|text| text.contains(MARK))
}
