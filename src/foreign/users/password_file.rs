//! Files with lines `NAME:HASH`: those of `mosquitto_passwd`, `vmq-passwd` and `htpasswd`.

use std::io;
use std::io::BufRead;

use portcullis_hash::{is_hash, names_algorithm};
use portcullis_model::text::byte_size;

use super::entry::{EntrySink, ForeignEntry, ForeignUser, note};
use super::error::ForeignFileError;
use super::further_fields::FurtherFields;

const MAX_LINE_BYTES: usize = 64 << 10;
const DES_HASH_BYTES: usize = 13;
const MIN_DIGEST_BYTES: usize = 22;

/// Whether these lines, without comments, are those of a password file.
pub(super) fn has_hashes(lines: &[&str]) -> bool {
    let with_hash = || lines.iter().filter(|line| has_hash(line));
    // YAML and HOCON can have a hash in one of their lines, but with a space before it.
    with_hash().any(|line| !line.contains(": ")) || with_hash().count() * 2 > lines.len()
}

/// Whether one of these lines is `NAME:DIGEST`, without a space after the colon as in YAML.
pub(super) fn has_digests(lines: &[&str]) -> bool {
    let has_digest = |line: &str| split(line).is_some_and(|fields| is_digest(fields.hash.trim_start_matches('!')));
    lines
        .iter()
        .any(|line| is_plausible(line) && !line.contains(": ") && has_digest(line))
}

/// Whether all these lines are `NAME:TEXT`.
pub(super) fn has_only_pairs(lines: &[&str]) -> bool {
    let is_pair = |line: &&str| split(line).is_some_and(|fields| is_plausible(line) && !fields.hash.is_empty());
    !lines.is_empty() && lines.iter().all(is_pair)
}

fn has_hash(line: &str) -> bool {
    is_plausible(line) && split(line).is_some_and(|fields| is_hash(fields.hash.trim_start_matches('!')))
}

/// Lines of JSON and of tables have colons too.
fn is_plausible(line: &str) -> bool {
    let name = line.split(':').next().unwrap_or_default();
    !name.is_empty() && !name.contains(['"', '{', '[', ',', ';', '\t'])
}

struct PasswordLine<'a> {
    name: &'a str,
    hash: &'a str,
    /// Further fields, which Apache and nginx ignore.
    more: &'a str,
}

fn split(line: &str) -> Option<PasswordLine<'_>> {
    let (name, rest) = line.split_once(':')?;
    let name = name.trim();
    let rest = rest.trim();
    Some(match rest.split_once(':') {
        // Werkzeug's hashes and SCRAM keys contain colons.
        Some((hash, more)) if !hash.starts_with("SCRAM-") && !["pbkdf2", "scrypt"].contains(&hash) => PasswordLine {
            name,
            hash: hash.trim(),
            more,
        },
        _ => PasswordLine {
            name,
            hash: rest,
            more: "",
        },
    })
}

/// What a password file can have in place of a password.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Hashes {
    /// Each hash names its algorithm.
    Named,
    /// The operator has named the algorithm of those that do not.
    AlsoDigests,
}

pub(super) fn read<E: From<ForeignFileError>>(
    file: &mut dyn BufRead,
    hashes: Hashes,
    sink: &mut EntrySink<'_, E>,
) -> Result<(), E> {
    let mut bytes = Vec::new();
    let mut number = 0;
    let mut commented = 0;
    let mut further = FurtherFields::default();
    while read_line(file, &mut bytes).map_err(ForeignFileError::from)? {
        number += 1;
        let line = String::from_utf8_lossy(&bytes);
        let line = line.trim_start_matches('\u{feff}').trim();
        if let Some(comment) = line.strip_prefix('#') {
            commented += usize::from(has_hash(comment));
        } else if let Some(PasswordLine { name, hash, more }) = split(line) {
            let mut user = user(hash, more, hashes);
            if let Ok(user) = &mut user {
                further.read(number, more, user);
            }
            sink(ForeignEntry::new(number, name.to_owned(), user))?;
        } else if !line.is_empty() {
            let why = "is not a line `NAME:HASH`".to_owned();
            sink(ForeignEntry::new(number, String::new(), Err(why)))?;
        }
    }
    further.report(sink)?;
    note(sink, commented, "user", |users| {
        format!("left out: {users} in lines that begin with `#`")
    })
}

fn user(marked_hash: &str, more: &str, hashes: Hashes) -> Result<ForeignUser, String> {
    // `passwd -l` locks a user in this way.
    let hash = marked_hash.trim_start_matches('!');
    let shadow_fields: Vec<_> = more.split(':').collect();
    let why = if matches!(shadow_fields.as_slice(), [_, _, _, _, _, expiry, _] if !expiry.is_empty()) {
        "has an expiry date, which is not read: import this user from CSV with `expires_at`"
    } else if names_algorithm(hash) || (hashes == Hashes::AlsoDigests && is_digest(hash)) {
        return Ok(ForeignUser {
            disabled: hash.len() < marked_hash.len(),
            ..ForeignUser::with_hash(hash)
        });
    } else if ["", "*", "x"].contains(&hash) {
        "has no password"
    } else if is_digest(hash) {
        "has a plain password or a digest without a scheme: name the algorithm of a digest, or set the password again"
    } else if looks_like_des(hash) {
        "has a plain password or a DES hash (`htpasswd -d`), which is not supported: set the password again"
    } else {
        "has a plain password or a hash without a scheme: set the password again with the program that wrote the file"
    };
    Err(why.to_owned())
}

/// Whether a text can be a digest of at least 128 bits, in hexadecimal or base64.
fn is_digest(hash: &str) -> bool {
    let is_digit = |byte: u8| byte.is_ascii_alphanumeric() || b"+/=".contains(&byte);
    hash.len() >= MIN_DIGEST_BYTES && hash.bytes().all(is_digit)
}

fn looks_like_des(hash: &str) -> bool {
    hash.len() == DES_HASH_BYTES
        && hash
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"./".contains(&byte))
}

/// Reads a line that ends with LF, CRLF or CR. Returns false at the end of the file.
fn read_line(file: &mut dyn BufRead, line: &mut Vec<u8>) -> io::Result<bool> {
    line.clear();
    loop {
        let buffer = file.fill_buf()?;
        if buffer.is_empty() {
            return Ok(!line.is_empty());
        }
        let text = buffer
            .split(|byte| matches!(byte, b'\n' | b'\r'))
            .next()
            .unwrap_or_default();
        let length = text.len();
        let end = buffer.get(text.len()).copied();
        line.extend_from_slice(text);
        if line.len() > MAX_LINE_BYTES {
            let why = format!("a line is longer than the limit of {}", byte_size(MAX_LINE_BYTES));
            return Err(io::Error::other(why));
        }
        file.consume(length + usize::from(end.is_some()));
        if end == Some(b'\r') && file.fill_buf()?.starts_with(b"\n") {
            file.consume(1);
        }
        if end.is_some() {
            return Ok(true);
        }
    }
}
