//! scrypt. Only checks the hashes of other programs: PHC strings, Django's, and those that are converted to PHC strings.

use ::scrypt::Params;
use base64ct::{Base64ShaCrypt, Encoding};

use super::conversions::Converted;
use super::encoding::{Parsed, crypt_digit, from_base64, number, parameter, split, to_base64};
use super::error::HashError;

const MAX_LOG_N: u32 = 20;
const MAX_BLOCK_SIZE: u32 = 64;
const MAX_PARALLELISM: u32 = 64;
pub(super) const MAX_MEMORY: u64 = 1 << 30;
/// Bytes that a check can process: four passes over the maximum of memory.
const MAX_WORK: u64 = 4 << 30;

/// Parses `ln=16,r=8,p=1$<salt>$<hash>`, with base64.
pub(super) fn parse(fields: &str) -> Parsed<Params> {
    let [cost, salt, hash] = split(fields).ok_or_else(invalid)?;
    let mut cost = cost.splitn(3, ',');
    let mut next = |name, max| parameter(cost.next()?, name, &(1..=max));
    let cost = [
        next("ln", MAX_LOG_N),
        next("r", MAX_BLOCK_SIZE),
        next("p", MAX_PARALLELISM),
    ];
    checked(cost, from_base64(salt)?, from_base64(hash)?)
}

/// Parses Django's `N$salt$r$p$<hash>`, where N is a power of two and the salt is text.
pub(super) fn parse_django(fields: &str) -> Parsed<Params> {
    let [n, salt, block_size, parallelism, hash] = split(fields).ok_or_else(invalid)?;
    let n = number(n, &(2..=1 << MAX_LOG_N)).filter(|n| n.is_power_of_two());
    let cost = [
        n.map(u32::ilog2),
        number(block_size, &(1..=MAX_BLOCK_SIZE)),
        number(parallelism, &(1..=MAX_PARALLELISM)),
    ];
    checked(cost, salt.into(), from_base64(hash)?)
}

/// A PHC string with log₂ N, r and p. [`parse`] checks its cost.
pub(super) fn encode([log_n, block_size, parallelism]: [u32; 3], salt: &[u8], hash: &[u8]) -> String {
    let salt = to_base64(salt);
    let hash = to_base64(hash);
    format!("$scrypt$ln={log_n},r={block_size},p={parallelism}${salt}${hash}")
}

/// log₂ N, r and p from N, r and p.
pub(super) fn cost_with_logarithm(cost: [&str; 3]) -> Option<[u32; 3]> {
    let [n, block_size, parallelism] = cost.map(|text| number(text, &(1..=u32::MAX)));
    Some([n.filter(|n| n.is_power_of_two())?.ilog2(), block_size?, parallelism?])
}

/// Converts `n=16384,r=8,p=1$<salt>$<hash>`, with the parameters in any order.
pub(super) fn convert_without_logarithm(fields: &str) -> Converted {
    let [cost, salt, hash] = split(fields)?;
    let cost = cost.to_ascii_lowercase();
    let value = |name: &str| cost.split(',').find_map(|given| given.strip_prefix(name));
    let values = [value("n=")?, value("r=")?, value("p=")?];
    let cost = cost_with_logarithm(values).filter(|_| cost.split(',').count() == values.len())?;
    Some(Ok(encode(cost, &from_base64(salt).ok()?, &from_base64(hash).ok()?)))
}

/// Converts the text after `$7$` of crypt(3) and libsodium: one digit for log₂ N, five each for r and p, the salt, `$` and the hash.
pub(super) fn convert_crypt(fields: &str) -> Converted {
    let [start, hash] = split(fields)?;
    let (cost, salt) = start.as_bytes().split_at_checked(11)?;
    let little_endian = |at: usize, length: usize| {
        let mut digits = cost.iter().skip(at).take(length).rev();
        digits.try_fold(0, |value: u32, digit| Some(value * 64 + crypt_digit(*digit)?))
    };
    let cost = [little_endian(0, 1)?, little_endian(1, 5)?, little_endian(6, 5)?];
    Some(Ok(encode(cost, salt, &Base64ShaCrypt::decode_vec(hash).ok()?)))
}

