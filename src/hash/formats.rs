//! Formats of stored hashes. Strings of other programs are stored as they are, unless `conversions.rs` rewrites them.

use std::borrow::Cow;

use ::argon2::Algorithm as Argon2Variant;

use super::conversions::{convert_by_layout, stored_form};
use super::digest::{self, Digest, SaltPosition, SaltedDigest};
use super::encoding::{Parsed, from_base64, strip_prefix};
use super::error::HashError;
use super::pbkdf2::{self, MacFun};
use super::scram::ScramRecord;
use super::stored::{HashFunction, StoredHash};
use super::{argon2, bcrypt, crypt, generated, phpass, pin, schemes, scrypt, spring, yescrypt};

/// The maximum length of a hash in bytes. No format needs as many.
const MAX_TEXT: usize = 4096;
const OWN_SHA256: &str = "$sha256$";

/// Reasons not to rely on a hash. GPUs test billions of single rounds a second.
const MD5: Option<&str> = Some("one round of MD5");
const SHA1: Option<&str> = Some("one round of SHA-1");
const SHA2: Option<&str> = Some("one round of SHA-2");
const MD5_CRYPT: Option<&str> = Some("md5-crypt, a thousand rounds of MD5");
const PLAIN: Option<&str> = Some("plain text");

/// What Spring Security, nginx and Werkzeug write before a password that is not hashed.
const PLAIN_MARKS: [&str; 3] = ["{noop}", "{PLAIN}", "plain$$"];

/// Parses the text after the prefix of a format.
type HashParser = fn(&str) -> Result<StoredHash, HashError>;

struct HashFormat {
    prefix: &'static str,
    /// The name that operators see.
    name: &'static str,
    weakness: Option<&'static str>,
    parse: HashParser,
}

const fn row(
    prefix: &'static str,
    name: &'static str,
    weakness: Option<&'static str>,
    parse: HashParser,
) -> HashFormat {
    HashFormat {
        prefix,
        name,
        weakness,
        parse,
    }
}

