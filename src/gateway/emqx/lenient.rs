//! Values that EMQX also takes as text.

use serde::Deserialize;
use serde_json::Value;

#[derive(Clone, Copy, Deserialize)]
#[serde(try_from = "Value")]
pub(super) struct SentFlag(pub(super) bool);

impl TryFrom<Value> for SentFlag {
    type Error = &'static str;

    fn try_from(value: Value) -> Result<Self, Self::Error> {
        let flag = match value {
            Value::String(text) => text.parse().ok(),
            other => other.as_bool(),
        };
        flag.map(Self).ok_or("must be true or false")
    }
}

/// Reads a list of levels, one level, or text such as `0,1`.
pub(super) fn qos_levels(sent: &Value) -> Option<Vec<u32>> {
    match sent {
        Value::Array(items) => {
            let levels: Option<Vec<_>> = items.iter().map(qos_levels).collect();
            Some(levels?.concat())
        }
        Value::String(text) => text.split(',').map(|level| level.trim().parse().ok()).collect(),
        number => Some(vec![number.as_u64()?.try_into().ok()?]),
    }
}
