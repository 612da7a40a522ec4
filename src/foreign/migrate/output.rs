//! The folder that a migration writes. Rows go straight to files, and the folder gets its name when it is complete.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::io::{BufWriter, Write as _};
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use portcullis_hash::weakness;
use portcullis_model::auth::{AclRule, GLOBAL_CHAIN};
use portcullis_model::rule_limits::{check_chain_rules, check_rules};
use portcullis_model::text::{printable, shown_path};
use serde::Serialize;
use serde_json::{Map, Value, json};
use tempfile::TempDir;

use crate::users::ForeignUser;
use crate::yaml;

pub const BROKER_FILE: &str = "broker.conf";
pub const LOSSES_FILE: &str = "not-carried.txt";
const REMOVALS_FILE: &str = "remove-from-broker.txt";
const BANS_FILE: &str = "bans.ndjson";
const SHOWN_LOSSES: usize = 100;
const MAX_NAME_BYTES: usize = 512;
/// The limit of `apply` for a client ID, a plain password and the value of a ban.
const MAX_FIELD_BYTES: usize = 1024;
const MAX_OPEN_FILES: usize = 500;
const IN_FILE_NAMES: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

/// The name of the YAML file of a chain.
pub fn chain_file(chain: &str) -> String {
    if chain == GLOBAL_CHAIN {
        "global.yaml".to_owned()
    } else {
        format!("chain-{}.yaml", in_file_name(chain))
    }
}

pub(super) fn in_file_name(name: &str) -> String {
    utf8_percent_encode(name, IN_FILE_NAMES).to_string()
}

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Report {
    pub authenticators: u64,
    pub users: u64,
    pub rules: u64,
    pub bans: u64,
    /// The first ones.
    pub not_carried: Vec<String>,
    pub not_shown: u64,
    /// Every file that was read, in the order of reading.
    pub files_read: Vec<String>,
    /// What the operator must remove from the old broker.
    pub must_remove: Vec<String>,
    /// Why no client could work after the move. It is empty if some client can.
    pub no_client_works: Vec<String>,
}

/// Whom rules or a ban are for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum NameKind {
    Username,
    ClientId,
    Address,
}

impl NameKind {
    pub(super) const fn field(self) -> &'static str {
        match self {
            Self::Username => "username",
            Self::ClientId => "client_id",
            Self::Address => "address",
        }
    }
}

#[derive(Clone, Default)]
pub(super) struct Chain {
    pub(super) name: String,
    /// As in the YAML file.
    pub(super) authenticators: Vec<Value>,
    pub(super) rules: Vec<AclRule>,
    pub(super) allows_no_match: bool,
    pub(super) namespaces: BTreeMap<String, Vec<AclRule>>,
    /// The file that has the rules of its names, if there are any.
    pub(super) name_rules: String,
}

pub struct Output {
    target: PathBuf,
    folder: TempDir,
    main_chain: String,
    files: BTreeMap<String, BufWriter<File>>,
    /// The files of users that can log in only with `allow_legacy_hashes`.
    with_weak_hashes: BTreeSet<String>,
    report: Report,
}

impl Output {
    pub fn create(target: &Path) -> anyhow::Result<Self> {
        let is_free = !target.exists() || std::fs::read_dir(target).is_ok_and(|mut entries| entries.next().is_none());
        ensure!(
            is_free,
            "`{}` is not empty: name a new folder with --out",
            shown_path(target)
        );
        let create = || {
            let target = std::path::absolute(target)?;
            let parent = target.parent().unwrap_or(&target);
            std::fs::create_dir_all(parent)?;
            let folder = tempfile::Builder::new()
                .prefix(".migrate")
                .permissions(std::fs::Permissions::from_mode(0o700))
                .tempdir_in(parent)?;
            io::Result::Ok(Self {
                target,
                folder,
                main_chain: GLOBAL_CHAIN.to_owned(),
                files: BTreeMap::new(),
                with_weak_hashes: BTreeSet::new(),
                report: Report::default(),
            })
        };
        create().with_context(|| format!("cannot create `{}`", shown_path(target)))
    }

