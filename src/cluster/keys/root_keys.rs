//! Reads the root key, which encrypts the key ring, from the source that `[secrets]` names.

use std::io;
use std::os::unix::fs::FileTypeExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use portcullis_model::auth::ClusterKey;
use portcullis_model::text::ascii_key;
use portcullis_store::Store;
use portcullis_store::disk::write_private;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::task::spawn_blocking;
use zeroize::Zeroizing;

use crate::background::blocking_io;

const AUTO: &str = "auto";
const READ_TIMEOUT: Duration = Duration::from_secs(10);
const MIN_BYTES: usize = 32;
const MAX_BYTES: usize = 4096;

/// The section `secrets` of the configuration.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct SecretsSettings {
    pub root_key: String,
    /// Empty, except during a rotation.
    pub previous_root_key: String,
}

impl Default for SecretsSettings {
    fn default() -> Self {
        Self {
            root_key: AUTO.to_owned(),
            previous_root_key: String::new(),
        }
    }
}

enum KeySource {
    File(PathBuf),
    Variable(String),
    Command(String),
}

impl KeySource {
    /// Returns `None` for `auto`. The error does not repeat the text, which could be the key itself.
    /// `name` is that of the setting or option.
    fn parse(name: &str, text: &str) -> Result<Option<Self>, String> {
        Ok(Some(match text.split_once(':') {
            None if text == AUTO => return Ok(None),
            Some(("file", path)) => Self::File(path.into()),
            Some(("env", variable)) => Self::Variable(variable.into()),
            Some(("command", line)) => Self::Command(line.into()),
            Some(("credential", credential)) => {
                let missing = || format!("`{name}` needs `LoadCredential=` in the systemd unit");
                let folder = std::env::var_os("CREDENTIALS_DIRECTORY").ok_or_else(missing)?;
                Self::File(PathBuf::from(folder).join(credential))
            }
            _ => {
                return Err(format!(
                    "`{name}` must be auto, file:PATH, env:NAME, credential:NAME or command:PATH ARGS"
                ));
            }
        }))
    }

    async fn read(&self) -> io::Result<Vec<ClusterKey>> {
        tokio::time::timeout(READ_TIMEOUT, self.read_without_limit()).await?
    }

    async fn read_without_limit(&self) -> io::Result<Vec<ClusterKey>> {
        match self {
            Self::File(path) => read_key(tokio::fs::File::open(path).await?).await,
            Self::Variable(name) => {
                let value = std::env::var_os(name).ok_or_else(|| io::Error::other("the variable is not set"))?;
                readings(value.as_encoded_bytes())
            }
            Self::Command(line) => read_key_from_command(line).await,
        }
    }

    /// Reads the keys, and adds the new ones to `known`. Logs a failure with the name of the setting.
    async fn read_into(&self, known: &mut Vec<ClusterKey>, setting: &str) -> io::Result<Vec<ClusterKey>> {
        let keys = self
            .read()
            .await
            .inspect_err(|error| tracing::warn!(setting, %error, "root key not readable"))?;
        for key in &keys {
            if !known.contains(key) {
                known.push(key.clone());
            }
        }
        Ok(keys)
    }

    async fn is_pipe(&self) -> bool {
        let Self::File(path) = self else { return false };
        tokio::fs::metadata(path)
            .await
            .is_ok_and(|file| file.file_type().is_fifo())
    }
}

async fn read_key_from_command(line: &str) -> io::Result<Vec<ClusterKey>> {
    let mut words = line.split_whitespace();
    let mut child = tokio::process::Command::new(words.next().unwrap_or_default())
        .args(words)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()?;
    let output = child.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?;
    let keys = read_key(output).await;
    let status = child.wait().await?;
    if !status.success() {
        return Err(io::Error::other(format!("the command failed with {status}")));
    }
    keys
}

async fn read_key(source: impl AsyncRead + Unpin) -> io::Result<Vec<ClusterKey>> {
    let mut bytes = Zeroizing::new(Vec::new());
    source.take(MAX_BYTES as u64 + 1).read_to_end(&mut bytes).await?;
    if bytes.len() > MAX_BYTES {
        // A refusal would lock the data of a cluster that has such a key.
        tracing::warn!(limit = MAX_BYTES, "root key too long; only its first bytes count");
        bytes.truncate(MAX_BYTES);
    }
    readings(&bytes)
}

