//! Finds and parses the YAML files of a folder.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail, ensure};
use portcullis_foreign::yaml;
use portcullis_model::text;
use portcullis_model::text::{MAX_SETTINGS_BYTES, shown_path};
use serde_json::Value;

use super::mistakes::Mistakes;
use super::place::Place;
use crate::cli::terminal::output::note;

const MAX_FILES: usize = 1000;

/// The YAML files directly in a folder, sorted by name.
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
    warn_of_subfolders(path);

    let mut documents = Vec::new();
    for file in files {
        let text = text::read_text_file(&file, MAX_SETTINGS_BYTES)
            .with_context(|| format!("cannot read `{}`", shown_path(&file)))?;
        match yaml::read(&text) {
            Ok(mut document) => {
                let value = document.value.take();
                documents.push((Place::root(file, document), value));
            }
            Err(error) => mistakes
                .lines
                .push(format!("{}:{}: {}", shown_path(&file), error.line, error.why)),
        }
    }
    // With --prune, a download that has failed would delete everything.
    ensure!(
        !mistakes.lines.is_empty() || documents.iter().any(|(_, value)| !value.is_null()),
        "`{}` has only empty files",
        shown_path(path)
    );
    Ok(documents)
}

fn warn_of_subfolders(folder: &Path) {
    let Ok(entries) = std::fs::read_dir(folder) else {
        return;
    };
    for entry in entries.flatten() {
        let is_hidden = entry.file_name().to_string_lossy().starts_with('.');
        let inner = entry.path();
        if !is_hidden && yaml_files(&inner).is_ok_and(|files| !files.is_empty()) {
            note(&format!(
                "warning: the files in the subfolder `{}` are not read",
                shown_path(&inner)
            ));
        }
    }
}