    /// Uses another chain in place of `global`.
    pub fn set_main_chain(&mut self, name: &str) {
        name.clone_into(&mut self.main_chain);
    }

    /// The chain for the clients of all listeners that have no settings of their own.
    pub fn main_chain(&self) -> &str {
        &self.main_chain
    }

    /// Lists a file as read. Each file is listed once.
    pub fn record_read(&mut self, path: &Path) {
        let path = path.to_string_lossy().into_owned();
        if !self.report.files_read.contains(&path) {
            self.report.files_read.push(path);
        }
    }

    /// Lists something that the operator must remove from the old broker.
    pub fn must_remove(&mut self, text: impl Into<String>) -> anyhow::Result<()> {
        let text = text.into();
        if self.report.must_remove.contains(&text) {
            return Ok(());
        }
        self.line(REMOVALS_FILE, &printable(&text))?;
        self.report.must_remove.push(text);
        Ok(())
    }

    /// Records why no client could work after the move. The cause is in whole sentences, and says what to do.
    pub fn no_client_works(&mut self, cause: impl Into<String>) -> anyhow::Result<()> {
        let cause = cause.into();
        if self.report.no_client_works.contains(&cause) {
            return Ok(());
        }
        self.line(LOSSES_FILE, &format!("No client could work: {}", printable(&cause)))?;
        self.report.no_client_works.push(cause);
        Ok(())
    }

    /// Adds a line to a file.
    pub(super) fn line(&mut self, name: &str, line: &dyn std::fmt::Display) -> anyhow::Result<()> {
        ensure!(
            self.files.len() < MAX_OPEN_FILES,
            "there are more than {MAX_OPEN_FILES} chains and databases"
        );
        let cannot = || format!("cannot write `{}`", shown_path(&self.target.join(name)));
        let file = match self.files.entry(name.to_owned()) {
            Entry::Occupied(open) => open.into_mut(),
            Entry::Vacant(new) => new.insert(BufWriter::new(
                File::options()
                    .write(true)
                    .create_new(true)
                    .mode(0o600)
                    .open(self.folder.path().join(name))
                    .with_context(cannot)?,
            )),
        };
        writeln!(file, "{line}").with_context(cannot)
    }

    /// Lists something that is not carried over, or is stricter than before.
    pub(super) fn loss(&mut self, text: impl Into<String>) -> anyhow::Result<()> {
        let text = text.into();
        if self.report.not_carried.contains(&text) {
            return Ok(());
        }
        self.line(LOSSES_FILE, &printable(&text))?;
        if self.report.not_carried.len() < SHOWN_LOSSES {
            self.report.not_carried.push(text);
        } else {
            self.report.not_shown += 1;
        }
        Ok(())
    }

    pub(super) fn user(&mut self, file: &str, namespace: &str, mut user: ForeignUser) -> anyhow::Result<()> {
        if let Some(why) = unstorable_field(&user) {
            return self.loss(format!("The user `{}` is left out: {why}.", shortened(&user.user_id)));
        }
        if let Some(fault) = check_rules(&user.acl).first() {
            self.loss(format!("The user `{}` is disabled: it {}.", user.user_id, fault.why))?;
            (user.disabled, user.acl) = (true, Vec::new());
        }
        if !user.is_plain && weakness(&user.password).is_some() && self.with_weak_hashes.insert(file.to_owned()) {
            self.loss(format!(
                "{file} has weak hashes, so its authenticator gets `allow_legacy_hashes`. A login replaces such a hash: \
                 turn the setting off once all users have logged in."
            ))?;
        }
        let mut row = Map::from_iter([
            ("user_id".to_owned(), user.user_id.into()),
            (
                if user.is_plain { "password" } else { "password_hash" }.to_owned(),
                user.password.into(),
            ),
        ]);
        let optional = [
            ("namespace", (!namespace.is_empty()).then(|| namespace.into())),
            ("is_superuser", user.is_superuser.then_some(Value::Bool(true))),
            ("disabled", user.disabled.then_some(Value::Bool(true))),
            ("client_id", (!user.client_id.is_empty()).then(|| user.client_id.into())),
            (
                "attributes",
                (!user.attributes.is_empty()).then(|| json!(user.attributes)),
            ),
            (
                "acl",
                (!user.acl.is_empty()).then(|| user.acl.iter().map(object).collect()),
            ),
        ];
        row.extend(
            optional
                .into_iter()
                .filter_map(|(name, value)| Some((name.to_owned(), value?))),
        );
        self.report.users += 1;
        self.report.rules += user.acl.len() as u64;
        self.line(file, &Value::Object(row))
    }

