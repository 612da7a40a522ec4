//! Secrets of authenticators: values in the settings, or names of files and environment variables that each node reads.
//!
//! A named secret can be changed on the nodes without changing the settings.

use std::path::{Component, Path, PathBuf};

use portcullis_model::auth::Secret;
use portcullis_model::text;
use portcullis_model::text::{Encoding, MAX_KEY_BYTES};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::secret_folder::{MISSING_VARIABLE, SecretFolder};

/// Prefix of the variables that settings may name, so that they cannot read others.
const VARIABLE_PREFIX: &str = "PORTCULLIS_SECRET_";

/// A secret in the settings. An empty value means that there is none.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(try_from = "String", into = "String")]
#[schemars(
    description = "The secret itself, or `file:NAME` or `env:NAME` to read it on each node.",
    extend("x-secret" = true, "x-nameable" = true, "x-keeps-secrets" = true)
)]
pub(crate) enum SecretSource {
    /// The secret itself.
    Value(Secret),
    /// A file in the node's `backends.secrets_dir`.
    File(PathBuf),
    /// An environment variable of the node.
    Variable(String),
}

impl Default for SecretSource {
    fn default() -> Self {
        Self::Value(Secret::new(""))
    }
}

impl TryFrom<String> for SecretSource {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        if let Some(name) = text.strip_prefix("env:") {
            let is_name = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
            if name.starts_with(VARIABLE_PREFIX) && name.bytes().all(is_name) {
                return Ok(Self::Variable(name.to_owned()));
            }
            return Err(format!("names a variable that does not begin with `{VARIABLE_PREFIX}`"));
        }
        let Some(path) = text.strip_prefix("file://").or_else(|| text.strip_prefix("file:")) else {
            return Ok(Self::Value(Secret::new(text)));
        };
        let mut parts = Path::new(path).components().peekable();
        if parts.peek().is_some() && parts.all(|part| matches!(part, Component::Normal(_))) {
            // Each file gets one spelling, because `backends.secret_hosts` compares names.
            Ok(Self::File(Path::new(path).components().collect()))
        } else {
            Err("must name a file in the folder `backends.secrets_dir` of each node, as `file:NAME`".to_owned())
        }
    }
}

impl From<SecretSource> for String {
    fn from(source: SecretSource) -> Self {
        match source {
            SecretSource::Value(secret) => Self::from_utf8_lossy(secret.expose()).into_owned(),
            SecretSource::File(path) => format!("file:{}", path.display()),
            SecretSource::Variable(name) => format!("env:{name}"),
        }
    }
}

impl SecretSource {
    /// The secret, if it is in the settings.
    pub(crate) fn value(&self) -> Option<&Secret> {
        match self {
            Self::Value(secret) => Some(secret),
            Self::File(_) | Self::Variable(_) => None,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.value().is_some_and(|secret| secret.expose().is_empty())
    }

    /// The secret as a password. A file counts without its byte order mark and the line ends that editors add.
    ///
    /// Reads files: must not be called on async threads where that can be avoided.
    pub(crate) fn resolve(&self, secrets_dir: &SecretFolder) -> Result<Secret, String> {
        let saved = self.read(secrets_dir, MAX_KEY_BYTES)?;
        if !matches!(self, Self::File(_)) {
            return Ok(saved);
        }
        // A file that is not Unicode may hold random bytes, which must not be converted.
        let is_unicode = text::decode(saved.expose()).is_ok_and(|text| text.encoding != Encoding::Windows1252);
        Ok(match text::password(saved.expose()) {
            Ok(password) if is_unicode => Secret::new(password.as_bytes()),
            _ => Secret::new(text::without_line_end(saved.expose())),
        })
    }

    /// The bytes as this node has them now. Refuses a file of more than `limit` bytes. This function blocks.
    pub(crate) fn read(&self, secrets_dir: &SecretFolder, limit: usize) -> Result<Secret, String> {
        if let Some(copied) = secrets_dir.copy_of(self) {
            return Ok(Secret::new(copied));
        }
        match self {
            Self::Value(secret) => Ok(secret.clone()),
            Self::Variable(name) => std::env::var(name)
                .map(Secret::new)
                .map_err(|_| format!("{MISSING_VARIABLE} `{name}`")),
            Self::File(name) => secrets_dir.read(name, limit),
        }
    }
}

/// Whether a text names a secret instead of being one.
pub fn names_a_secret(text: &str) -> bool {
    SecretSource::try_from(text.to_owned()).is_ok_and(|source| source.value().is_none())
}

/// A field of the settings that names a secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SecretReference {
    /// The path of the field, such as `/ssl/keyfile`.
    pub path: String,
    /// `file:NAME` or `env:NAME`.
    pub name: String,
}

/// Lists each `file:NAME` and `env:NAME` in stored settings.
pub fn named_secrets(settings: &str) -> Vec<SecretReference> {
    named_secrets_in(&serde_json::from_str(settings).unwrap_or_default())
}

pub(crate) fn named_secrets_in(settings: &Value) -> Vec<SecretReference> {
    let fields = secret_fields("", settings).into_iter();
    fields
        .map(|field| SecretReference {
            path: field.path,
            name: field.source.into(),
        })
        .collect()
}

pub(crate) struct SecretField {
    pub(crate) path: String,
    pub(crate) source: SecretSource,
}