/// Returns the keys that the bytes of a source can mean. There are two if an editor has added a byte order mark or saved UTF-16:
/// the intended key, and the key that release 0.1.0 made of these bytes.
fn readings(bytes: &[u8]) -> io::Result<Vec<ClusterKey>> {
    let verbatim = parse_key(bytes)?;
    let plain = ascii_key(bytes).and_then(|key| parse_key(key.as_bytes()).ok());
    let plain = plain.filter(|plain| *plain != verbatim);
    Ok(plain.into_iter().chain([verbatim]).collect())
}

/// 64 hexadecimal digits are the key itself. Other random data is hashed.
fn parse_key(bytes: &[u8]) -> io::Result<ClusterKey> {
    let bytes = if bytes.is_ascii() { bytes.trim_ascii() } else { bytes };
    if bytes.len() < MIN_BYTES {
        return Err(io::Error::other(
            "the key has fewer than 32 bytes: create one with `openssl rand -hex 32`",
        ));
    }
    Ok(ClusterKey::new(
        hex::FromHex::from_hex(bytes).unwrap_or_else(|_| Sha256::digest(bytes).into()),
    ))
}

/// The keys in `root.key`, also after an editor has saved it. The other nodes replace a damaged key.
fn stored_keys(file: &[u8]) -> Vec<ClusterKey> {
    let text = ascii_key(file).unwrap_or_default();
    let intended: Vec<_> = text.lines().flat_map(|line| parse_key(line.as_bytes())).collect();
    // A cluster can have begun with the bytes of a line, including a byte order mark.
    let intact_lines = file.split(|byte| *byte == b'\n').flat_map(str::from_utf8);
    let mut keys: Vec<_> = intact_lines.flat_map(|line| parse_key(line.as_bytes())).collect();
    keys.retain(|key| !intended.contains(key));
    keys.extend(intended);
    keys
}

/// The root keys that this node has.
pub struct RootKeys {
    store: Store,
    /// The source in `secrets.root_key`; `None` for `auto`.
    current: Option<KeySource>,
    /// The source in `secrets.previous_root_key`.
    previous: Option<KeySource>,
    /// The keys that the sources have given, oldest first. A node keeps them when a source changes.
    external: Vec<ClusterKey>,
    pub(crate) file: PathBuf,
    /// The keys in the file, oldest first. There are several during a rotation.
    pub(crate) stored: Vec<ClusterKey>,
}

impl RootKeys {
    /// Reads `root.key`, but no other source yet. Blocking.
    pub fn open(settings: &SecretsSettings, data_dir: &Path, store: Store) -> Result<Self, String> {
        let previous = match settings.previous_root_key.as_str() {
            "" => None,
            text => KeySource::parse("secrets.previous_root_key", text)?,
        };
        let current = KeySource::parse("secrets.root_key", &settings.root_key)?;
        let file = data_dir.join("root.key");
        let stored = match std::fs::read(&file).map(Zeroizing::new) {
            Ok(bytes) => stored_keys(&bytes),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            Err(error) => return Err(format!("cannot read `{}`: {error}", file.display())),
        };
        Ok(Self {
            store,
            current,
            previous,
            external: Vec::new(),
            file,
            stored,
        })
    }

    /// Reads the sources, and gives all keys to the store. Returns the key of `secrets.root_key`; `None` for `auto`.
    pub async fn load(&mut self) -> Result<Option<ClusterKey>, String> {
        let mut current = Ok(None);
        if let Some(source) = &self.current {
            current = match source.read_into(&mut self.external, "root_key").await {
                Ok(keys) => Ok(keys.into_iter().next()),
                Err(error) => Err(format!("cannot read `secrets.root_key`: {error}")),
            };
        }
        if let Some(source) = &self.previous {
            // A failure is only logged, because the previous key may no longer be needed.
            let _ = source.read_into(&mut self.external, "previous_root_key").await;
        }
        self.publish().await?;
        current
    }

