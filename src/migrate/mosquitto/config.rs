//! Reads `mosquitto.conf` with its `include_dir`.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail, ensure};

use crate::migrate::input::read_text;
use crate::text::{self, MAX_SETTINGS_BYTES, shown_path};
use std::collections::HashMap;

const MAX_FILES: usize = 1000;

#[derive(Clone)]
pub(super) struct Setting {
    pub(super) name: String,
    pub(super) value: String,
    /// `FILE:LINE`
    pub(super) place: String,
    /// Of `mosquitto.conf`.
    folder: PathBuf,
}

impl Setting {
    /// The file that it names. A copy of a server's files has it below the folder of `mosquitto.conf`, under the end of its path.
    pub(super) fn file(&self) -> anyhow::Result<PathBuf> {
        let (named, folder) = (Path::new(&self.value), std::path::absolute(self.folder.join("."))?);
        let exists = |path: &PathBuf| path.try_exists().unwrap_or(true);
        let parts: Vec<_> = named.iter().skip(usize::from(named.is_absolute())).collect();
        let copy = (0..parts.len())
            .map(|skipped| self.folder.join(parts.iter().skip(skipped).collect::<PathBuf>()))
            .find(exists);
        match (Some(named.to_owned()).filter(exists), copy) {
            (Some(own), _) if own.starts_with(&folder) => Ok(own),
            (Some(own), Some(copy)) if own.is_absolute() && own.canonicalize().ok() != copy.canonicalize().ok() => {
                bail!(
                    "{}: both `{}` and `{}` exist: rename the one that the broker does not use, or change this line",
                    self.place,
                    self.value,
                    shown_path(&copy)
                )
            }
            (own, copy) => copy.or(own).with_context(|| {
                format!(
                    "{}: `{}` does not exist, and is not beside the configuration either",
                    self.place, self.value
                )
            }),
        }
    }
}

/// Settings in their order.
#[derive(Clone, Default)]
pub(super) struct Settings(pub(super) Vec<Setting>);

impl Settings {
    pub(super) fn read(path: &Path) -> anyhow::Result<Self> {
        let (folder, mut settings) = (path.with_file_name(""), Self::default());
        for setting in lines(path, &folder)? {
            if setting.name != "include_dir" {
                settings.0.push(setting);
                continue;
            }
            let included = setting.file()?;
            let entries =
                std::fs::read_dir(&included).with_context(|| format!("cannot read `{}`", shown_path(&included)))?;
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
            for file in files {
                // Mosquitto follows `include_dir` only in the main file.
                settings.0.extend(lines(&file, &folder)?);
            }
        }
        settings.check_files().map(|()| settings)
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
        for setting in self.0.iter().filter(|setting| is_read(&setting.name)) {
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

    /// The last one counts.
    pub(super) fn get(&self, name: &str) -> Option<&Setting> {
        self.0.iter().rfind(|setting| setting.name == name)
    }

    pub(super) fn value(&self, name: &str) -> Option<&str> {
        self.get(name).map(|setting| setting.value.as_str())
    }

    /// An option of a plugin has two spellings.
    pub(super) fn option(&self, name: &str) -> Option<&Setting> {
        self.get(&format!("plugin_opt_{name}"))
            .or_else(|| self.get(&format!("auth_opt_{name}")))
    }

    /// The settings of each listener with its port, if `per_listener_settings` is on. Otherwise all, without a port.
    pub(super) fn by_listener(self) -> Vec<(String, Self)> {
        if self.value("per_listener_settings") != Some("true") {
            return vec![(String::new(), self)];
        }
        let mut listeners = vec![(self.value("port").unwrap_or("1883").to_owned(), Self::default())];
        for setting in self.0 {
            if setting.name == "listener" {
                let words: Vec<_> = setting.value.split_whitespace().collect();
                listeners.push((words.join("-").replace('/', "-"), Self::default()));
            }
            listeners
                .last_mut()
                .into_iter()
                .for_each(|(_, own)| own.0.push(setting.clone()));
        }
        let has_default = |first: &Self| {
            ["port", "password_file", "acl_file", "plugin", "auth_plugin"]
                .iter()
                .any(|name| first.get(name).is_some())
        };
        if listeners.len() > 1 && listeners.first().is_some_and(|(_, first)| !has_default(first)) {
            listeners.remove(0);
        }
        listeners
    }
}

fn lines(path: &Path, folder: &Path) -> anyhow::Result<Vec<Setting>> {
    let (content, mut settings) = (read_text(path, MAX_SETTINGS_BYTES)?, Vec::new());
    for (number, line) in (1..)
        .zip(text::lines(&content).map(str::trim))
        .filter(|(_, line)| !line.is_empty() && !line.starts_with('#'))
    {
        let (place, (name, value)) = (
            format!("{}:{number}", shown_path(path)),
            line.split_once([' ', '\t']).unwrap_or((line, "")),
        );
        if value.is_empty() && !name.contains("_opt_")
            || !name.starts_with(|first: char| first.is_ascii_lowercase())
            || name.contains([':', '='])
        {
            bail!(
                "{place}: this is no line `NAME VALUE`; give the path of mosquitto.conf, which names the other files"
            );
        }
        settings.push(Setting {
            name: name.to_owned(),
            value: value.trim().to_owned(),
            place,
            folder: folder.to_owned(),
        });
    }
    Ok(settings)
}
