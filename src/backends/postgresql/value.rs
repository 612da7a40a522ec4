//! Converts PostgreSQL values to JSON.

use std::error::Error;

use jiff::SignedDuration;
use jiff::civil::date;
use serde_json::Value;
use tokio_postgres::types::{FromSql, Kind, Type};

use crate::lookups::account::{binary, unix_time};
use crate::lookups::json;
use crate::sql::decimal;

/// Seconds between 1970 and PostgreSQL's epoch (2000).
const EPOCH: i64 = 946_684_800;
const MICROS: i64 = 1_000_000;
const DAY: i64 = 86_400;
/// Maximum number of groups of four digits before or after the decimal point.
const MAX_DIGIT_GROUPS: u16 = 100;

/// The binary form of a value.
pub(super) struct RawValue<'a>(&'a [u8]);

impl<'a> FromSql<'a> for RawValue<'a> {
    fn from_sql(_type: &Type, raw: &'a [u8]) -> Result<Self, Box<dyn Error + Sync + Send>> {
        Ok(Self(raw))
    }

    fn accepts(_type: &Type) -> bool {
        true
    }
}

/// Converts a value. The error continues the sentence "the column …".
pub(super) fn to_json(kind: &Type, value: Option<RawValue<'_>>) -> Result<Value, String> {
    let Some(RawValue(raw)) = value else {
        return Ok(Value::Null);
    };
    if let Kind::Domain(inner) = kind.kind() {
        return to_json(inner, Some(RawValue(raw)));
    }
    read(kind, raw).ok_or_else(|| format!("of type `{}` has a value that cannot be read", kind.name()))
}

fn read(kind: &Type, raw: &[u8]) -> Option<Value> {
    Some(match *kind {
        Type::BOOL => Value::from(*raw.first()? != 0),
        Type::INT2 => Value::from(i16::from_be_bytes(raw.try_into().ok()?)),
        Type::INT4 => Value::from(i32::from_be_bytes(raw.try_into().ok()?)),
        Type::INT8 => Value::from(i64::from_be_bytes(raw.try_into().ok()?)),
        Type::OID => Value::from(u32::from_be_bytes(raw.try_into().ok()?)),
        Type::FLOAT4 => json::number(f32::from_be_bytes(raw.try_into().ok()?).into())?,
        Type::FLOAT8 => json::number(f64::from_be_bytes(raw.try_into().ok()?))?,
        Type::NUMERIC => numeric(raw)?,
        Type::TIMESTAMPTZ => match i64::from_be_bytes(raw.try_into().ok()?) {
            // `infinity`
            i64::MAX => Value::Null,
            micros => unix_time(micros.div_euclid(MICROS) + EPOCH),
        },
        Type::TIMESTAMP => local_time(i64::from_be_bytes(raw.try_into().ok()?).div_euclid(MICROS)),
        Type::DATE => local_time(i64::from(i32::from_be_bytes(raw.try_into().ok()?)) * DAY),
        Type::JSON => serde_json::from_slice(raw).ok()?,
        // The first byte is the version of the format.
        Type::JSONB => serde_json::from_slice(raw.strip_prefix(&[1])?).ok()?,
        Type::UUID => Value::from(uuid::Uuid::from_slice(raw).ok()?.to_string()),
        Type::TEXT | Type::VARCHAR | Type::NAME | Type::UNKNOWN | Type::CHAR => text(raw)?,
        Type::BYTEA => binary(raw)?,
        Type::TEXT_ARRAY | Type::VARCHAR_ARRAY => Vec::<Option<&str>>::from_sql(kind, raw)
            .ok()?
            .into_iter()
            .flatten()
            .collect(),
        // `char(n)` is padded with spaces.
        Type::BPCHAR => text(raw.trim_ascii_end())?,
        _ if kind.name() == "citext" || matches!(kind.kind(), Kind::Enum(_)) => text(raw)?,
        _ => return None,
    })
}

