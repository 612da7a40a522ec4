//! Finds the `acl.conf` that is in effect. EMQX ships one that allows almost everything, so a file of the same name is not enough.

use std::path::{Path, PathBuf};

use anyhow::{bail, ensure};
use portcullis_model::text::shown_path;
use serde_json::Value;

use super::settings::{MAX_SETTINGS_BYTES, list};
use crate::migrate::input::read_text;
use crate::migrate::output::MigrationOutput;

const ETC_FOLDER: &str = "${EMQX_ETC_DIR}";
const DEFAULT_PATH: &str = "${EMQX_ETC_DIR}/acl.conf";
/// The dashboard saves rules here, below the data folder. An export has the content of this file.
const DASHBOARD_PATH: &str = "authz/acl.conf";

pub(super) struct AclLocation<'a> {
    /// The file that the operator has given.
    pub(super) given: Option<&'a Path>,
    /// The first argument of the command, which is usually the archive.
    pub(super) input: &'a Path,
    /// The settings of `input` alone.
    pub(super) exported: &'a Value,
    pub(super) settings_folder: PathBuf,
}

pub(super) struct AclText {
    /// The name of the file in messages.
    pub(super) name: String,
    pub(super) content: String,
}

impl AclLocation<'_> {
    /// Reads the rules of a source of the type `file`.
    pub(super) fn read(&self, source: &Value, output: &mut MigrationOutput) -> anyhow::Result<AclText> {
        if let Some(path) = self.given {
            return read_file(path, output);
        }
        let path = source.get("path").and_then(Value::as_str);
        let exported = list(self.exported, "/authorization/sources")
            .into_iter()
            .find_map(inline_rules);
        let inline = match path {
            None => inline_rules(source),
            Some(path) if Path::new(path).ends_with(DASHBOARD_PATH) => exported,
            Some(_) => None,
        };
        if let Some(rules) = inline {
            if inline == exported {
                output.record_read(Path::new(&format!("acl.conf in {}", self.input.display())));
            }
            return Ok(AclText {
                name: "acl.conf".to_owned(),
                content: rules.to_owned(),
            });
        }
        self.read_named(Path::new(path.unwrap_or(DEFAULT_PATH)), output)
    }

    fn read_named(&self, named: &Path, output: &mut MigrationOutput) -> anyhow::Result<AclText> {
        let mut found = self.candidates(named).into_iter().filter(|path| path.is_file());
        let Some(first) = found.next() else {
            bail!(
                "the settings name the rules in `{}`: give that file with --acl",
                shown_path(named)
            );
        };
        let rules = read_file(&first, output)?;
        for other in found {
            ensure!(
                *read_text(&other, MAX_SETTINGS_BYTES)? == rules.content,
                "the rules can be those in `{}` or in `{}`: give the file that EMQX uses with --acl",
                shown_path(&first),
                shown_path(&other)
            );
        }
        Ok(rules)
    }

    fn candidates(&self, named: &Path) -> Vec<PathBuf> {
        let folder = &self.settings_folder;
        if let Ok(below_etc) = named.strip_prefix(ETC_FOLDER) {
            return vec![folder.join(below_etc)];
        }
        let mut candidates = vec![folder.join(named), named.to_owned()];
        // EMQX runs in the folder above `etc`, and relative paths start there.
        if folder
            .join(".")
            .canonicalize()
            .is_ok_and(|folder| folder.ends_with("etc"))
        {
            candidates.push(folder.join("..").join(named));
        }
        candidates
    }
}

fn inline_rules(source: &Value) -> Option<&str> {
    source.get("rules")?.as_str()
}

fn read_file(path: &Path, output: &mut MigrationOutput) -> anyhow::Result<AclText> {
    let content = read_text(path, MAX_SETTINGS_BYTES)?.to_string();
    output.record_read(path);
    Ok(AclText {
        name: shown_path(path),
        content,
    })
}
