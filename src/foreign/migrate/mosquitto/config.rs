//! Reads `mosquitto.conf` with its `include_dir`.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail, ensure};
use portcullis_model::text;
use portcullis_model::text::{MAX_SETTINGS_BYTES, shown_path};

use crate::migrate::input::read_text;
use crate::migrate::output::MigrationOutput;

const MAX_FILES: usize = 1000;

#[derive(Clone)]
pub(super) struct Setting {
    pub(super) name: String,
    pub(super) value: String,
    /// `FILE:LINE`
    pub(super) place: String,
    /// The file that has this line.
    pub(super) source: PathBuf,
    /// The folder of `mosquitto.conf`.
    folder: PathBuf,
}

impl Setting {
    /// Reads a boolean. Mosquitto looks only at the first word.
    pub(super) fn is_on(&self) -> anyhow::Result<bool> {
        match self.value.split(' ').next() {
            Some("true" | "1") => Ok(true),
            Some("false" | "0") => Ok(false),
            _ => bail!("{}: `{}` must be `true` or `false`", self.place, self.name),
        }
    }

    /// The name of a plugin's option without its prefix, which has two spellings.
    pub(super) fn option_name(&self) -> Option<&str> {
        self.name
            .strip_prefix("plugin_opt_")
            .or_else(|| self.name.strip_prefix("auth_opt_"))
    }

    /// The file that the line names. A copy of a server's files has it below the folder of `mosquitto.conf`, under the end of its path.
    pub(super) fn file(&self) -> anyhow::Result<PathBuf> {
        let named = Path::new(&self.value);
        let folder = std::path::absolute(self.folder.join("."))?;
        let exists = |path: &PathBuf| path.try_exists().unwrap_or(true);
        let parts: Vec<_> = named.iter().skip(usize::from(named.is_absolute())).collect();
        let copy = (0..parts.len())
            .map(|skipped| self.folder.join(parts.iter().skip(skipped).collect::<PathBuf>()))
            .find(exists);

        let original = named.to_owned();
        if !exists(&original) {
            return copy.with_context(|| {
                format!(
                    "{}: `{}` does not exist, and is not beside the configuration either",
                    self.place, self.value
                )
            });
        }
        if original.starts_with(&folder) {
            return Ok(original);
        }
        let Some(copy) = copy else {
            return Ok(original);
        };
        if original.is_absolute() && original.canonicalize().ok() != copy.canonicalize().ok() {
            bail!(
                "{}: both `{}` and `{}` exist: rename the one that the broker does not use, or change this line",
                self.place,
                self.value,
                shown_path(&copy)
            );
        }
        Ok(copy)
    }
}

/// Settings in their order.
#[derive(Clone, Default)]
pub(super) struct Settings {
    pub(super) lines: Vec<Setting>,
}

impl Settings {
    pub(super) fn read(path: &Path, output: &mut MigrationOutput) -> anyhow::Result<Self> {
        output.record_read(path);
        let folder = path.with_file_name("");
        let mut settings = Self::default();
        for setting in lines(path, &folder)? {
            if setting.name != "include_dir" {
                settings.lines.push(setting);
                continue;
            }
            for file in included_files(&setting)? {
                output.record_read(&file);
                // Mosquitto follows `include_dir` only in the main file.
                settings.lines.extend(lines(&file, &folder)?);
            }
        }
        settings.check_files()?;
        Ok(settings)
    }

    /// Two missing files must not be taken for the same copy.
    fn check_files(&self) -> anyhow::Result<()> {
        let is_read = |name: &str| {
            [
                "password_file",
                "acl_file",
                "_config_file",
                "_password_path",
                "_acl_path",
            ]
            .iter()
            .any(|end| name.ends_with(end))
        };
        let mut named = HashMap::new();
        for setting in self.lines.iter().filter(|setting| is_read(&setting.name)) {
            let first = named.entry(setting.file()?).or_insert(setting);
            ensure!(
                first.value == setting.value,
                "{}: `{}` does not exist, and its copy cannot be told from that of `{}`",
                setting.place,
                setting.value,
                first.value
            );
        }
        Ok(())
    }

    /// Finds a setting. The last line with its name counts.
    pub(super) fn get(&self, name: &str) -> Option<&Setting> {
        self.lines.iter().rfind(|setting| setting.name == name)
    }

    /// Finds an option of a plugin. The last one counts.
    pub(super) fn option(&self, name: &str) -> Option<&Setting> {
        self.lines.iter().rfind(|setting| setting.option_name() == Some(name))
    }
}

/// The files of a line `include_dir`, in the order in which Mosquitto reads them.
fn included_files(setting: &Setting) -> anyhow::Result<Vec<PathBuf>> {
    let included = setting.file()?;
    let entries = std::fs::read_dir(&included).with_context(|| format!("cannot read `{}`", shown_path(&included)))?;
    let mut files = entries
        .take(MAX_FILES + 1)
        .map(|entry| Ok(entry?.path()))
        .collect::<std::io::Result<Vec<_>>>()?;
    ensure!(
        files.len() <= MAX_FILES,
        "`{}` has more than {MAX_FILES} files",
        shown_path(&included)
    );
    files.retain(|file| file.extension().is_some_and(|extension| extension == "conf"));
    files.sort_by_cached_key(|file| (file.to_string_lossy().to_lowercase(), file.clone()));
    Ok(files)
}

fn lines(path: &Path, folder: &Path) -> anyhow::Result<Vec<Setting>> {
    let content = read_text(path, MAX_SETTINGS_BYTES)?;
    let mut settings = Vec::new();
    for (number, line) in (1..)
        .zip(text::lines(&content).map(str::trim))
        .filter(|(_, line)| !line.is_empty() && !line.starts_with('#'))
    {
        let place = format!("{}:{number}", shown_path(path));
        let (name, value) = line.split_once([' ', '\t']).unwrap_or((line, ""));
        let lacks_value = value.is_empty() && !name.contains("_opt_");
        let is_name = name.starts_with(|first: char| first.is_ascii_lowercase()) && !name.contains([':', '=']);
        if lacks_value || !is_name {
            bail!(
                "{place}: this is no line `NAME VALUE`; give the path of mosquitto.conf, which names the other files"
            );
        }
        settings.push(Setting {
            name: name.to_owned(),
            value: value.trim().to_owned(),
            place,
            source: path.to_owned(),
            folder: folder.to_owned(),
        });
    }
    Ok(settings)
}
