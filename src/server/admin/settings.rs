//! Settings of the `[admin]` section.

use std::num::NonZeroU32;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Settings {
    /// Folder of the bootstrap files of built-in databases. Empty: `bootstrap` in the data folder.
    pub bootstrap_dir: PathBuf,
    /// Contains the API key of the first admin of a new cluster.
    pub first_key_file: PathBuf,
    /// How often the node writes which users have logged in, in seconds.
    pub last_login_interval_s: NonZeroU32,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            bootstrap_dir: PathBuf::new(),
            first_key_file: PathBuf::new(),
            last_login_interval_s: NonZeroU32::new(300).unwrap_or(NonZeroU32::MIN),
        }
    }
}

impl Settings {
    pub fn bootstrap_dir(&self, data_dir: &Path) -> PathBuf {
        if self.bootstrap_dir.as_os_str().is_empty() {
            data_dir.join("bootstrap")
        } else {
            self.bootstrap_dir.clone()
        }
    }
}