/// The first format with a matching prefix applies. Prefixes in braces are case-insensitive.
#[rustfmt::skip]
static FORMATS: &[HashFormat] = &[
    // Hashes of this program. Those for `password_hash_algorithm` of EMQX have no weakness: the operator chose them.
    row("$argon2id$", "argon2id", None, |rest| argon2(Argon2Variant::Argon2id, rest)),
    row("$argon2i$", "argon2i", None, |rest| argon2(Argon2Variant::Argon2i, rest)),
    row("$argon2d$", "argon2d", None, |rest| argon2(Argon2Variant::Argon2d, rest)),
    row("$2a$", "bcrypt", None, bcrypt),
    row("$2b$", "bcrypt", None, bcrypt),
    row("$2y$", "bcrypt", None, bcrypt),
    row("$pbkdf2$", "pbkdf2-sha1", None, |rest| pbkdf2(MacFun::Sha, rest)),
    row("$pbkdf2-sha1$", "pbkdf2-sha1", None, |rest| pbkdf2(MacFun::Sha, rest)),
    row("$pbkdf2-sha224$", "pbkdf2-sha224", None, |rest| pbkdf2(MacFun::Sha224, rest)),
    row("$pbkdf2-sha256$", "pbkdf2-sha256", None, |rest| pbkdf2(MacFun::Sha256, rest)),
    row("$pbkdf2-sha384$", "pbkdf2-sha384", None, |rest| pbkdf2(MacFun::Sha384, rest)),
    row("$pbkdf2-sha512$", "pbkdf2-sha512", None, |rest| pbkdf2(MacFun::Sha512, rest)),
    row("$plain$", "plain", None, |rest| digest(digest::parse(Digest::Plain, rest))),
    row("$md5$", "md5", None, |rest| digest(digest::parse(Digest::Md5, rest))),
    row("$sha$", "sha", None, |rest| digest(digest::parse(Digest::Sha, rest))),
    SHA256,
    row("$sha512$", "sha512", None, |rest| digest(digest::parse(Digest::Sha512, rest))),
    row(generated::PREFIX, "generated", None, |rest| digest(digest::parse(Digest::Sha256, rest))),
    row("SCRAM-SHA-256$", "SCRAM-SHA-256", None, |rest| scram("SCRAM-SHA-256", rest)),
    row("SCRAM-SHA-512$", "SCRAM-SHA-512", None, |rest| scram("SCRAM-SHA-512", rest)),
    // crypt(3) and htpasswd
    row("$1$", "md5crypt", MD5_CRYPT, |rest| stored(HashFunction::Md5Crypt, crypt::parse_md5("$1$", rest))),
    row("$apr1$", "apr1", MD5_CRYPT, |rest| stored(HashFunction::Md5Crypt, crypt::parse_md5("$apr1$", rest))),
    row("$5$", "sha256crypt", None, |rest| stored(HashFunction::ShaCrypt, crypt::parse_sha(MacFun::Sha256, rest))),
    row("$6$", "sha512crypt", None, |rest| stored(HashFunction::ShaCrypt, crypt::parse_sha(MacFun::Sha512, rest))),
    row("$y$", "yescrypt", None, |rest| stored(HashFunction::Yescrypt, yescrypt::parse(rest))),
    // WordPress, phpBB and Drupal
    row("$P$", "phpass", None, |rest| stored(HashFunction::Phpass, phpass::parse(Digest::Md5, rest))),
    row("$H$", "phpass", None, |rest| stored(HashFunction::Phpass, phpass::parse(Digest::Md5, rest))),
    row("$S$", "drupal-sha512", None, |rest| stored(HashFunction::Phpass, phpass::parse(Digest::Sha512, rest))),
    row("$wp$2y$", "wordpress-bcrypt", None, |rest| stored(HashFunction::BcryptHmac, bcrypt::parse(rest))),
    // passlib
    row("$scrypt$", "scrypt", None, |rest| stored(HashFunction::Scrypt, scrypt::parse(rest))),
    // mosquitto_passwd, mosquitto-auth-plug and mosquitto-go-auth
    row("$7$", "pbkdf2-sha512", None, |rest| pbkdf2(MacFun::Sha512, rest)),
    row("PBKDF2$sha1$", "pbkdf2-sha1", None, |rest| mosquitto_pbkdf2(MacFun::Sha, rest)),
    row("PBKDF2$sha256$", "pbkdf2-sha256", None, |rest| mosquitto_pbkdf2(MacFun::Sha256, rest)),
    row("PBKDF2$sha512$", "pbkdf2-sha512", None, |rest| mosquitto_pbkdf2(MacFun::Sha512, rest)),
    // Django
    row("pbkdf2_sha256$", "pbkdf2-sha256", None, |rest| django_pbkdf2(MacFun::Sha256, rest)),
    row("pbkdf2_sha1$", "pbkdf2-sha1", None, |rest| django_pbkdf2(MacFun::Sha, rest)),
    row("bcrypt_sha256$$2a$", "bcrypt-sha256", None, |rest| stored(HashFunction::BcryptSha256, bcrypt::parse(rest))),
    row("bcrypt_sha256$$2b$", "bcrypt-sha256", None, |rest| stored(HashFunction::BcryptSha256, bcrypt::parse(rest))),
    row("scrypt$", "scrypt", None, |rest| stored(HashFunction::Scrypt, scrypt::parse_django(rest))),
    row("md5$", "django-md5", MD5, |rest| digest_or_hmac(Digest::Md5, rest)),
    row("sha1$", "django-sha1", SHA1, |rest| digest_or_hmac(Digest::Sha, rest)),
    // Werkzeug before 3.0, which also writes `md5$` and `sha1$`
    row("sha256$", "werkzeug-sha256", SHA2, |rest| digest_or_hmac(Digest::Sha256, rest)),
    row("sha384$", "werkzeug-sha384", SHA2, |rest| digest_or_hmac(Digest::Sha384, rest)),
    row("sha512$", "werkzeug-sha512", SHA2, |rest| digest_or_hmac(Digest::Sha512, rest)),
    // OpenLDAP with pw-sha2 and pw-pbkdf2
    row("{MD5}", "ldap-md5", MD5, |rest| digest(digest::parse_ldap(Digest::Md5, SaltPosition::Disable, rest))),
    row("{SMD5}", "ldap-smd5", MD5, |rest| digest(digest::parse_ldap(Digest::Md5, SaltPosition::Suffix, rest))),
    row("{SHA}", "ldap-sha", SHA1, |rest| digest(digest::parse_ldap(Digest::Sha, SaltPosition::Disable, rest))),
    row("{SSHA}", "ldap-ssha", SHA1, |rest| digest(digest::parse_ldap(Digest::Sha, SaltPosition::Suffix, rest))),
    row("{SHA256}", "ldap-sha256", SHA2, |rest| digest(digest::parse_ldap(Digest::Sha256, SaltPosition::Disable, rest))),
    row("{SSHA256}", "ldap-ssha256", SHA2, |rest| digest(digest::parse_ldap(Digest::Sha256, SaltPosition::Suffix, rest))),
    row("{SHA384}", "ldap-sha384", SHA2, |rest| digest(digest::parse_ldap(Digest::Sha384, SaltPosition::Disable, rest))),
    row("{SSHA384}", "ldap-ssha384", SHA2, |rest| digest(digest::parse_ldap(Digest::Sha384, SaltPosition::Suffix, rest))),
    row("{SHA512}", "ldap-sha512", SHA2, |rest| digest(digest::parse_ldap(Digest::Sha512, SaltPosition::Disable, rest))),
    row("{SSHA512}", "ldap-ssha512", SHA2, |rest| digest(digest::parse_ldap(Digest::Sha512, SaltPosition::Suffix, rest))),
    row("{PBKDF2}", "pbkdf2-sha1", None, |rest| pbkdf2(MacFun::Sha, rest)),
    row("{PBKDF2-SHA1}", "pbkdf2-sha1", None, |rest| pbkdf2(MacFun::Sha, rest)),
    row("{PBKDF2-SHA256}", "pbkdf2-sha256", None, |rest| pbkdf2(MacFun::Sha256, rest)),
    row("{PBKDF2-SHA512}", "pbkdf2-sha512", None, |rest| pbkdf2(MacFun::Sha512, rest)),
    // Plain text in a backend. An import of built-in users hashes such passwords.
    row(PLAIN_MARKS[0], "plain", PLAIN, |rest| digest(digest::parse_plain(rest))),
    row(PLAIN_MARKS[1], "plain", PLAIN, |rest| digest(digest::parse_plain(rest))),
    row(PLAIN_MARKS[2], "plain", PLAIN, |rest| digest(digest::parse_plain(rest))),
];

