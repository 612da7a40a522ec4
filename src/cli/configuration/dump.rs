//! `portcullis dump`

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context as _, bail};
use clap::Args;
use portcullis_backends::HIDDEN;
use portcullis_client::pb::v1 as pb;
use portcullis_foreign::yaml;
use portcullis_model::text;
use portcullis_model::text::{MAX_SETTINGS_BYTES, shown_path};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::dump_content::dumped_files;
use super::source::yaml_files;
use crate::cli::options::GlobalOptions;
use crate::cli::terminal::output::note;
use crate::cli::terminal::output_file::OutputFile;

const HEAD: &str = "# Written by `portcullis dump`, which replaces this file. `portcullis apply` reads it.\n";
/// Begins the line by which a later dump sees whether the file was edited.
const CHECKSUM: &str = "# Checksum: ";
const CHECKSUM_DIGITS: usize = 16;

#[derive(Args, Debug)]
#[command(after_help = "\
The files have no secrets, so they can be kept in Git. They also lack users,
bans, and the rules of user names and client IDs: `portcullis cluster backup` has those.

Example:
  portcullis dump config/")]
pub(in crate::cli) struct DumpOptions {
    /// A new folder, or that of an earlier dump
    #[arg(value_name = "DIR")]
    folder: PathBuf,
}

pub(in crate::cli) async fn dump(options: DumpOptions, global: &GlobalOptions) -> anyhow::Result<ExitCode> {
    let DumpOptions { folder } = options;
    let earlier = earlier_dump(&folder)?;
    let mut client = global
        .connect()
        .await?
        .configuration()
        .max_decoding_message_size(usize::MAX);
    let state = client.dump(pb::DumpRequest {}).await?.into_inner();

    std::fs::create_dir_all(&folder).with_context(|| format!("cannot create `{}`", shown_path(&folder)))?;
    let mut written = Vec::new();
    for dumped in dumped_files(&state) {
        let path = folder.join(dumped.name);
        let text = dumped.content.to_yaml()?;
        let checksum = checksum(&text);
        if earlier.contains(&path) {
            keep_edits(&path, Some(&checksum))?;
        }
        let mut file = OutputFile::create(&path)?;
        file.write(format!("{HEAD}{CHECKSUM}{checksum}\n{text}").as_bytes())?;
        file.finish()?;
        if text.contains(HIDDEN) {
            note(&format!(
                "In `{}`, {HIDDEN} stands for a secret that this cluster has. For another cluster, write `file:NAME` or `env:NAME`.",
                shown_path(&path)
            ));
        }
        written.push(path);
    }
    for stale in earlier.iter().filter(|path| !written.contains(path)) {
        keep_edits(stale, None)?;
        std::fs::remove_file(stale).with_context(|| format!("cannot remove `{}`", shown_path(stale)))?;
    }
    let names: Vec<_> = written.iter().map(|path| shown_path(path)).collect();
    global.show(&json!({"revision": state.revision.to_string(), "files": names}), |_| {
        format!("Wrote {} (revision {})", names.join(", "), state.revision)
    })?;
    note(
        "The files lack users, bans, and the rules of user names and client IDs. `portcullis cluster backup` saves those too.",
    );
    Ok(ExitCode::SUCCESS)
}

/// The checksum of what a text declares. Its layout, its comments and its revision do not count.
fn checksum(text: &str) -> String {
    let mut value = yaml::read(text).unwrap_or_default().value;
    if let Some(fields) = value.as_object_mut() {
        fields.remove("revision");
        fields.remove("cluster_id");
    }
    value.sort_all_objects();
    hex::encode(Sha256::digest(value.to_string()))
        .chars()
        .take(CHECKSUM_DIGITS)
        .collect()
}

/// Copies a file that was edited, unless the new dump, whose checksum is given, says the same.
fn keep_edits(path: &Path, new: Option<&str>) -> anyhow::Result<()> {
    let text = text::read_text_file(path, MAX_SETTINGS_BYTES).unwrap_or_default();
    let dumped = text.lines().find_map(|line| line.strip_prefix(CHECKSUM));
    let present = checksum(&text);
    if [dumped, new].contains(&Some(present.as_str())) {
        return Ok(());
    }
    let copy = path.with_added_extension("edited");
    std::fs::copy(path, &copy).with_context(|| format!("cannot write `{}`", shown_path(&copy)))?;
    note(&format!(
        "warning: `{}` was edited and differs from the cluster; its old content is in `{}`",
        shown_path(path),
        shown_path(&copy)
    ));
    Ok(())
}

/// Returns the files of an earlier dump. Fails if the folder has something that a dump would lose or contradict.
fn earlier_dump(folder: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let files = if folder.exists() {
        yaml_files(folder)?
    } else {
        Vec::new()
    };
    for file in &files {
        let text = text::read_text_file(file, MAX_SETTINGS_BYTES).unwrap_or_default();
        // Linters put `---` above the first comment.
        let is_from_dump = text.lines().any(|line| line.trim_end() == HEAD.trim_end());
        if !is_from_dump || names_other_files(&text) {
            bail!(
                "`{}` is not from a dump, or names other files: dump into a new folder",
                shown_path(file)
            );
        }
    }
    Ok(files)
}

fn names_other_files(text: &str) -> bool {
    let names_a_file = |object: &Value| {
        ["users", "name_rules", "bans"]
            .iter()
            .any(|key| object.get(key).is_some())
    };
    let document = yaml::read(text).unwrap_or_default().value;
    let authenticators = document.get("authenticators").and_then(Value::as_array);
    names_a_file(&document) || authenticators.is_some_and(|list| list.iter().any(names_a_file))
}
