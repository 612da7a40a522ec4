//! The YAML files of a folder, and mistakes with their file and line.

use std::path::{Path, PathBuf};
use std::rc::Rc;

use anyhow::{Context as _, anyhow, bail, ensure};
use portcullis_foreign::yaml;
use portcullis_foreign::yaml::Document;
use portcullis_model::fields::closest;
use portcullis_model::text;
use portcullis_model::text::{MAX_SETTINGS_BYTES, shown_path};
use serde_json::Value;

const MAX_FILES: usize = 1000;
const LISTED_MISTAKES: usize = 20;

/// A value in a file.
#[derive(Clone)]
pub(super) struct Place {
    source: Rc<(PathBuf, Document)>,
    path: String,
}

impl Place {
    pub(super) fn key(&self, name: &str) -> Self {
        let dot = if self.path.is_empty() || name.is_empty() || name.starts_with('[') {
            ""
        } else {
            "."
        };
        Self {
            source: self.source.clone(),
            path: format!("{}{dot}{name}", self.path),
        }
    }

    pub(super) fn item(&self, at: usize) -> Self {
        self.key(&format!("[{at}]"))
    }

    /// A file that the value names.
    pub(super) fn beside(&self, name: &str) -> PathBuf {
        self.source.0.with_file_name("").join(name)
    }

    /// The comment that directly follows this value, if the value has no quotes.
    pub(super) fn comment_after(&self, value: &str) -> Option<&str> {
        self.source.1.comment_after(&self.path, value)
    }

    /// `FILE:LINE`
    pub(super) fn line(&self) -> String {
        let (file, document) = &*self.source;
        // Settings can also stand beside the other fields of their authenticator.
        let flat_path = self.path.replacen("].settings.", "].", 1);
        let nested = document.line_of(&self.path);
        let found = if nested.path.contains("].settings") {
            nested
        } else {
            document.line_of(&flat_path)
        };
        format!("{}:{}", shown_path(file), found.number)
    }

    pub(super) fn mistake(&self, why: &str) -> String {
        let field = if self.path.is_empty() {
            String::new()
        } else {
            format!("`{}`: ", self.path)
        };
        format!("{}: {field}{why}", self.line())
    }
}

/// Collects mistakes, so that the user learns of all at once.
#[derive(Default)]
pub(super) struct Mistakes(pub(super) Vec<String>);

impl Mistakes {
    pub(super) fn add(&mut self, place: &Place, why: &str) {
        self.0.push(place.mistake(why));
    }

    pub(super) fn take<T>(&mut self, place: &Place, result: Result<T, impl AsRef<str>>) -> Option<T> {
        result.map_err(|why| self.add(place, why.as_ref())).ok()
    }

    /// Null counts as empty, here and in [`Self::list`].
    pub(super) fn entries<'v>(&mut self, place: &Place, value: &'v Value) -> Vec<(&'v str, Place, &'v Value)> {
        if !value.is_object() && !value.is_null() {
            self.add(place, "must have lines of the form `KEY: VALUE`");
        }
        value
            .as_object()
            .into_iter()
            .flatten()
            .map(|(name, value)| (name.as_str(), place.key(name), value))
            .collect()
    }

    /// The entries with a known key.
    pub(super) fn fields<'v>(
        &mut self,
        place: &Place,
        value: &'v Value,
        known: &[&str],
    ) -> Vec<(&'v str, Place, &'v Value)> {
        let (fields, unknown): (Vec<_>, Vec<_>) = self
            .entries(place, value)
            .into_iter()
            .partition(|(name, ..)| known.contains(name));
        for (name, place, _) in unknown {
            let help = closest(name, known).map_or_else(
                || format!("there are {}", known.join(", ")),
                |key| format!("did you mean `{key}`?"),
            );
            self.add(&place, &format!("is not known; {help}"));
        }
        fields
    }

    pub(super) fn list<'v>(&mut self, place: &Place, value: &'v Value) -> Vec<(Place, &'v Value)> {
        if !value.is_array() && !value.is_null() {
            self.add(place, "must be a list, with `- ` before each entry");
        }
        value
            .as_array()
            .into_iter()
            .flatten()
            .enumerate()
            .map(|(at, item)| (place.item(at), item))
            .collect()
    }

    pub(super) fn into_error(self) -> anyhow::Error {
        let more = self
            .0
            .len()
            .checked_sub(LISTED_MISTAKES)
            .filter(|more| *more > 0)
            .map(|more| format!("and {more} more"));
        let lines: Vec<_> = self.0.into_iter().take(LISTED_MISTAKES).chain(more).collect();
        anyhow!("nothing was changed:\n  {}", lines.join("\n  "))
    }

    pub(super) fn check(self) -> anyhow::Result<()> {
        if self.0.is_empty() {
            Ok(())
        } else {
            Err(self.into_error())
        }
    }
}

/// Those directly in a folder, by name.
pub(super) fn yaml_files(folder: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let cannot = || format!("cannot read `{}`", shown_path(folder));
    let mut files = Vec::new();
    for entry in std::fs::read_dir(folder).with_context(cannot)? {
        let entry = entry.with_context(cannot)?;
        let name = entry.file_name().to_string_lossy().to_lowercase();
        if !name.starts_with('.') && matches!(name.rsplit_once('.'), Some((_, "yaml" | "yml"))) {
            files.push(entry.path());
        }
        ensure!(
            files.len() <= MAX_FILES,
            "`{}` has more than {MAX_FILES} YAML files",
            shown_path(folder)
        );
    }
    files.sort();
    Ok(files)
}

/// Reads a file, or all files of a folder.
pub(super) fn read(path: &Path, mistakes: &mut Mistakes) -> anyhow::Result<Vec<(Place, Value)>> {
    let files = if path.is_dir() {
        yaml_files(path)?
    } else {
        vec![path.to_owned()]
    };
    if files.is_empty() {
        bail!(
            "`{}` has no `.yaml` file; `portcullis dump` writes some",
            shown_path(path)
        );
    }
    let entries = std::fs::read_dir(path)
        .into_iter()
        .flatten()
        .flatten()
        .filter(|entry| !entry.file_name().to_string_lossy().starts_with('.'));
    for inner in entries
        .map(|entry| entry.path())
        .filter(|inner| yaml_files(inner).is_ok_and(|files| !files.is_empty()))
    {
        crate::cli::output::note(&format!(
            "warning: the files in the subfolder `{}` are not read",
            shown_path(&inner)
        ));
    }
    let mut documents = Vec::new();
    for file in files {
        let text = text::read_text_file(&file, MAX_SETTINGS_BYTES)
            .with_context(|| format!("cannot read `{}`", shown_path(&file)))?;
        match yaml::read(&text) {
            Ok(mut document) => {
                let value = document.value.take();
                documents.push((
                    Place {
                        source: Rc::new((file, document)),
                        path: String::new(),
                    },
                    value,
                ));
            }
            Err(error) => mistakes
                .0
                .push(format!("{}:{}: {}", shown_path(&file), error.line, error.why)),
        }
    }
    // With --prune, a download that has failed would delete everything.
    ensure!(
        !mistakes.0.is_empty() || documents.iter().any(|(_, value)| !value.is_null()),
        "`{}` has only empty files",
        shown_path(path)
    );
    Ok(documents)
}