    /// Gives the keys of a source that an option of a command names to the store, and returns the first; `None` for `auto`.
    pub async fn load_from_option(&mut self, option: &str, text: &str) -> Result<Option<ClusterKey>, String> {
        let mut first = None;
        if let Some(source) = KeySource::parse(option, text)? {
            let keys = source.read_into(&mut self.external, option).await;
            let keys = keys.map_err(|error| format!("cannot read `{option}`: {error}"))?;
            first = keys.into_iter().next();
        }
        self.publish().await?;
        Ok(first)
    }

    /// Fails unless a source or `root.key` has this key now. The keys in memory do not count.
    pub(crate) async fn find(&self, key: &ClusterKey) -> Result<(), String> {
        let stored = Zeroizing::new(tokio::fs::read(&self.file).await.unwrap_or_default());
        if stored_keys(&stored).contains(key) {
            return Ok(());
        }
        let mut problems = Vec::new();
        for (setting, source) in [("root_key", &self.current), ("previous_root_key", &self.previous)] {
            let Some(source) = source else { continue };
            if source.is_pipe().await {
                // A pipe has given its key once, and opening it again would block a thread.
                return Ok(());
            }
            problems.push(match source.read().await {
                Ok(found) if found.contains(key) => return Ok(()),
                Ok(found) => format!(
                    "`secrets.{setting}` has the key {}",
                    found.first().map(ClusterKey::id).unwrap_or_default()
                ),
                Err(error) => format!("cannot read `secrets.{setting}`: {error}"),
            });
        }
        if problems.is_empty() {
            problems.push("`root.key` does not contain it".to_owned());
        }
        Err(format!(
            "the root key {} is only in memory: {}",
            key.id(),
            problems.join("; ")
        ))
    }

    pub(crate) fn runs_command(&self) -> bool {
        [&self.current, &self.previous]
            .iter()
            .any(|source| matches!(source, Some(KeySource::Command(_))))
    }

    /// Replaces the keys in `root.key`, durably.
    pub(crate) async fn save(&mut self, keys: Vec<ClusterKey>) -> Result<(), String> {
        let text: Zeroizing<String> = Zeroizing::new(keys.iter().map(|key| hex::encode(key.expose()) + "\n").collect());
        let file = self.file.clone();
        blocking_io(move || write_private(&file, text.as_bytes()))
            .await
            .map_err(|error| format!("cannot write `root.key`: {error}"))?;
        self.stored = keys;
        self.publish().await
    }

    async fn publish(&self) -> Result<(), String> {
        let store = self.store.clone();
        let keys = [&self.external[..], &self.stored].concat();
        let result = spawn_blocking(move || store.set_root_keys(keys)).await;
        result
            .map_err(|panic| panic.to_string())?
            .map_err(|error| error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn errors_of_a_source_do_not_show_the_key() {
        assert!(
            !KeySource::parse("root_key", "hunter2")
                .err()
                .unwrap()
                .contains("hunter2")
        );
        for (source, expected) in [
            ("command:echo hunter2", "fewer than 32 bytes"),
            ("command:false hunter2", "exit status: 1"),
            ("command:yes hunter2", "the command failed"),
            ("env:hunter2", "not set"),
        ] {
            let error = KeySource::parse("", source)
                .unwrap()
                .unwrap()
                .read()
                .await
                .unwrap_err()
                .to_string();
            assert!(error.contains(expected) && !error.contains("hunter2"), "{error}");
        }
    }

    #[test]
    fn a_key_with_a_byte_order_mark_opens_what_either_form_has_encrypted() {
        let text = "07".repeat(32);
        let marked = format!("\u{feff}{text}\r\n");
        let plain = ClusterKey::new([7; 32]);
        let verbatim = ClusterKey::new(Sha256::digest(&marked).into());
        assert_eq!(readings(marked.as_bytes()).unwrap(), [plain.clone(), verbatim]);
        assert_eq!(readings(format!("{text}\n").as_bytes()).unwrap(), [plain]);
    }
}