/// The limits prevent expensive checks.
fn checked(cost: [Option<u32>; 3], salt: Vec<u8>, hash: Vec<u8>) -> Parsed<Params> {
    let [Some(log_n), Some(block_size), Some(parallelism)] = cost else {
        return Err(invalid());
    };
    let log_n = u8::try_from(log_n).map_err(|_| invalid())?;
    let params = Params::new(log_n, block_size, parallelism).map_err(|_| invalid())?;
    if memory(&params) > MAX_MEMORY || work(&params) > MAX_WORK || !(16..=128).contains(&hash.len()) {
        return Err(invalid());
    }
    Ok((params, salt, hash))
}

pub(super) fn compute(params: &Params, password: &[u8], salt: &[u8], length: usize) -> Result<Vec<u8>, HashError> {
    let mut hash = vec![0; length];
    ::scrypt::scrypt(password, salt, params, &mut hash).map_err(|_| invalid())?;
    Ok(hash)
}

/// In bytes.
pub(super) fn memory(params: &Params) -> u64 {
    128 * params.n() * u64::from(params.r())
}

pub(super) fn work(params: &Params) -> u64 {
    memory(params) * u64::from(params.p())
}

fn invalid() -> HashError {
    HashError::unusable("its scrypt cost, salt or hash are missing or out of range (at most 1 GiB of memory)")
}

#[cfg(test)]
mod tests {
    use super::{Params, compute, parse};

    /// RFC 7914, section 12, without the hash that needs 1 GiB.
    #[test]
    fn published_scrypt_hashes_are_reproduced() {
        for (password, salt, (log_n, block_size, parallelism), hash) in [
            (
                "",
                "",
                (4, 1, 1),
                "77d6576238657b203b19ca42c18a0497f16b4844e3074ae8dfdffa3fede21442fcd0069ded0948f8326a753a0fc81f17e8d3e0fb2e0d3628cf35e20c38d18906",
            ),
            (
                "password",
                "NaCl",
                (10, 8, 16),
                "fdbabe1c9d3472007856e7190d01e9fe7c6ad7cbc8237830e77376634b3731622eaf30d92e22a3886ff109279d9830dac727afb94a83ee6d8360cbdfa2cc0640",
            ),
            (
                "pleaseletmein",
                "SodiumChloride",
                (14, 8, 1),
                "7023bdcb3afd7348461c06cd81fd38ebfda8fbba904f8e3ea9b543f6545da1f2d5432955613f0fcf62d49705242a9af9e61e85dc0d651e40dfcf017b45575887",
            ),
        ] {
            let params = Params::new(log_n, block_size, parallelism).unwrap();
            let computed = compute(&params, password.as_bytes(), salt.as_bytes(), 64).unwrap();
            assert_eq!(hex::encode(computed), hash, "{password}");
        }
    }

    #[test]
    fn scrypt_hashes_that_are_too_expensive_or_malformed_are_refused() {
        let hash = "A".repeat(43);
        assert!(parse(&format!("ln=14,r=8,p=1$c2FsdA${hash}")).is_ok());
        for cost in [
            "ln=21,r=8,p=1",
            "ln=63,r=1,p=1",
            "ln=20,r=64,p=1",
            "ln=20,r=8,p=5",
            "ln=1,r=4294967295,p=1",
            "ln=1,r=1,p=1073741824",
            "ln=0,r=8,p=1",
            "ln=14,r=8",
            "ln=14,r=8,p=1,x=1",
        ] {
            assert!(parse(&format!("{cost}$c2FsdA${hash}")).is_err(), "{cost}");
        }
        let long_hash = "A".repeat(172);
        assert!(parse(&format!("ln=14,r=8,p=1$c2FsdA${long_hash}")).is_err());
        assert!(parse("ln=14,r=8,p=1$c2FsdA$AAAA").is_err());
    }
}
