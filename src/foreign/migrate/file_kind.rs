//! Names a file that is of another kind than the migration needs.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use anyhow::bail;
use portcullis_model::text::{Syntax, other_syntax, shown_path};

use crate::users::ForeignFormat;

const SAMPLE_BYTES: u64 = 64 << 10;
const TAR_MARK_PLACE: std::ops::Range<usize> = 257..263;
const GZIP_MARK: &[u8] = b"\x1f\x8b";
const ZIP_MARK: &[u8] = b"PK\x03\x04";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum FileKind {
    MosquittoSettings,
    AclFile,
    RabbitMqSettings,
    Users(ForeignFormat),
    Archive,
    Folder,
    Hocon,
    Yaml,
    ErlangTerms,
    Xml,
}

impl FileKind {
    /// Fails if the file looks like another kind. That is a guess, so callers ask only after the file has given them nothing.
    pub(super) fn refuse_other(self, path: &Path) -> anyhow::Result<()> {
        if let Some(found) = guess(path)
            && found != self
        {
            bail!(
                "`{}` looks like {}, not {}: {}",
                shown_path(path),
                found.name(),
                self.name(),
                self.advice(found)
            );
        }
        Ok(())
    }

    /// Replaces the error of a reader if the cause is a file of another kind.
    pub(super) fn explain(self, path: &Path, error: anyhow::Error) -> anyhow::Error {
        self.refuse_other(path).err().unwrap_or(error)
    }

    const fn name(self) -> &'static str {
        match self {
            Self::MosquittoSettings => "a mosquitto.conf",
            Self::AclFile => "an ACL file of Mosquitto",
            Self::RabbitMqSettings => "a rabbitmq.conf",
            Self::Users(ForeignFormat::PasswordFile | ForeignFormat::DigestFile) => "a password file",
            Self::Users(ForeignFormat::DynamicSecurity) => "a file of Mosquitto's dynamic security",
            Self::Users(ForeignFormat::RabbitMq) => "the definitions of RabbitMQ",
            Self::Users(ForeignFormat::Emqx4) => "an export of EMQX 4",
            Self::Users(ForeignFormat::HiveMq) => "the credentials of HiveMQ",
            Self::Archive => "an archive",
            Self::Folder => "a folder",
            Self::Hocon => "settings of another program, such as emqx.conf",
            Self::Yaml => "YAML, such as a Compose or Kubernetes file",
            Self::ErlangTerms => "Erlang terms, such as acl.conf or advanced.config",
            Self::Xml => "XML or HTML",
        }
    }

    const fn advice(self, found: Self) -> &'static str {
        match (self, found) {
            (Self::MosquittoSettings, Self::Users(ForeignFormat::RabbitMq)) => "run `portcullis migrate rabbitmq`",
            (Self::MosquittoSettings, _) => "give the path of mosquitto.conf, which names the other files",
            (Self::Users(ForeignFormat::RabbitMq), Self::MosquittoSettings) => "run `portcullis migrate mosquitto`",
            (Self::Users(ForeignFormat::RabbitMq), _) => "give the file of `rabbitmqctl export_definitions`",
            _ => "correct the line of mosquitto.conf that names it",
        }
    }
}

fn guess(path: &Path) -> Option<FileKind> {
    if path.is_dir() {
        return Some(FileKind::Folder);
    }
    // A pipe cannot be read a second time.
    if !path.is_file() {
        return None;
    }
    let mut start = Vec::new();
    File::open(path).ok()?.take(SAMPLE_BYTES).read_to_end(&mut start).ok()?;
    let is_tar = start
        .get(TAR_MARK_PLACE)
        .is_some_and(|mark| mark == b"ustar\0" || mark == b"ustar ");
    if is_tar || start.starts_with(GZIP_MARK) || start.starts_with(ZIP_MARK) {
        return Some(FileKind::Archive);
    }
    guess_text(String::from_utf8_lossy(&start).trim_start_matches('\u{feff}'))
}

fn guess_text(text: &str) -> Option<FileKind> {
    let has_line = |starts: &[&str]| {
        text.lines()
            .any(|line| starts.iter().any(|start| line.starts_with(start)))
    };
    if has_line(&[
        "auth_backends.",
        "loopback_users",
        "default_user",
        "load_definitions",
        "management.",
    ]) {
        return Some(FileKind::RabbitMqSettings);
    }
    match other_syntax(text) {
        Some(Syntax::Hocon) => return Some(FileKind::Hocon),
        Some(Syntax::Yaml) => return Some(FileKind::Yaml),
        Some(Syntax::ErlangTerms) => return Some(FileKind::ErlangTerms),
        Some(Syntax::Xml) => return Some(FileKind::Xml),
        None => {}
    }
    // A bridge has lines that begin with `topic` too, so the settings are recognised first.
    if has_line(&[
        "listener ",
        "connection ",
        "include_dir ",
        "password_file ",
        "acl_file ",
        "plugin ",
        "auth_plugin ",
    ]) {
        return Some(FileKind::MosquittoSettings);
    }
    if has_line(&["topic ", "pattern "]) {
        return Some(FileKind::AclFile);
    }
    ForeignFormat::of(text).map(FileKind::Users)
}
