//! Recognises hashes that cannot be checked, and names their scheme without quoting what could be a password.

use super::encoding::strip_prefix;
use super::error::HashError;

const MAX_SCHEME: usize = 40;
/// Digits of the shortest digest, MD5 in base64.
const MIN_DIGITS: usize = 22;

/// Prefixes that no password begins with, and what they stand for.
const UNSUPPORTED: [(&str, &str); 6] = [
    ("{CRYPT}", "{CRYPT} with DES"),
    ("{MD4}", "{MD4}"),
    ("{SASL}", "{SASL}, which leaves the check to another server,"),
    ("{KERBEROS}", "{KERBEROS}, which leaves the check to another server,"),
    ("{UNIX}", "{UNIX}, which leaves the check to the server's system,"),
    ("U$S$", "`U$S$` of Drupal"),
];

/// Splits a text after `{scheme}` or `$scheme$`.
pub(super) fn split_scheme(text: &str) -> Option<(&str, &str)> {
    let close = match text.as_bytes().first()? {
        b'{' => '}',
        b'$' => '$',
        _ => return None,
    };
    let (name, rest) = text.get(1..)?.split_once(close)?;
    let is_name_byte = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.@".contains(&byte);
    if !(1..=MAX_SCHEME).contains(&name.len()) || !name.bytes().all(is_name_byte) || rest.is_empty() {
        return None;
    }
    text.split_at_checked(name.len() + 2)
}

/// Whether the text after a scheme is as long as a digest, and has only characters that hashes have.
pub(super) fn has_digest(rest: &str) -> bool {
    let is_hash_byte = |byte: u8| byte.is_ascii_alphanumeric() || b"+/=.,:$-_{}".contains(&byte);
    rest.len() >= MIN_DIGITS && rest.bytes().all(is_hash_byte)
}

/// The name of a scheme that is known and not supported.
pub(super) fn unsupported(text: &str) -> Option<&'static str> {
    let mut schemes = UNSUPPORTED.into_iter();
    schemes.find_map(|(prefix, name)| strip_prefix(text, prefix).map(|_| name))
}

/// The error for a text that has no known format.
pub(super) fn unknown(text: &str) -> HashError {
    if let Some(name) = unsupported(text) {
        return HashError::unusable(format!("its scheme {name} is not supported"));
    }
    if let Some((scheme, rest)) = split_scheme(text)
        && has_digest(rest)
    {
        return HashError::unusable(format!("its scheme `{scheme}` is unknown"));
    }
    HashError::unusable("its scheme is unknown")
}
