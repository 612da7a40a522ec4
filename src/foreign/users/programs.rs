//! Recognises the files of other programs, and names those that cannot be imported.

use std::io::BufRead;

use portcullis_model::text::{Syntax, lines, other_syntax};

use super::document::{MAX_DOCUMENT_BYTES, read_document};
use super::entry::EntrySink;
use super::error::ForeignFileError;
use super::password_file::Hashes;
use super::{dynamic_security, emqx_4, hivemq, password_file, rabbitmq};

const EMQX_5_WAY_OUT: &str = "give the whole archive to `portcullis migrate emqx`";

/// A kind of file that is no text, and the bytes by which it is recognised.
struct BinaryFile {
    offset: usize,
    mark: &'static [u8],
    name: &'static str,
}

const BINARY_FILES: [BinaryFile; 6] = [
    BinaryFile {
        offset: 0,
        mark: b"\x1f\x8b",
        name: "a gzip archive",
    },
    BinaryFile {
        offset: 257,
        mark: b"ustar\0",
        name: "a tar archive",
    },
    BinaryFile {
        offset: 257,
        mark: b"ustar  \0",
        name: "a tar archive",
    },
    BinaryFile {
        offset: 0,
        mark: b"\x28\xb5\x2f\xfd",
        name: "a zstd archive",
    },
    BinaryFile {
        offset: 0,
        mark: b"\xfd7zXZ\0",
        name: "an xz archive",
    },
    BinaryFile {
        offset: 0,
        mark: b"7z\xbc\xaf\x27\x1c",
        name: "a 7z archive",
    },
];
const MNESIA_TABLE: &[u8] = b"\x01\x02\x03\x04cXM\x0b";

/// A file of another program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ForeignFormat {
    PasswordFile,
    /// A password file whose hashes need the algorithm of the import.
    DigestFile,
    DynamicSecurity,
    RabbitMq,
    Emqx4,
    HiveMq,
}

/// Refuses archives and other files that are no text. `start` is the first 512 bytes, as they arrived.
pub fn refuse_binary(start: &[u8]) -> Result<(), ForeignFileError> {
    let has = |offset: usize, bytes: &[u8]| start.get(offset..).is_some_and(|rest| rest.starts_with(bytes));
    let why = match BINARY_FILES.into_iter().find(|file| has(file.offset, file.mark)) {
        Some(BinaryFile { name, .. }) => format!(
            "is {name}: unpack it, and import the file inside. If it is the export of EMQX 5 or later \
             (`emqx-export-….tar.gz`), {EMQX_5_WAY_OUT}"
        ),
        None if has(0, MNESIA_TABLE) => {
            format!("is a Mnesia table from the export of EMQX 5 or later: {EMQX_5_WAY_OUT}")
        }
        None => return Ok(()),
    };
    Err(ForeignFileError::new(why))
}

fn content_of(start: &str) -> Vec<&str> {
    let is_content = |line: &&str| !line.is_empty() && !line.starts_with('#');
    lines(start).map(str::trim).filter(is_content).collect()
}

/// The format of a text by its first 64 KiB. Returns `None` if it is no file of another program.
pub fn recognise(start: &str) -> Result<Option<ForeignFormat>, ForeignFileError> {
    let content = content_of(start);
    if start.trim_start().starts_with('<') && start.contains(hivemq::ROOT_TAG) {
        return Ok(Some(ForeignFormat::HiveMq));
    }
    let is_ldif = content.iter().take(2).any(|line| line.starts_with("dn: "));
    if !is_ldif && password_file::has_hashes(&content) {
        return Ok(Some(ForeignFormat::PasswordFile));
    }
    let why = match other_syntax(start) {
        _ if is_ldif => {
            "is LDIF: create an LDAP authenticator for the directory, or export `uid` and `userPassword` as the CSV \
             columns `user_id` and `password_hash`"
        }
        _ if is_acl_file(&content) => {
            "is an ACL file of Mosquitto or VerneMQ, which has rules and no users: run `portcullis migrate \
             mosquitto`, or write the rules with `portcullis rules set`"
        }
        Some(Syntax::Hocon) => {
            "is HOCON, as in `emqx.conf`, which has settings and no users: import a file of users, such as the one \
             that `bootstrap_file` names"
        }
        Some(Syntax::ErlangTerms) => {
            "has Erlang terms, as in EMQX's `acl.conf`, which has rules and no users: write the rules with \
             `portcullis rules set`"
        }
        Some(Syntax::Yaml) => "is YAML: save the users as CSV or JSON",
        Some(Syntax::Xml) => "is XML or HTML: save the users as CSV, xlsx or JSON",
        None if password_file::has_digests(&content) => {
            "has lines `NAME:TEXT` without a scheme: if these are digests, name their algorithm, as in `--algorithm sha256 \
             --salt-position disable`. If they are plain passwords, hash a copy with `mosquitto_passwd -U FILE`"
        }
        None if password_file::has_only_pairs(&content) => {
            "has lines `NAME:PASSWORD` without a hash that can be checked (DES of `htpasswd -d` cannot): if these \
             are plain passwords, hash a copy with `mosquitto_passwd -U FILE`, or save them as CSV with the header \
             `user_id,password`"
        }
        None => return Ok(json_format(start)),
    };
    Err(ForeignFileError::new(why))
}

