//! The `PasswordHasher` of ASP.NET Identity: base64 without a prefix, recognised by its layout.

use super::conversions::Converted;
use super::encoding::from_base64;
use super::error::HashError;
use super::pbkdf2::{self, MacFun};

/// How version 3 begins: the byte 1, the hash function in four bytes, and the zero byte that begins the iterations.
const VERSION_3: [(&str, MacFun); 3] = [
    ("AQAAAAAA", MacFun::Sha),
    ("AQAAAAEA", MacFun::Sha256),
    ("AQAAAAIA", MacFun::Sha512),
];
/// Digits of version 3 with the shortest salt and key that Identity accepts.
const MIN_VERSION_3: usize = 60;

const VERSION_2_DIGITS: usize = 68;
const VERSION_2_SALT_BYTES: usize = 16;
const VERSION_2_ITERATIONS: u32 = 1000;

pub(super) fn convert(text: &str) -> Converted {
    if let Some(bytes) = version_2(text) {
        let (salt, key) = bytes.split_at(VERSION_2_SALT_BYTES);
        return Some(pbkdf2::convert(MacFun::Sha, VERSION_2_ITERATIONS, salt, key));
    }
    let (_, mac_fun) = VERSION_3.into_iter().find(|(start, _)| text.starts_with(start))?;
    if text.len() < MIN_VERSION_3 {
        return None;
    }
    let malformed = || Err(HashError::unusable("it is an incomplete hash of ASP.NET Identity"));
    Some(version_3(mac_fun, text).unwrap_or_else(malformed))
}

/// Salt and key of version 2, which has only a zero byte before them. One random password of that length in 256 looks the same.
pub(super) fn version_2(text: &str) -> Option<Vec<u8>> {
    if text.len() != VERSION_2_DIGITS || !text.ends_with("==") {
        return None;
    }
    from_base64(text).ok()?.strip_prefix(&[0]).map(<[u8]>::to_vec)
}

/// After the first five bytes come the iterations and the length of the salt (both big-endian), the salt and the key.
fn version_3(mac_fun: MacFun, text: &str) -> Converted {
    let bytes = from_base64(text).ok()?;
    let (iterations, rest) = bytes.get(5..)?.split_first_chunk()?;
    let (salt_bytes, rest) = rest.split_first_chunk()?;
    let (salt, key) = rest.split_at_checked(u32::from_be_bytes(*salt_bytes) as usize)?;
    Some(pbkdf2::convert(mac_fun, u32::from_be_bytes(*iterations), salt, key))
}