/// mosquitto and crypt(3) share the prefix `$6$`, but only mosquitto pads its base64.
static MOSQUITTO_SHA512: HashFormat = row("$6$", "mosquitto-sha512", SHA2, |rest| {
    digest(digest::parse_mosquitto(rest))
});

const SHA256: HashFormat = row(OWN_SHA256, "sha256", None, |rest| {
    digest(digest::parse(Digest::Sha256, rest))
});

/// Spring Security and LDAP share this prefix.
static SPRING_SHA256: HashFormat = row("{sha256}", "spring-sha256", None, |rest| {
    stored(|()| HashFunction::SpringSha256, spring::parse_sha256(rest))
});

impl StoredHash {
    /// Parses a string. Hashes that are too expensive to check are refused.
    pub fn parse(text: &str) -> Result<Self, HashError> {
        Self::parse_with_text(text).map(|(stored, _)| stored)
    }

    /// Parses a string, and also returns the form in which it is stored.
    pub(super) fn parse_with_text(text: &str) -> Result<(Self, Cow<'_, str>), HashError> {
        if text.len() > MAX_TEXT {
            return Err(HashError::unusable(format!("it is longer than {MAX_TEXT} bytes")));
        }
        // The search among all notations would take longer than the check of these hashes.
        if let Some(rest) = text
            .strip_prefix(OWN_SHA256)
            .or_else(|| text.strip_prefix(generated::PREFIX))
        {
            return Ok((digest(digest::parse(Digest::Sha256, rest))?, text.into()));
        }
        let text = stored_form(text)?;
        let (format, rest) = find(&text).ok_or_else(|| schemes::unknown(&text))?;
        let stored = (format.parse)(rest)?;
        Ok((stored, text))
    }
}

/// Whether a string names its algorithm, or has the layout of ASP.NET Identity or HiveMQ. The algorithm may be unknown, and the hash invalid.
pub fn names_algorithm(text: &str) -> bool {
    // This shortcut matters because an import can have millions of hexadecimal digests.
    if !text.bytes().any(|byte| matches!(byte, b'$' | b'{')) {
        return convert_by_layout(text).is_some();
    }
    if schemes::split_scheme(text).is_some() || schemes::unsupported(text).is_some() {
        return true;
    }
    match stored_form(text) {
        Ok(text) => text.starts_with('$') || find(&text).is_some(),
        // The text is a malformed hash of a known format.
        Err(_) => true,
    }
}