fn is_acl_file(content: &[&str]) -> bool {
    let is_rule = |line: &&str| line.starts_with("topic ") || line.starts_with("pattern ");
    // The last line can be cut.
    let complete = content.split_last().map_or(content, |(_, complete)| complete);
    content.iter().any(is_rule) && complete.iter().all(|line| is_rule(line) || line.starts_with("user "))
}

/// The keys by which the JSON file of a program is recognised. Either list is enough.
struct JsonSigns {
    format: ForeignFormat,
    any_of: &'static [&'static str],
    all_of: &'static [&'static str],
}

const JSON_SIGNS: [JsonSigns; 3] = [
    JsonSigns {
        format: ForeignFormat::Emqx4,
        any_of: &["auth_mnesia", "auth_username", "auth_clientid"],
        all_of: &["version", "rules", "rawsql"],
    },
    JsonSigns {
        format: ForeignFormat::RabbitMq,
        any_of: &[
            "rabbit_version",
            "rabbitmq_version",
            "hashing_algorithm",
            "vhosts",
            "bindings",
        ],
        all_of: &["users", "name", "tags", "password_hash"],
    },
    JsonSigns {
        format: ForeignFormat::DynamicSecurity,
        any_of: &["defaultACLAccess", "changeIndex", "rolename", "encoded_password"],
        all_of: &["clients", "username", "salt", "iterations"],
    },
];

/// The start of a large document is no valid JSON, and may end before the users. So any of the program's keys counts.
fn json_format(start: &str) -> Option<ForeignFormat> {
    let has = |key: &&str| {
        let key = format!("\"{key}\"");
        let mut after_key = start.split(key.as_str()).skip(1);
        after_key.any(|rest| rest.trim_start().starts_with(':'))
    };
    let signs = JSON_SIGNS
        .iter()
        .find(|signs| signs.any_of.iter().any(has) || signs.all_of.iter().all(has))?;
    Some(signs.format)
}

impl ForeignFormat {
    /// The format of a text by its first 64 KiB, if it is a file of users.
    pub fn of(start: &str) -> Option<Self> {
        recognise(start).ok().flatten()
    }

    /// The format of a text whose digests the import can read, because it knows their algorithm.
    pub fn with_algorithm(start: &str) -> Option<Self> {
        password_file::has_digests(&content_of(start)).then_some(Self::DigestFile)
    }

    pub const fn name(self) -> &'static str {
        match self {
            Self::PasswordFile => "password file of Mosquitto, VerneMQ or htpasswd",
            Self::DigestFile => "password file with digests",
            Self::DynamicSecurity => "dynamic security file of Mosquitto",
            Self::RabbitMq => "definitions of RabbitMQ",
            Self::Emqx4 => "export of EMQX 4",
            Self::HiveMq => "credentials of HiveMQ",
        }
    }

    /// Reads the whole file, as UTF-8 without a mark. This function blocks.
    pub fn read<E: From<ForeignFileError>>(self, file: &mut dyn BufRead, sink: &mut EntrySink<'_, E>) -> Result<(), E> {
        let read = match self {
            Self::PasswordFile => return password_file::read(file, Hashes::Named, sink),
            Self::DigestFile => return password_file::read(file, Hashes::AlsoDigests, sink),
            Self::HiveMq => return hivemq::read(file, sink),
            Self::DynamicSecurity => dynamic_security::read,
            Self::RabbitMq => rabbitmq::read,
            Self::Emqx4 => emqx_4::read,
        };
        read_document(self.name(), file, MAX_DOCUMENT_BYTES, |document| read(document, sink))
    }
}