/// Whether [`to_json`] can read values of this type.
pub(super) fn is_readable(kind: &Type) -> bool {
    // Each type that can be read has one of these values.
    let samples: [&[u8]; 7] = [&[0; 2], &[0; 4], &[0; 8], &[0; 12], &[0; 16], b"0", b"\x010"];
    samples
        .into_iter()
        .any(|raw| to_json(kind, Some(RawValue(raw))).is_ok())
}

/// A time without a zone as text, from seconds since 2000. `infinity` and years after 9999 mean "never".
fn local_time(seconds: i64) -> Value {
    let epoch = date(2000, 1, 1).at(0, 0, 0, 0);
    match epoch.checked_add(SignedDuration::from_secs(seconds)) {
        Ok(time) => Value::from(time.to_string()),
        Err(_) if seconds > 0 => Value::Null,
        Err(_) => unix_time(0),
    }
}

fn text(raw: &[u8]) -> Option<Value> {
    std::str::from_utf8(raw).ok().map(Value::from)
}

/// Reads a decimal number: the number of digit groups, the power of 10,000 of the first group, the sign, the display scale, and the groups of
/// four digits.
fn numeric(raw: &[u8]) -> Option<Value> {
    const POSITIVE: u16 = 0;
    const NEGATIVE: u16 = 0x4000;

    let (pairs, _) = raw.as_chunks();
    let shorts: Vec<u16> = pairs.iter().copied().map(u16::from_be_bytes).collect();
    let [count, weight, sign, _shown, groups @ ..] = shorts.as_slice() else {
        return None;
    };
    let weight = weight.cast_signed();
    let sign = match *sign {
        POSITIVE => "",
        NEGATIVE => "-",
        // The other signs mean NaN or infinity.
        _ => return None,
    };
    let is_valid = groups.len() == usize::from(*count) && groups.iter().all(|group| *group < 10_000);
    if !is_valid || weight.unsigned_abs() > MAX_DIGIT_GROUPS {
        return None;
    }

    // Groups of zeros between the decimal point and the stored groups are not sent.
    let groups_of = |number: i16| usize::try_from(number).unwrap_or(0);
    let mut digits = "0000".repeat(groups_of(-1 - weight));
    digits.extend(groups.iter().map(|group| format!("{group:04}")));
    let whole_digits = 4 * groups_of(weight + 1);
    let digits = format!("{digits:0<whole_digits$}");
    let (whole, fraction) = digits.split_at(whole_digits);
    let whole = match whole.trim_start_matches('0') {
        "" => "0",
        whole => whole,
    };
    Some(decimal(&format!("{sign}{whole}.{}", fraction.trim_end_matches('0'))))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use tokio_postgres::types::Type;

    use super::{RawValue, is_readable, numeric, to_json};

    fn read(kind: &Type, raw: &[u8]) -> Result<Value, String> {
        to_json(kind, Some(RawValue(raw)))
    }

    #[test]
    fn all_types_that_a_user_table_may_have_are_read() {
        assert_eq!(to_json(&Type::TEXT, None).unwrap(), Value::Null);
        assert_eq!(read(&Type::BOOL, &[1]).unwrap(), json!(true));
        assert_eq!(read(&Type::INT2, &[0, 1]).unwrap(), json!(1));
        assert_eq!(read(&Type::INT4, &(-5_i32).to_be_bytes()).unwrap(), json!(-5));
        assert_eq!(read(&Type::INT8, &7_i64.to_be_bytes()).unwrap(), json!(7));
        assert_eq!(read(&Type::FLOAT8, &2.0_f64.to_be_bytes()).unwrap(), json!(2));
        assert_eq!(read(&Type::FLOAT4, &0.5_f32.to_be_bytes()).unwrap(), json!(0.5));
        assert_eq!(read(&Type::BYTEA, b"abc").unwrap(), json!("abc"));
        assert_eq!(read(&Type::BPCHAR, b"abc  ").unwrap(), json!("abc"));
        assert_eq!(read(&Type::JSON, br#"{"a":1}"#).unwrap(), json!({"a": 1}));
        assert_eq!(read(&Type::JSONB, b"\x01[1]").unwrap(), json!([1]));
        assert_eq!(
            read(&Type::TIMESTAMPTZ, &0_i64.to_be_bytes()).unwrap(),
            json!(946_684_800)
        );
        assert_eq!(
            read(&Type::TIMESTAMP, &(-1_i64).to_be_bytes()).unwrap(),
            json!("1999-12-31T23:59:59")
        );
        assert_eq!(read(&Type::TIMESTAMP, &i64::MAX.to_be_bytes()).unwrap(), Value::Null);
        assert_eq!(read(&Type::TIMESTAMP, &i64::MIN.to_be_bytes()).unwrap(), json!(0));
        assert_eq!(
            read(&Type::UUID, &[0; 16]).unwrap(),
            json!("00000000-0000-0000-0000-000000000000")
        );
    }

    #[test]
    fn errors_name_the_type_of_an_unreadable_value() {
        for (kind, raw) in [
            (Type::TEXT, &b"\xff"[..]),
            (Type::INT4, &b"1"[..]),
            (Type::BOOL, &b""[..]),
            (Type::JSONB, &b"\x02{}"[..]),
            (Type::JSON, &b"{"[..]),
            (Type::FLOAT8, &f64::NAN.to_be_bytes()[..]),
            (Type::INET, &b"\x02\x20\x00\x04\x7f\x00\x00\x01"[..]),
            (Type::TEXT_ARRAY, &b""[..]),
        ] {
            let why = read(&kind, raw).unwrap_err();
            assert!(why.contains(kind.name()), "{why}");
        }
    }

    #[test]
    fn types_are_known_to_be_readable_without_a_value() {
        let numbers = [
            Type::BOOL,
            Type::INT2,
            Type::INT4,
            Type::INT8,
            Type::FLOAT4,
            Type::NUMERIC,
        ];
        let others = [
            Type::DATE,
            Type::TIMESTAMP,
            Type::JSON,
            Type::JSONB,
            Type::UUID,
            Type::BYTEA,
            Type::TEXT_ARRAY,
        ];
        assert!(numbers.iter().chain(&others).all(is_readable));
        assert!(![Type::INET, Type::INTERVAL, Type::INT4_ARRAY].iter().any(is_readable));
    }

    fn decode(weight: i16, sign: u16, scale: u16, groups: &[u16]) -> Option<Value> {
        let count = u16::try_from(groups.len()).unwrap();
        let head = [count, weight.cast_unsigned(), sign, scale];
        let shorts = head.iter().chain(groups);
        numeric(&shorts.flat_map(|short| short.to_be_bytes()).collect::<Vec<_>>())
    }

    #[test]
    fn numerics_become_integers_or_text() {
        assert_eq!(decode(0, 0, 0, &[]).unwrap(), json!(0));
        assert_eq!(decode(0, 0, 0, &[1]).unwrap(), json!(1));
        assert_eq!(decode(2, 0, 0, &[41, 244, 4800]).unwrap(), json!(4_102_444_800_u64));
        assert_eq!(decode(1, 0, 2, &[12]).unwrap(), json!(120_000));
        assert_eq!(decode(0, 0x4000, 0, &[7]).unwrap(), json!(-7));
        assert_eq!(decode(0, 0, 2, &[1, 5000]).unwrap(), json!("1.5"));
        assert_eq!(decode(-1, 0, 4, &[25]).unwrap(), json!("0.0025"));
        assert_eq!(decode(-2, 0, 8, &[25]).unwrap(), json!("0.00000025"));
        assert_eq!(decode(0, 0x4000, 1, &[0, 5000]).unwrap(), json!("-0.5"));
        assert_eq!(decode(5, 0, 0, &[1]).unwrap(), json!("100000000000000000000"));
        assert!(decode(0, 0xc000, 0, &[]).is_none(), "NaN");
        assert!(decode(0, 0, 0, &[10_000]).is_none());
        assert!(decode(30_000, 0, 0, &[1]).is_none());
        assert!(numeric(&[0, 1, 0]).is_none());
        assert!(numeric(&[0, 9, 0, 0, 0, 0, 0, 0]).is_none());
    }
}