/// Whether a string is a hash and no password, even if it cannot be checked. A password can begin like a hash, but has no digest.
pub fn is_hash(text: &str) -> bool {
    let rest = schemes::split_scheme(text).map_or(text, |(_, rest)| rest);
    names_algorithm(text)
        && (schemes::has_digest(rest) || schemes::unsupported(text).is_some() || StoredHash::parse(text).is_ok())
}

/// The password in a string that is marked as not hashed, such as Spring's `{noop}…`.
pub fn marked_password(text: &str) -> Option<&str> {
    PLAIN_MARKS.iter().find_map(|mark| strip_prefix(text, mark))
}

/// The name of the algorithm for display, such as "argon2id".
pub fn algorithm_name(text: &str) -> &'static str {
    if text.starts_with(pin::PREFIX) {
        return "certificate";
    }
    format_of(text).map_or("unknown", |format| format.name)
}

/// Why a hash from another program is too weak to rely on, if it is.
pub fn weakness(text: &str) -> Option<&'static str> {
    format_of(text)?.weakness
}

fn format_of(text: &str) -> Option<&'static HashFormat> {
    // Each login asks for the weakness of its hash, and the search among all notations would take longer than the check of this one.
    if text.starts_with(OWN_SHA256) {
        return Some(&SHA256);
    }
    find(&stored_form(text).ok()?).map(|(format, _)| format)
}

/// The format of a text in its stored form, and the text after its prefix.
fn find(text: &str) -> Option<(&'static HashFormat, &str)> {
    if text.ends_with("==")
        && let Some(rest) = strip_prefix(text, MOSQUITTO_SHA512.prefix)
    {
        return Some((&MOSQUITTO_SHA512, rest));
    }
    if let Some(rest) = strip_prefix(text, SPRING_SHA256.prefix)
        && spring::is_sha256(rest)
    {
        return Some((&SPRING_SHA256, rest));
    }
    FORMATS
        .iter()
        .find_map(|format| Some((format, strip_prefix(text, format.prefix)?)))
}

fn stored<T>(function: fn(T) -> HashFunction, parsed: Parsed<T>) -> Result<StoredHash, HashError> {
    let parts = parsed?;
    StoredHash::new(function(parts.parameters), parts.salt, parts.hash)
}

fn argon2(variant: Argon2Variant, rest: &str) -> Result<StoredHash, HashError> {
    stored(HashFunction::Argon2, argon2::parse(variant, rest))
}

fn bcrypt(rest: &str) -> Result<StoredHash, HashError> {
    stored(HashFunction::Bcrypt, bcrypt::parse(rest))
}

fn digest(parsed: Parsed<SaltedDigest>) -> Result<StoredHash, HashError> {
    stored(HashFunction::Digest, parsed)
}

/// Django hashes salt and password, and Werkzeug makes their HMAC. Their strings look the same.
fn digest_or_hmac(function: Digest, rest: &str) -> Result<StoredHash, HashError> {
    Ok(StoredHash {
        or_hmac: Some(function),
        ..digest(digest::parse_django(function, rest))?
    })
}

fn pbkdf2(mac_fun: MacFun, rest: &str) -> Result<StoredHash, HashError> {
    stored(HashFunction::Pbkdf2, pbkdf2::parse(mac_fun, from_base64, rest))
}

/// Django hashes the salt as it is written.
fn django_pbkdf2(mac_fun: MacFun, rest: &str) -> Result<StoredHash, HashError> {
    stored(
        HashFunction::Pbkdf2,
        pbkdf2::parse(mac_fun, |salt| Ok(salt.into()), rest),
    )
}

fn scram(mechanism: &str, rest: &str) -> Result<StoredHash, HashError> {
    let record = ScramRecord::parse(&format!("{mechanism}${rest}"))?;
    let function = HashFunction::Scram(record.parameters());
    StoredHash::new(function, record.salt().to_vec(), record.stored_key)
}

/// mosquitto-auth-plug hashes the salt as it is written, mosquitto-go-auth the decoded bytes. Their strings look the same.
fn mosquitto_pbkdf2(mac_fun: MacFun, rest: &str) -> Result<StoredHash, HashError> {
    let mut hash = django_pbkdf2(mac_fun, rest)?;
    if let Ok(with_decoded_salt) = pbkdf2(mac_fun, rest) {
        hash.salts.extend(with_decoded_salt.salts);
    }
    Ok(hash)
}

#[cfg(test)]
mod tests;
