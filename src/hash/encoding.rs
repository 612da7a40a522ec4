//! Parts of stored hashes: salts, numbers with limits, and base64.

use std::ops::RangeInclusive;

use base64::Engine;
use base64::alphabet::STANDARD;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};

use super::error::HashError;

/// The parts of a stored hash. `T` has the parameters of its function.
pub(super) struct HashParts<T> {
    pub(super) parameters: T,
    pub(super) salt: Vec<u8>,
    pub(super) hash: Vec<u8>,
}

pub(super) type Parsed<T> = Result<HashParts<T>, HashError>;

/// Bytes of a password. Longer ones are refused when they are set, and match no hash.
pub(super) const MAX_PASSWORD: usize = 1024;
/// Bytes of a new salt.
pub(super) const SALT_BYTES: usize = 16;
/// Bytes of a salt from another program. Each check has to hash it.
pub(super) const MAX_SALT: usize = 256;

pub(super) fn random_salt() -> Result<[u8; SALT_BYTES], HashError> {
    let mut salt = [0; SALT_BYTES];
    getrandom::fill(&mut salt).map_err(|error| HashError::NoRandomness(error.to_string()))?;
    Ok(salt)
}

/// A decimal number without a sign, within limits.
pub(super) fn number(text: &str, limits: &RangeInclusive<u32>) -> Option<u32> {
    if !text.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let number = text.parse().ok()?;
    limits.contains(&number).then_some(number)
}

/// A parameter such as `m=19456`.
pub(super) fn parameter(text: &str, name: &str, limits: &RangeInclusive<u32>) -> Option<u32> {
    number(text.strip_prefix(name)?.strip_prefix('=')?, limits)
}

/// Exactly `N` fields between dollar signs.
pub(super) fn split<const N: usize>(text: &str) -> Option<[&str; N]> {
    let mut fields = [""; N];
    let mut found = text.split('$');
    for field in &mut fields {
        *field = found.next()?;
    }
    found.next().is_none().then_some(fields)
}

/// The text after a prefix. Prefixes in braces are case-insensitive.
pub(super) fn strip_prefix<'t>(text: &'t str, prefix: &str) -> Option<&'t str> {
    let (start, rest) = text.split_at_checked(prefix.len())?;
    // Each login tries about forty prefixes. Most differ in their first two bytes.
    if first_two_bytes(start) != first_two_bytes(prefix) {
        return None;
    }
    let is_equal = start == prefix || (prefix.starts_with('{') && start.eq_ignore_ascii_case(prefix));
    is_equal.then_some(rest)
}

/// The first two bytes as a number that does not depend on the case of letters.
fn first_two_bytes(text: &str) -> Option<u16> {
    const LOWER_CASE_BITS: u16 = 0x2020;
    let bytes = text.as_bytes().first_chunk()?;
    Some(u16::from_le_bytes(*bytes) | LOWER_CASE_BITS)
}

/// The value of a digit in the base64 of crypt(3).
pub(super) fn crypt_digit(digit: u8) -> Option<u32> {
    let digits = b"./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
    let value = digits.iter().position(|known| *known == digit)?;
    u32::try_from(value).ok()
}

/// Hexadecimal digits in any case. `hex::decode` branches on each digit, which takes longer than the hash of a password.
pub(super) fn from_hex(text: &str) -> Option<Vec<u8>> {
    let (pairs, rest) = text.as_bytes().as_chunks::<2>();
    let is_valid = text
        .bytes()
        .fold(rest.is_empty(), |valid, digit| valid & digit.is_ascii_hexdigit());
    if !is_valid {
        return None;
    }
    // Letters have the bit 6, and their low bits count from 1.
    let value = |digit: u8| (digit & 0xf) + 9 * (digit >> 6);
    let bytes = pairs.iter().map(|[high, low]| (value(*high) << 4) | value(*low));
    Some(bytes.collect())
}

/// Lower-case digits. `hex::encode` appends each digit on its own, which shows in an import.
pub(super) fn to_hex(bytes: &[u8]) -> String {
    let mut digits = vec![0; 2 * bytes.len()];
    // Neither call can fail, because the buffer has the right length and gets only ASCII.
    let _ = hex::encode_to_slice(bytes, &mut digits);
    String::from_utf8(digits).unwrap_or_default()
}

/// Base64 without padding, as in PHC strings.
pub(super) fn to_base64(bytes: &[u8]) -> String {
    STANDARD_NO_PAD.encode(bytes)
}

/// Base64 with or without padding, also with the `.` that passlib writes for `+`.
pub(super) fn from_base64(text: &str) -> Result<Vec<u8>, HashError> {
    const ANY_PADDING: GeneralPurpose = GeneralPurpose::new(
        &STANDARD,
        GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
    );
    let bytes = ANY_PADDING.decode(text);
    let bytes = bytes.or_else(|_| ANY_PADDING.decode(text.replace('.', "+")));
    bytes.map_err(|_| HashError::unusable("a part of it is not base64"))
}

#[cfg(test)]
mod tests {
    use super::{from_base64, from_hex, number, parameter, split};

    #[test]
    fn numbers_consist_of_digits_and_respect_their_limits() {
        assert_eq!(number("007", &(1..=7)), Some(7));
        for text in ["", "+7", "-7", " 7", "7 ", "8", "0", "4294967297", "٧"] {
            assert_eq!(number(text, &(1..=7)), None, "{text}");
        }
        assert_eq!(parameter("m=7", "m", &(1..=7)), Some(7));
        assert_eq!(parameter("t=7", "m", &(1..=7)), None);
    }

    #[test]
    fn strings_with_more_or_fewer_fields_are_refused() {
        assert_eq!(split("a$b$"), Some(["a", "b", ""]));
        assert_eq!(split::<3>("a$b"), None);
        assert_eq!(split::<2>("a$b$c"), None);
    }

    #[test]
    fn hexadecimal_digits_are_read_as_by_the_hex_crate() {
        for digit in '\0'..='\u{17f}' {
            for text in [format!("{digit}"), format!("{digit}0"), format!("aF9{digit}")] {
                assert_eq!(from_hex(&text), hex::decode(&text).ok(), "{text}");
            }
        }
    }

    #[test]
    fn base64_is_read_in_the_variants_of_other_programs() {
        for text in ["+/A=", "+/A", "./A", "./A="] {
            assert_eq!(from_base64(text), Ok(vec![0xfb, 0xf0]), "{text}");
        }
        assert!(from_base64("+/B=").is_err());
    }
}
