//! Converts MySQL values to JSON.

use jiff::civil::DateTime;
use mysql_async::Value as RawValue;
use mysql_async::consts::ColumnType;
use serde_json::Value;

use crate::lookups::account::binary;
use crate::lookups::json;
use crate::sql::{decimal, integer};

/// Converts a value. The error continues the sentence "the column …".
pub(super) fn to_json(kind: ColumnType, value: RawValue) -> Result<Value, String> {
    let value = match value {
        RawValue::NULL => Some(Value::Null),
        RawValue::Int(number) => Some(Value::from(number)),
        RawValue::UInt(number) => Some(Value::from(number)),
        RawValue::Float(number) => json::number(number.into()),
        RawValue::Double(number) => json::number(number),
        RawValue::Bytes(bytes) => read(kind, &bytes),
        date @ RawValue::Date(..) => local_time(date.as_sql(true).trim_matches('\'')),
        RawValue::Time(..) => None,
    };
    value.ok_or_else(|| format!("of type {kind:?} has a value that cannot be read"))
}

fn read(kind: ColumnType, bytes: &[u8]) -> Option<Value> {
    if kind == ColumnType::MYSQL_TYPE_BIT {
        let bits = bytes.iter().try_fold(0_u64, |bits, byte| {
            bits.checked_mul(256).map(|bits| bits | u64::from(*byte))
        });
        return bits.map(Value::from);
    }
    if !is_readable(kind) {
        return None;
    }
    let Ok(text) = std::str::from_utf8(bytes) else {
        return binary(bytes);
    };
    match kind {
        ColumnType::MYSQL_TYPE_TINY
        | ColumnType::MYSQL_TYPE_SHORT
        | ColumnType::MYSQL_TYPE_INT24
        | ColumnType::MYSQL_TYPE_LONG
        | ColumnType::MYSQL_TYPE_LONGLONG
        | ColumnType::MYSQL_TYPE_YEAR => integer(text),
        ColumnType::MYSQL_TYPE_FLOAT | ColumnType::MYSQL_TYPE_DOUBLE => json::number(text.parse().ok()?),
        ColumnType::MYSQL_TYPE_DECIMAL | ColumnType::MYSQL_TYPE_NEWDECIMAL => Some(decimal(text)),
        ColumnType::MYSQL_TYPE_TIMESTAMP
        | ColumnType::MYSQL_TYPE_TIMESTAMP2
        | ColumnType::MYSQL_TYPE_DATETIME
        | ColumnType::MYSQL_TYPE_DATETIME2
        | ColumnType::MYSQL_TYPE_DATE
        | ColumnType::MYSQL_TYPE_NEWDATE => local_time(text),
        _ => Some(Value::from(text)),
    }
}

pub(super) fn is_readable(kind: ColumnType) -> bool {
    !matches!(
        kind,
        ColumnType::MYSQL_TYPE_TIME | ColumnType::MYSQL_TYPE_TIME2 | ColumnType::MYSQL_TYPE_GEOMETRY
    )
}

/// The server sends all times in the zone of the session. `0000-00-00` is refused, because it can mean "never" or "long ago".
fn local_time(text: &str) -> Option<Value> {
    text.parse::<DateTime>().ok().map(|time| Value::from(time.to_string()))
}

#[cfg(test)]
mod tests {
    use mysql_async::Value as RawValue;
    use mysql_async::consts::ColumnType;
    use mysql_async::consts::ColumnType::{
        MYSQL_TYPE_BIT, MYSQL_TYPE_BLOB, MYSQL_TYPE_DATETIME, MYSQL_TYPE_DOUBLE, MYSQL_TYPE_LONGLONG,
        MYSQL_TYPE_NEWDECIMAL, MYSQL_TYPE_TIME, MYSQL_TYPE_TIMESTAMP, MYSQL_TYPE_TINY, MYSQL_TYPE_VAR_STRING,
    };
    use serde_json::{Value, json};

    use super::to_json;

    fn text(kind: ColumnType, text: &[u8]) -> Result<Value, String> {
        to_json(kind, RawValue::Bytes(text.to_vec()))
    }

    #[test]
    fn all_types_that_a_user_table_may_have_are_read() {
        assert_eq!(to_json(MYSQL_TYPE_TINY, RawValue::NULL).unwrap(), Value::Null);
        assert_eq!(to_json(MYSQL_TYPE_TINY, RawValue::Int(1)).unwrap(), json!(1));
        assert_eq!(text(MYSQL_TYPE_TINY, b"1").unwrap(), json!(1));
        assert_eq!(
            text(MYSQL_TYPE_LONGLONG, b"18446744073709551615").unwrap(),
            json!(u64::MAX)
        );
        assert_eq!(text(MYSQL_TYPE_BIT, b"\x01").unwrap(), json!(1));
        assert_eq!(text(MYSQL_TYPE_BIT, b"\x01\x00").unwrap(), json!(256));
        assert_eq!(text(MYSQL_TYPE_VAR_STRING, b"12").unwrap(), json!("12"));
        assert_eq!(text(MYSQL_TYPE_BLOB, b"abc").unwrap(), json!("abc"));
        assert_eq!(text(MYSQL_TYPE_NEWDECIMAL, b"1").unwrap(), json!(1));
        assert_eq!(
            text(MYSQL_TYPE_NEWDECIMAL, b"4102444800.00").unwrap(),
            json!(4_102_444_800_u64)
        );
        assert_eq!(text(MYSQL_TYPE_NEWDECIMAL, b"1.50").unwrap(), json!("1.50"));
        assert_eq!(to_json(MYSQL_TYPE_DOUBLE, RawValue::Double(2.0)).unwrap(), json!(2));
        assert_eq!(text(MYSQL_TYPE_DOUBLE, b"0.5").unwrap(), json!(0.5));
        assert_eq!(
            to_json(MYSQL_TYPE_DATETIME, RawValue::Date(2000, 1, 1, 0, 0, 1, 5)).unwrap(),
            json!("2000-01-01T00:00:01.000005")
        );
        assert_eq!(
            text(MYSQL_TYPE_TIMESTAMP, b"2000-01-01 00:00:00").unwrap(),
            json!("2000-01-01T00:00:00")
        );
        assert_eq!(text(MYSQL_TYPE_BLOB, b"\xff\0").unwrap(), json!([255, 0]));
    }

    #[test]
    fn errors_name_the_type_of_an_unreadable_value() {
        for (kind, value) in [
            (MYSQL_TYPE_BLOB, RawValue::Bytes(vec![255; 5000])),
            (MYSQL_TYPE_TINY, RawValue::Bytes(b"x".to_vec())),
            (MYSQL_TYPE_DATETIME, RawValue::Date(0, 0, 0, 0, 0, 0, 0)),
            (MYSQL_TYPE_TIMESTAMP, RawValue::Bytes(b"0000-00-00 00:00:00".to_vec())),
            (MYSQL_TYPE_TIME, RawValue::Time(false, 0, 1, 0, 0, 0)),
            (MYSQL_TYPE_BIT, RawValue::Bytes(vec![1; 9])),
        ] {
            assert!(to_json(kind, value).unwrap_err().contains("MYSQL_TYPE"));
        }
    }
}
