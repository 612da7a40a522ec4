//! Durations: `5s`, `250ms`, `1m30s`, or a number of seconds.

use std::borrow::Cow;
use std::ops::Deref;
use std::time::Duration;

use jiff::SpanRelativeTo;
use jiff::fmt::friendly::SpanParser;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::de::{Deserialize, Deserializer, Error as _};
use serde::ser::{Serialize, Serializer};
use serde_json::Value;

use super::schema::KEEPS_SECRETS;

/// Writes a duration in the largest unit that loses nothing, such as `7d` or `90m`.
pub fn exact_duration(duration: Duration) -> String {
    let millis = duration.as_millis();
    let units = [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1000)];
    match units.into_iter().find(|(_, size)| millis.is_multiple_of(*size)) {
        _ if millis == 0 => "0s".to_owned(),
        Some((unit, size)) => format!("{}{unit}", millis / size),
        None => format!("{millis}ms"),
    }
}

/// Writes a duration in the largest unit of which it has at least two, and drops the rest.
pub fn rough_duration(duration: Duration) -> String {
    let seconds = duration.as_secs();
    let units = [("d", 86_400), ("h", 3600), ("m", 60)];
    let (unit, size) = units
        .into_iter()
        .find(|(_, size)| seconds >= 2 * size)
        .unwrap_or(("s", 1));
    format!("{}{unit}", seconds / size)
}

/// Reads `5s`, `250ms`, `1.5h`, `1m30s`, `1m 30s` or `2d`. Units go from large to small, and a day has 24 hours.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    let span = SpanParser::new().parse_span(text);
    let duration = span.and_then(|span| span.to_duration(SpanRelativeTo::days_are_24_hours()));
    let duration = duration.and_then(Duration::try_from);
    duration.map_err(|_| format!("must be a duration such as `5s`, `250ms`, `1m30s` or `1h`, not `{text}`"))
}

/// A duration from `MIN` to `MAX` milliseconds; `DEFAULT` if none is given. A number without a unit counts `UNIT` milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BoundedDuration<const MIN: u64, const MAX: u64, const DEFAULT: u64 = 0, const UNIT: u64 = 1000>(Duration);

impl<const MIN: u64, const MAX: u64, const DEFAULT: u64, const UNIT: u64> Default
    for BoundedDuration<MIN, MAX, DEFAULT, UNIT>
{
    fn default() -> Self {
        Self(Duration::from_millis(DEFAULT))
    }
}

impl<const MIN: u64, const MAX: u64, const DEFAULT: u64, const UNIT: u64> Deref
    for BoundedDuration<MIN, MAX, DEFAULT, UNIT>
{
    type Target = Duration;

    fn deref(&self) -> &Duration {
        &self.0
    }
}

impl<'de, const MIN: u64, const MAX: u64, const DEFAULT: u64, const UNIT: u64> Deserialize<'de>
    for BoundedDuration<MIN, MAX, DEFAULT, UNIT>
{
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let given = Value::deserialize(deserializer)?;
        let number = match &given {
            Value::String(text) => text.parse().ok(),
            other => other.as_f64(),
        };
        let duration = match number {
            Some(number) => Duration::try_from_secs_f64(number * Duration::from_millis(UNIT).as_secs_f64()).ok(),
            None => given.as_str().and_then(|text| parse_duration(text).ok()),
        };
        let min = Duration::from_millis(MIN);
        let max = Duration::from_millis(MAX);
        let duration = duration.filter(|duration| (min..=max).contains(duration));
        duration.map(Self).ok_or_else(|| {
            let unit = if UNIT == 1 { "milliseconds" } else { "seconds" };
            D::Error::custom(format!(
                "must be a duration such as `1m30s`, or a number of {unit}, from {min:?} to {max:?}"
            ))
        })
    }
}

impl<const MIN: u64, const MAX: u64, const DEFAULT: u64, const UNIT: u64> Serialize
    for BoundedDuration<MIN, MAX, DEFAULT, UNIT>
{
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if UNIT == 1000 && self.subsec_nanos() == 0 {
            serializer.serialize_u64(self.as_secs())
        } else {
            serializer.collect_str(&format_args!("{}ms", self.as_millis()))
        }
    }
}

impl<const MIN: u64, const MAX: u64, const DEFAULT: u64, const UNIT: u64> JsonSchema
    for BoundedDuration<MIN, MAX, DEFAULT, UNIT>
{
    fn schema_name() -> Cow<'static, str> {
        "Duration".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({"anyOf": [{"type": "number"}, {"type": "string"}], "x-milliseconds": [MIN, MAX], KEEPS_SECRETS: true})
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use serde_json::{from_value, json, to_value};

    use super::{BoundedDuration, parse_duration};

    #[test]
    fn durations_of_emqx_are_read() {
        for (text, millis) in [
            ("5s", 5000),
            ("250ms", 250),
            ("1m30s", 90_000),
            ("1m 30s", 90_000),
            ("1h", 3_600_000),
            ("2d1h", 176_400_000),
            ("1h0m0s5ms", 3_600_005),
            ("0s", 0),
            ("0.250s", 250),
            ("1.5m", 90_000),
        ] {
            assert_eq!(parse_duration(text), Ok(Duration::from_millis(millis)), "{text}");
        }
    }

    #[test]
    fn other_text_is_refused_with_an_example() {
        for text in [
            "",
            " ",
            "5",
            "s",
            "soon",
            "-5s",
            "1s1m",
            "5s5s",
            "1.2.3s",
            "1mo",
            "99999999999999999999s",
        ] {
            let error = parse_duration(text).expect_err(text);
            assert!(error.starts_with("must be a duration such as `5s`"), "{text}: {error}");
        }
    }

    #[test]
    fn a_field_takes_text_and_numbers_within_its_bounds() {
        type Seconds = BoundedDuration<10, 10_000, 5000>;
        type Milliseconds = BoundedDuration<10, 10_000, 0, 1>;
        assert_eq!(*Seconds::default(), Duration::from_secs(5));
        for (given, seconds, milliseconds) in [
            (json!(2), json!(2), None),
            (json!(2.5), json!("2500ms"), None),
            (json!("3"), json!(3), None),
            (json!("2s"), json!(2), Some(json!("2000ms"))),
            (json!("250ms"), json!("250ms"), Some(json!("250ms"))),
        ] {
            let read: Seconds = from_value(given.clone()).unwrap();
            assert_eq!(to_value(read).unwrap(), seconds);
            let read = from_value::<Milliseconds>(given)
                .ok()
                .map(|read| to_value(read).unwrap());
            assert_eq!(read, milliseconds);
        }
        assert_eq!(
            *from_value::<Milliseconds>(json!(200.0)).unwrap(),
            Duration::from_millis(200)
        );
        for given in [
            json!(11),
            json!(0),
            json!(-1),
            json!("1h"),
            json!("soon"),
            json!(true),
            json!([1]),
        ] {
            assert!(from_value::<Seconds>(given.clone()).is_err(), "{given}");
        }
    }
}
