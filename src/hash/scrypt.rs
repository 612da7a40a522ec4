//! scrypt. Only checks the hashes of other programs: PHC strings, Django's, and those that are converted to PHC strings.

use std::ops::RangeInclusive;

use ::scrypt::Params;
use base64ct::{Base64ShaCrypt, Encoding};

use super::conversions::Converted;
use super::encoding::{HashParts, Parsed, crypt_digit, from_base64, number, parameter, split, to_base64};
use super::error::HashError;

const MAX_LOG_N: u32 = 20;
const MAX_BLOCK_SIZE: u32 = 64;
const MAX_PARALLELISM: u32 = 64;
pub(super) const MAX_MEMORY: u64 = 1 << 30;
/// Bytes that a check can process: four passes over the maximum of memory.
const MAX_WORK: u64 = 4 << 30;
const HASH_BYTES: RangeInclusive<usize> = 16..=128;

/// The parameters log₂ N, r and p of RFC 7914, before their limits are checked.
#[derive(Clone, Copy)]
pub(super) struct ScryptCost {
    pub(super) log_n: u32,
    pub(super) block_size: u32,
    pub(super) parallelism: u32,
}

impl ScryptCost {
    /// Reads N, r and p as decimal numbers. N must be a power of two.
    pub(super) fn from_decimals(n: &str, block_size: &str, parallelism: &str) -> Option<Self> {
        let positive = 1..=u32::MAX;
        let n = number(n, &positive)?;
        if !n.is_power_of_two() {
            return None;
        }
        Some(Self {
            log_n: n.ilog2(),
            block_size: number(block_size, &positive)?,
            parallelism: number(parallelism, &positive)?,
        })
    }

    /// Reads `ln=16,r=8,p=1`.
    fn from_phc(text: &str) -> Option<Self> {
        let positive = 1..=u32::MAX;
        let mut fields = text.splitn(3, ',');
        Some(Self {
            log_n: parameter(fields.next()?, "ln", &positive)?,
            block_size: parameter(fields.next()?, "r", &positive)?,
            parallelism: parameter(fields.next()?, "p", &positive)?,
        })
    }

    /// Writes a PHC string. [`parse`] checks its cost.
    pub(super) fn encode(self, salt: &[u8], hash: &[u8]) -> String {
        let Self {
            log_n,
            block_size,
            parallelism,
        } = self;
        let salt = to_base64(salt);
        let hash = to_base64(hash);
        format!("$scrypt$ln={log_n},r={block_size},p={parallelism}${salt}${hash}")
    }
}

/// Parses `ln=16,r=8,p=1$<salt>$<hash>`, with base64.
pub(super) fn parse(fields: &str) -> Parsed<Params> {
    let [cost, salt, hash] = split(fields).ok_or_else(invalid)?;
    let salt = from_base64(salt)?;
    let hash = from_base64(hash)?;
    let cost = ScryptCost::from_phc(cost).ok_or_else(invalid)?;
    check_limits(cost, salt, hash)
}

/// Parses Django's `N$salt$r$p$<hash>`, where N is a power of two and the salt is text.
pub(super) fn parse_django(fields: &str) -> Parsed<Params> {
    let [n, salt, block_size, parallelism, hash] = split(fields).ok_or_else(invalid)?;
    let hash = from_base64(hash)?;
    let cost = ScryptCost::from_decimals(n, block_size, parallelism).ok_or_else(invalid)?;
    check_limits(cost, salt.into(), hash)
}

/// Converts `n=16384,r=8,p=1$<salt>$<hash>`, with the parameters in any order.
pub(super) fn convert_without_logarithm(fields: &str) -> Converted {
    let [cost, salt, hash] = split(fields)?;
    if cost.split(',').count() != 3 {
        return None;
    }
    let cost = cost.to_ascii_lowercase();
    let value = |name: &str| cost.split(',').find_map(|given| given.strip_prefix(name));
    let cost = ScryptCost::from_decimals(value("n=")?, value("r=")?, value("p=")?)?;
    let salt = from_base64(salt).ok()?;
    let hash = from_base64(hash).ok()?;
    Some(Ok(cost.encode(&salt, &hash)))
}

/// Converts the text after `$7$` of crypt(3) and libsodium: one digit for log₂ N, five each for r and p, the salt, `$` and the hash.
pub(super) fn convert_crypt(fields: &str) -> Converted {
    let [start, hash] = split(fields)?;
    let (log_n, rest) = start.as_bytes().split_at_checked(1)?;
    let (block_size, rest) = rest.split_at_checked(5)?;
    let (parallelism, salt) = rest.split_at_checked(5)?;
    let cost = ScryptCost {
        log_n: crypt_number(log_n)?,
        block_size: crypt_number(block_size)?,
        parallelism: crypt_number(parallelism)?,
    };
    let hash = Base64ShaCrypt::decode_vec(hash).ok()?;
    Some(Ok(cost.encode(salt, &hash)))
}

/// Reads at most five digits in the base64 of crypt(3). The least significant digit comes first.
fn crypt_number(digits: &[u8]) -> Option<u32> {
    let mut value = 0;
    for digit in digits.iter().rev() {
        value = value * 64 + crypt_digit(*digit)?;
    }
    Some(value)
}

/// The limits prevent expensive checks.
fn check_limits(cost: ScryptCost, salt: Vec<u8>, hash: Vec<u8>) -> Parsed<Params> {
    if !(1..=MAX_LOG_N).contains(&cost.log_n) || cost.block_size > MAX_BLOCK_SIZE || cost.parallelism > MAX_PARALLELISM
    {
        return Err(invalid());
    }
    let log_n = u8::try_from(cost.log_n).map_err(|_| invalid())?;
    let parameters = Params::new(log_n, cost.block_size, cost.parallelism).map_err(|_| invalid())?;
    if memory(&parameters) > MAX_MEMORY || work(&parameters) > MAX_WORK || !HASH_BYTES.contains(&hash.len()) {
        return Err(invalid());
    }
    Ok(HashParts { parameters, salt, hash })
}

pub(super) fn compute(params: &Params, password: &[u8], salt: &[u8], length: usize) -> Result<Vec<u8>, HashError> {
    let mut hash = vec![0; length];
    ::scrypt::scrypt(password, salt, params, &mut hash).map_err(|_| invalid())?;
    Ok(hash)
}

/// The memory that a check needs, in bytes.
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
