//! `portcullis dump`

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, bail};
use clap::Args;
use portcullis_backends::HIDDEN;
use portcullis_client::pb::v1 as pb;
use portcullis_client::pb::v1::authenticator::OnFailure;
use portcullis_foreign::apply_files::chain_file;
use portcullis_foreign::yaml;
use portcullis_model::auth::{AclRule, default_id};
use portcullis_model::text;
use portcullis_model::text::{MAX_SETTINGS_BYTES, shown_path};
use portcullis_server::admin::DEFAULT_TIMEOUT;
use portcullis_server::cluster_settings::{SETTINGS, SettingKind};
use serde_json::{Map, Value, json};
use sha2::{Digest as _, Sha256};

use super::source::yaml_files;
use crate::cli::options::GlobalOptions;
use crate::cli::output::{normalize, note};
use crate::cli::output_file::OutputFile;

const HEAD: &str = "# Written by `portcullis dump`, which replaces this file. `portcullis apply` reads it.\n";
/// Begins the line by which a later dump sees whether the file was edited.
const CHECKSUM: &str = "# Checksum: ";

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

pub(in crate::cli) async fn dump(
    DumpOptions { folder }: DumpOptions,
    global: &GlobalOptions,
) -> anyhow::Result<ExitCode> {
    let earlier = earlier_dump(&folder)?;
    let mut client = global
        .connect()
        .await?
        .configuration()
        .max_decoding_message_size(usize::MAX);
    let state = client.dump(pb::DumpRequest {}).await?.into_inner();
    let settings = (
        "settings.yaml".to_owned(),
        Map::from_iter([(
            "settings".to_owned(),
            settings(&state.settings.clone().unwrap_or_default()),
        )]),
    );
    let chains = state.chains.iter().map(|one| (chain_file(&one.name), chain(one)));
    std::fs::create_dir_all(&folder).with_context(|| format!("cannot create `{}`", shown_path(&folder)))?;
    let mut written = Vec::new();
    for (name, fields) in [settings].into_iter().chain(chains) {
        let mut origin = vec![("revision".to_owned(), state.revision.into())];
        if !state.cluster_id.is_empty() {
            origin.push(("cluster_id".to_owned(), state.cluster_id.clone().into()));
        }
        let path = folder.join(name);
        let text = yaml::write(&origin.into_iter().chain(fields).collect());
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

/// Of what a text declares: its layout, its comments and its revision do not count.
fn checksum(text: &str) -> String {
    let mut value = yaml::read(text).unwrap_or_default().value;
    if let Some(fields) = value.as_object_mut() {
        fields.remove("revision");
        fields.remove("cluster_id");
    }
    value.sort_all_objects();
    hex::encode(Sha256::digest(value.to_string()))
        .chars()
        .take(16)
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

/// Its files. Fails if the folder has something that a dump would lose or contradict.
fn earlier_dump(folder: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let files = if folder.exists() {
        yaml_files(folder)?
    } else {
        Vec::new()
    };
    for file in &files {
        let text = text::read_text_file(file, MAX_SETTINGS_BYTES).unwrap_or_default();
        let value = yaml::read(&text).unwrap_or_default().value;
        let mut objects = value
            .get("authenticators")
            .and_then(Value::as_array)
            .into_iter()
            .flatten()
            .chain([&value]);
        // Linters put `---` above the first comment.
        if !text.lines().any(|line| line.trim_end() == HEAD.trim_end())
            || objects.any(|object| {
                ["users", "name_rules", "bans"]
                    .iter()
                    .any(|key| object.get(key).is_some())
            })
        {
            bail!(
                "`{}` is not from a dump, or names other files: dump into a new folder",
                shown_path(file)
            );
        }
    }
    Ok(files)
}

fn settings(settings: &pb::ClusterSettings) -> Value {
    let mut values = Map::new();
    for setting in SETTINGS {
        let value = match &setting.kind {
            SettingKind::Decision(field) => json!(field.sent_word(settings)),
            SettingKind::Switch(field) => json!(field.sent(settings)),
            SettingKind::Duration(field, _) => json!(exact(field.sent(settings))),
            SettingKind::Limit(field) => json!(field.sent(settings)),
            SettingKind::Networks(field) => json!(field.sent(settings).unwrap_or_default().networks),
        };
        let Some(group) = setting.group() else {
            values.insert(setting.path.to_owned(), value);
            continue;
        };
        if let Value::Object(members) = values.entry(group).or_insert_with(|| json!({})) {
            members.insert(setting.name().to_owned(), value);
        }
    }
    Value::Object(values)
}

fn chain(chain: &pb::DeclaredChain) -> Map<String, Value> {
    let lines =
        |acl: &[pb::AclRule]| -> Value { acl.iter().map(|rule| AclRule::from(rule.clone()).to_string()).collect() };
    let rules = chain.rules.clone().unwrap_or_default();
    let mut fields = Map::from_iter([
        ("chain".to_owned(), chain.name.clone().into()),
        (
            "authenticators".to_owned(),
            chain.authenticators.iter().map(authenticator).collect(),
        ),
        ("rules".to_owned(), lines(&rules.acl)),
        (
            "no_match".to_owned(),
            rules.no_match().as_str_name().to_ascii_lowercase().into(),
        ),
    ]);
    if rules.deny_forgotten() {
        fields.insert("forgotten".to_owned(), "deny".into());
    }
    if let Some(prefix) = rules.client_id_prefix {
        fields.insert("client_id_prefix".to_owned(), prefix.into());
    }
    for set in &chain.rule_sets {
        let mut path = if set.namespace.is_empty() {
            Vec::new()
        } else {
            vec!["namespaces", &set.namespace]
        };
        path.extend(if set.group.is_empty() {
            vec!["rules"]
        } else {
            vec!["groups", &set.group]
        });
        let last = path.pop().unwrap_or_default();
        let parent = path.into_iter().try_fold(&mut fields, |fields, key| {
            fields.entry(key).or_insert_with(|| json!({})).as_object_mut()
        });
        parent.map(|fields| fields.insert(last.to_owned(), lines(&set.acl)));
    }
    fields
}

/// Without the fields that have their default.
fn authenticator(one: &pb::Authenticator) -> Value {
    let mut settings = serde_json::to_value(&one.settings).unwrap_or_default();
    normalize(&mut settings);
    let fields = [
        ("id", json!(one.id), json!(default_id(&one.mechanism, &one.backend))),
        ("mechanism", json!(one.mechanism), json!("")),
        ("backend", json!(one.backend), json!("")),
        ("enabled", json!(one.enabled()), json!(true)),
        ("precondition", json!(one.precondition), json!("")),
        (
            "on_failure",
            json!(if one.on_failure() == OnFailure::Deny {
                "deny"
            } else {
                "next"
            }),
            json!("next"),
        ),
        (
            "timeout",
            json!(exact(one.timeout)),
            json!(exact(Some(DEFAULT_TIMEOUT.into()))),
        ),
        ("settings", settings, json!({})),
    ];
    fields
        .into_iter()
        .filter(|(_, value, default)| value != default)
        .map(|(name, value, _)| (name, value))
        .collect()
}

/// In the largest unit that loses nothing.
fn exact(duration: Option<pbjson_types::Duration>) -> String {
    let nanos = duration
        .and_then(|duration| Duration::try_from(duration).ok())
        .unwrap_or_default()
        .as_nanos();
    let units = [
        ("h", 3_600_000_000_000),
        ("m", 60_000_000_000),
        ("s", 1_000_000_000),
        ("ms", 1_000_000),
    ];
    match units.into_iter().find(|(_, length)| nanos.is_multiple_of(*length)) {
        Some((unit, length)) => format!("{}{unit}", nanos / length),
        None => format!("{}.{:06}ms", nanos / 1_000_000, nanos % 1_000_000),
    }
}