    /// Without its rules, a name could be allowed more. So it is banned if they cannot be stored.
    pub(super) fn name_rules(
        &mut self,
        file: &str,
        (namespace, kind, name): (&str, NameKind, &str),
        acl: &[AclRule],
    ) -> anyhow::Result<()> {
        let why = check_rules(acl)
            .into_iter()
            .next()
            .map(|fault| fault.why)
            .or_else(|| (!is_storable(name)).then(|| "is too long or has control characters".to_owned()));
        match why {
            _ if acl.is_empty() || name.is_empty() => Ok(()),
            Some(why) => {
                self.loss(format!(
                    "The {} `{}` is banned in place of its rules: it {why}.",
                    kind.field(),
                    shortened(name)
                ))?;
                self.ban(kind, name, None, "its rules could not be migrated")
            }
            None => {
                self.report.rules += acl.len() as u64;
                let namespace = (!namespace.is_empty()).then(|| ("namespace", json!(namespace)));
                self.line(
                    file,
                    &Value::from_iter(
                        [(kind.field(), json!(name)), ("rules", lines(acl))]
                            .into_iter()
                            .chain(namespace),
                    ),
                )
            }
        }
    }

    pub(super) fn ban(
        &mut self,
        kind: NameKind,
        value: &str,
        until: Option<jiff::Timestamp>,
        reason: &str,
    ) -> anyhow::Result<()> {
        if value.is_empty() || value.len() > MAX_FIELD_BYTES || value.contains('\0') {
            return self.loss(format!(
                "The ban of `{}` is left out: a ban has 1 to {MAX_FIELD_BYTES} bytes, and no NUL.",
                shortened(value)
            ));
        }
        let reason = reason.replace(char::is_control, " ");
        let mut ban = vec![
            (kind.field(), json!(value)),
            ("reason", json!(reason.split_at(reason.floor_char_boundary(256)).0)),
        ];
        ban.extend(until.map(|until| ("until", json!(until.to_string()))));
        self.report.bans += 1;
        self.line(BANS_FILE, &Value::from_iter(ban))
    }

    /// Writes its YAML file, without the names of files that have no row.
    pub(super) fn chain(&mut self, mut chain: Chain) -> anyhow::Result<()> {
        for fields in chain.authenticators.iter_mut().filter_map(Value::as_object_mut) {
            if let Some(Value::Array(mut names)) = fields.shift_remove("users") {
                names.retain(|name| name.as_str().is_some_and(|name| self.files.contains_key(name)));
                if names
                    .iter()
                    .filter_map(Value::as_str)
                    .any(|name| self.with_weak_hashes.contains(name))
                    && let Value::Object(settings) = fields.entry("settings").or_insert_with(|| json!({}))
                {
                    settings.insert("allow_legacy_hashes".to_owned(), true.into());
                }
                fields.extend((!names.is_empty()).then(|| ("users".to_owned(), names.into())));
            }
        }
        let name = chain_file(&chain.name);
        if let Some(fault) = check_chain_rules(&chain.rules).first() {
            self.loss(format!(
                "`apply` refuses {name} until you shorten its rules: it {}.",
                fault.why
            ))?;
        }
        self.report.authenticators += chain.authenticators.len() as u64;
        self.report.rules += chain
            .namespaces
            .values()
            .chain([&chain.rules])
            .map(|rules| rules.len() as u64)
            .sum::<u64>();
        let mut fields = vec![
            ("chain", json!(chain.name)),
            ("migrated", json!(true)),
            ("authenticators", json!(chain.authenticators)),
            ("rules", lines(&chain.rules)),
            ("no_match", json!(if chain.allows_no_match { "allow" } else { "deny" })),
        ];
        let namespaces: Map<_, _> = chain
            .namespaces
            .iter()
            .map(|(name, rules)| (name.clone(), json!({"rules": lines(rules)})))
            .collect();
        fields.extend((!namespaces.is_empty()).then(|| ("namespaces", namespaces.into())));
        fields.extend(
            self.files
                .contains_key(&chain.name_rules)
                .then(|| ("name_rules", json!(chain.name_rules))),
        );
        self.line(&name, &yaml::write(&Value::from_iter(fields)).trim_end())
    }