/// Finds named secrets anywhere in the settings: no other text begins with `file:` or `env:`.
pub(crate) fn secret_fields(path: &str, value: &Value) -> Vec<SecretField> {
    match value {
        Value::String(text) => match SecretSource::try_from(text.clone()) {
            Ok(SecretSource::Value(_)) | Err(_) => Vec::new(),
            Ok(source) => vec![SecretField {
                path: path.to_owned(),
                source,
            }],
        },
        Value::Array(items) => items.iter().flat_map(|item| secret_fields(path, item)).collect(),
        Value::Object(fields) => fields
            .iter()
            .flat_map(|(name, field)| secret_fields(&format!("{path}/{name}"), field))
            .collect(),
        _ => Vec::new(),
    }
}

/// Names the passwords in files and variables that an editor may have changed in a way that cannot be undone. This function reads files.
pub(crate) fn doubtful_passwords(settings: &str, secrets_dir: &SecretFolder) -> Vec<String> {
    let settings = serde_json::from_str(settings).unwrap_or_default();
    let mut doubts = Vec::new();
    for SecretField { path, source } in secret_fields("", &settings) {
        if !path.ends_with("password") && !path.ends_with("client_secret") {
            continue;
        }
        let Ok(secret) = source.resolve(secrets_dir) else {
            continue;
        };
        let why = match std::str::from_utf8(secret.expose()) {
            Ok(text) if text.trim() == text => continue,
            Ok(_) => "begins or ends with a space or a line end, which counts as a part of the password",
            Err(_) => "is not UTF-8",
        };
        doubts.push(format!("`{}` {why}", String::from(source)));
    }
    doubts
}

/// Describes the first named file or variable whose content is only a placeholder. This function reads files.
pub(crate) fn unfilled_source(settings: &str, secrets_dir: &SecretFolder) -> Option<String> {
    for SecretField { source, .. } in secret_fields("", &serde_json::from_str(settings).unwrap_or_default()) {
        if let Ok(secret) = source.resolve(secrets_dir)
            && std::str::from_utf8(secret.expose()).is_ok_and(text::is_unfilled)
        {
            let name = String::from(source);
            return Some(format!(
                "`{name}` has a placeholder that was not filled in: put the secret there"
            ));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::SecretSource;

    fn parse(text: &str) -> Result<SecretSource, String> {
        SecretSource::try_from(text.to_owned())
    }

    #[test]
    fn a_secret_is_a_value_or_read_from_a_file_or_variable() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("mysql"), "s3cret\n").unwrap();
        let exposed = |text: &str| {
            let secret = parse(text).unwrap().resolve(&dir.path().into());
            secret.map(|secret| secret.expose().to_vec())
        };
        assert_eq!(exposed("pa:ss").unwrap(), b"pa:ss");
        assert_eq!(exposed("file:mysql").unwrap(), b"s3cret");
        assert_eq!(exposed("file://mysql").unwrap(), b"s3cret");
        assert!(exposed("file:other").unwrap_err().contains("other"));
        let missing = exposed("env:PORTCULLIS_SECRET_MISSING").unwrap_err();
        assert!(missing.contains("PORTCULLIS_SECRET_MISSING"), "{missing}");
        for text in ["pa:ss", "file:mysql", "env:PORTCULLIS_SECRET_A"] {
            assert_eq!(String::from(parse(text).unwrap()), text);
        }
    }

    #[test]
    fn a_password_is_read_as_editors_save_it_and_never_cut() {
        let dir = tempfile::tempdir().unwrap();
        let read = |bytes: &[u8]| {
            std::fs::write(dir.path().join("pw"), bytes).unwrap();
            let doubts = super::doubtful_passwords(r#"{"password": "file:pw"}"#, &dir.path().into());
            let secret = parse("file:pw").unwrap().resolve(&dir.path().into());
            secret.map(|secret| (secret.expose().to_vec(), doubts.len()))
        };
        assert_eq!(read(b"\xef\xbb\xbfpw\r\n\r\n"), Ok((b"pw".to_vec(), 0)));
        assert_eq!(read(b"\xff\xfep\0w\0\r\0\n\0"), Ok((b"pw".to_vec(), 0)));
        assert_eq!(read(b"pw \n"), Ok((b"pw ".to_vec(), 1)));
        assert_eq!(read(b"\xfc\xa0\n"), Ok((b"\xfc\xa0".to_vec(), 1)));
        assert!(read(&[b'x'; 70_000]).unwrap_err().ends_with("the limit of 64 KiB"));
    }

    #[test]
    fn a_file_with_an_unfilled_placeholder_is_named_but_still_read() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("key"), "${JWT_KEY}\n").unwrap();
        let why = super::unfilled_source(r#"{"secret": "file:key"}"#, &dir.path().into()).unwrap();
        assert!(why.contains("`file:key`") && !why.contains("JWT_KEY"), "{why}");
        assert!(parse("file:key").unwrap().resolve(&dir.path().into()).is_ok());
    }

    #[test]
    fn settings_cannot_read_other_files_and_variables_of_a_node() {
        for text in [
            "file:/etc/shadow",
            "file:///etc/shadow",
            "file:../x",
            "file:a/../../x",
            "file:",
            "env:PATH",
            "env:",
            "env:PORTCULLIS_API_KEY",
        ] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