    pub fn finish(mut self) -> anyhow::Result<Report> {
        let bans = self.files.contains_key(BANS_FILE).then(|| ("bans", json!(BANS_FILE)));
        let settings = [("settings", json!({"no_authenticator": "deny"}))]
            .into_iter()
            .chain(bans);
        self.line("settings.yaml", &yaml::write(&Value::from_iter(settings)).trim_end())?;
        self.line(".gitignore", &"# They have password hashes.\nusers*.ndjson")?;
        let finish = || {
            self.files
                .into_values()
                .try_for_each(|file| file.into_inner()?.sync_all())?;
            std::fs::rename(self.folder.path(), &self.target)
        };
        finish().with_context(|| format!("cannot write `{}`", shown_path(&self.target)))?;
        Ok(self.report)
    }
}

fn lines(rules: &[AclRule]) -> Value {
    rules.iter().map(ToString::to_string).collect()
}

/// As an import takes it.
fn object(rule: &AclRule) -> Value {
    let conditions = [
        ("qos", (!rule.qos.is_empty()).then(|| json!(rule.qos))),
        ("retain", rule.retain.map(Value::from)),
    ];
    let fields = [
        ("permission", rule.permission.as_str()),
        ("action", rule.action.as_str()),
        ("topic", rule.topic.as_str()),
    ]
    .map(|(name, text)| (name, Some(json!(text))));
    fields
        .into_iter()
        .chain(conditions)
        .filter_map(|(name, value)| Some((name, value?)))
        .collect()
}

/// Whether [`Output::user`] writes this user so that it can log in.
pub(super) fn can_log_in(user: &ForeignUser) -> bool {
    !user.disabled && unstorable_field(user).is_none() && check_rules(&user.acl).is_empty()
}

/// Finds a field for which `apply` would refuse the whole file.
fn unstorable_field(user: &ForeignUser) -> Option<String> {
    if !is_storable(&user.user_id) {
        return Some(format!(
            "a name has 1 to {MAX_NAME_BYTES} bytes, and no control characters"
        ));
    }
    let id = &user.client_id;
    let is_blank = !id.is_empty() && id.trim().is_empty();
    if is_blank || id.len() > MAX_FIELD_BYTES || id.contains(char::is_control) {
        return Some(format!(
            "its client ID is blank, has control characters or has more than {MAX_FIELD_BYTES} bytes"
        ));
    }
    if user.is_plain && user.password.len() > MAX_FIELD_BYTES {
        return Some(format!("its password has more than {MAX_FIELD_BYTES} bytes"));
    }
    None
}

fn is_storable(name: &str) -> bool {
    (1..=MAX_NAME_BYTES).contains(&name.len()) && !name.contains(char::is_control)
}

pub(super) fn shortened(text: &str) -> String {
    match text.split_at(text.floor_char_boundary(80)) {
        (all, "") => all.to_owned(),
        (start, _) => format!("{start}…"),
    }
}
