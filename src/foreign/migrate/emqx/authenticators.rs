//! EMQX's authenticators, and the rows of their built-in users.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, bail};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use portcullis_backends::{AuthenticatorTexts, HIDDEN, ParsedSettings, check_precondition, kind};
use portcullis_hash::Algorithm;
use portcullis_model::auth::{default_id, namespace_error};
use serde_json::{Map, Value, json};

use super::listeners::EmqxListener;
use super::settings::{is_on, list};
use super::term::Term;
use super::user_row::UserRow;
use crate::migrate::output::{Output, chain_file, in_file_name};
use crate::users::ForeignUser;

const BUILT_IN: &str = "built_in_database";
/// The rows of users have this group unless they belong to a listener.
const GLOBAL_GROUP: &str = "mqtt:global";

/// How the rows of a group become hashes that name their algorithm.
enum Hashes {
    Passwords(Algorithm),
    Scram { mechanism: &'static str, iterations: u64 },
}

#[derive(Default)]
pub(super) struct Authenticators {
    pub(super) chains: BTreeMap<String, Vec<Value>>,
    /// By the group in the rows, with the file for their users.
    databases: BTreeMap<String, Vec<(String, Hashes)>>,
    /// Whether the settings are complete, so that rows without an authenticator were not in use.
    knows_all: bool,
    pub(super) namespaces: BTreeSet<String>,
    enabled: Vec<EnabledAuthenticator>,
    /// The files that have got at least one user.
    filled_files: BTreeSet<String>,
    has_superusers: bool,
}

/// What the report and the lines for the broker need to know of an authenticator.
struct EnabledAuthenticator {
    chain: String,
    mechanism: String,
    precondition: String,
    settings: String,
    /// Only a built-in database has a file of users.
    user_file: Option<String>,
    bootstrap_file: String,
}

impl Authenticators {
    /// `exported` is the settings of the archive alone, which have the secrets that `emqx ctl conf show` hides.
    pub(super) fn new(
        settings: &Value,
        exported: &Value,
        listeners: &[EmqxListener],
        knows_all: bool,
        output: &mut Output,
    ) -> anyhow::Result<Self> {
        let main_chain = output.main_chain().to_owned();
        let mut all = Self {
            knows_all,
            chains: [(main_chain.clone(), Vec::new())].into(),
            ..Self::default()
        };
        for given in with_secrets(settings, exported, "/authentication") {
            all.add(&main_chain, GLOBAL_GROUP, given, output)?;
        }
        for listener in listeners {
            for given in with_secrets(settings, exported, &listener.authentication()) {
                all.add(&listener.chain, &listener.id, given, output)?;
            }
        }
        for chain in all.chains.keys() {
            if !all.enabled.iter().any(|one| one.chain == *chain) {
                output.loss(format!(
                    "The chain `{chain}` has no enabled authenticator. Without one, EMQX allows every client; here all are denied."
                ))?;
            }
        }
        Ok(all)
    }

    /// Whether an enabled authenticator depends on this property of clients.
    pub(super) fn reads(&self, variable: &str) -> bool {
        self.enabled.iter().any(|one| {
            let texts = AuthenticatorTexts {
                mechanism: &one.mechanism,
                precondition: &one.precondition,
                settings: &one.settings,
            };
            texts.reads(variable)
        })
    }

    pub(super) fn has_users(&self) -> bool {
        !self.filled_files.is_empty()
    }

    /// Whether a login can make a client a superuser, or give it rules.
    pub(super) fn can_grant_rights(&self) -> bool {
        self.has_superusers
            || self
                .enabled
                .iter()
                .any(|one| one.user_file.is_none() && one.mechanism != "cinfo")
    }

    fn lacks_users(&self, authenticator: &EnabledAuthenticator) -> bool {
        authenticator
            .user_file
            .as_ref()
            .is_some_and(|file| !self.filled_files.contains(file))
    }

    /// Says why no client can log in through EMQX. The answer is complete after the last row.
    pub(super) fn why_no_login(&self) -> Option<&'static str> {
        if self.enabled.is_empty() {
            return Some(
                "The input has no enabled authenticator, and anonymous clients are not carried over. Add an authenticator, or give --config the output of `emqx ctl conf show`.",
            );
        }
        let usable: Vec<_> = self.enabled.iter().filter(|one| one.mechanism != "scram").collect();
        if usable.is_empty() {
            return Some(
                "All enabled authenticators use SCRAM, which EMQX cannot pass on. Give the clients passwords or tokens first.",
            );
        }
        if usable.iter().all(|one| self.lacks_users(one)) {
            return Some(
                "The input has no users for the built-in database. Give the archive of `emqx ctl data export`, or import the users before you switch.",
            );
        }
        None
    }

    /// EMQX loads a bootstrap file into its table, so the file matters only if the table has brought no users.
    pub(super) fn list_bootstrap_files(&self, output: &mut Output) -> anyhow::Result<()> {
        for one in &self.enabled {
            if !one.bootstrap_file.is_empty() && self.lacks_users(one) {
                output.loss(format!(
                    "The users of the bootstrap file `{}` are left out. After `apply`, add them with `portcullis user import --chain {} FILE`.",
                    one.bootstrap_file, one.chain
                ))?;
            }
        }
        Ok(())
    }

    /// What is not valid here stays in the file. Without it, a client that it denies would reach the next authenticator.
    fn add(&mut self, chain: &str, group: &str, given: Value, output: &mut Output) -> anyhow::Result<()> {
        let is_enabled = is_on(&given, "enable").with_context(|| format!("an authenticator of `{chain}`"))?;
        let bootstrap_file = given
            .get("bootstrap_file")
            .and_then(Value::as_str)
            .unwrap_or_default()
            .to_owned();
        let is_plain = given
            .pointer("/password_hash_algorithm/name")
            .is_some_and(|name| name == "plain");
        let Value::Object(mut settings) = given else {
            bail!("an authenticator is no object");
        };
        settings.shift_remove("enable");
        let mut text = |name| match settings.shift_remove(name) {
            None | Some(Value::Null) => String::new(),
            Some(Value::String(text)) => text,
            // `precondition = false` without quotes must not become an empty precondition.
            Some(other) => other.to_string(),
        };
        let mechanism = text("mechanism");
        let backend = text("backend");
        let precondition = text("precondition");
        let _ = text("id");
        let id = default_id(&mechanism, &backend);
        if backend == "kerberos" {
            return output.loss("The Kerberos authenticator is left out, so its clients are denied.");
        }
        if is_enabled && mechanism == "scram" {
            output.loss("SCRAM clients can no longer log in through EMQX, which cannot pass SCRAM on. Their users are moved, and work with the API and with Mosquitto.")?;
        }
        if is_enabled && is_plain {
            output.loss("With the algorithm `plain`, EMQX can accept a password in upper or lower case. Here the case must match.")?;
        }
        let mut users = Vec::new();
        if backend == BUILT_IN {
            // The table has the users of that file.
            settings.retain(|name, _| !name.starts_with("bootstrap_"));
            let file = format!(
                "users-{}{mechanism}.ndjson",
                if group == GLOBAL_GROUP {
                    String::new()
                } else {
                    in_file_name(chain) + "-"
                }
            )
            .replace('/', "-");
            let group = if mechanism == "scram" { &id } else { group };
            let hashes = hashes(&mechanism, &mut settings).with_context(|| format!("the authenticator `{id}`"))?;
            self.databases
                .entry(group.to_owned())
                .or_default()
                .push((file.clone(), hashes));
            users.push(file);
        }
        if mechanism == "jwt" {
            settings.entry("leeway").or_insert("0ms".into());
        }
        if let Some(kind) = kind(&mechanism, &backend) {
            // The check below reports a timeout that is out of range.
            kind.read_emqx_timeouts(&mut settings);
        }
        // HOCON does not tell the text 1234 from the number.
        for (_, value) in settings.iter_mut().filter(|(name, value)| {
            value.is_number() && ["password", "secret", "username", "bind_password"].contains(&name.as_str())
        }) {
            *value = value.to_string().into();
        }
        let settings = Value::Object(settings);
        let file = chain_file(chain);
        let text = settings.to_string();
        let parsed = ParsedSettings::new(&mechanism, &backend, &settings);
        for fault in parsed
            .err()
            .into_iter()
            .flatten()
            .chain(check_precondition(&precondition).err())
        {
            output.loss(format!(
                "`apply` refuses the authenticator `{id}` until you change {file}: {fault}"
            ))?;
        }
        if text.contains(HIDDEN) || text.contains("\"file://") {
            output.loss(format!(
                "The authenticator `{id}` has a secret that is hidden or in a file of the broker: enter it in {file}."
            ))?;
        } else if [
            "\"password\":",
            "\"secret\":",
            "PRIVATE KEY",
            "\"bind_password\":",
            "\"headers\":",
        ]
        .iter()
        .any(|sign| text.contains(sign))
        {
            output.loss(format!(
                "{file} can contain secrets. Before it goes into Git, replace them with `file:NAME` or `env:NAME`."
            ))?;
        }
        let needs_attributes = text.contains("client_attrs") || precondition.contains("client_attrs");
        if needs_attributes {
            output.loss(format!("`apply` refuses the authenticator `{id}` until you change {file}: it uses `client_attrs`, which EMQX does not pass on. Replace them, and remove the line `needs_review`."))?;
        }
        if is_enabled {
            self.enabled.push(EnabledAuthenticator {
                chain: chain.to_owned(),
                mechanism: mechanism.clone(),
                precondition: precondition.clone(),
                settings: text,
                user_file: users.first().cloned(),
                bootstrap_file,
            });
        }
        let fields = [
            (
                "needs_review",
                json!(if needs_attributes { "it uses client_attrs" } else { "" }),
            ),
            ("mechanism", json!(mechanism)),
            ("backend", json!(backend)),
            ("enabled", json!(is_enabled)),
            ("precondition", json!(precondition)),
            ("settings", settings),
            ("users", json!(users)),
        ];
        self.chains.entry(chain.to_owned()).or_default().push(
            fields
                .into_iter()
                .filter(|(_, value)| value != "" && value != true)
                .collect(),
        );
        Ok(())
    }

    /// Ignores the rows of other tables.
    pub(super) fn write_row(&mut self, table: &str, columns: &[Term], output: &mut Output) -> anyhow::Result<()> {
        let secrets = match table.trim_end_matches("_ns") {
            "emqx_authn_mnesia" => 2,
            "emqx_authn_scram_mnesia" | "emqx_enhanced_authn_scram_mnesia" => 3,
            _ => return Ok(()),
        };
        let Some(row) = UserRow::read(columns, secrets) else {
            let key = columns.first().unwrap_or(&Term::Other);
            return output.loss(format!(
                "The user `{key}` is left out: its row has other columns than those of EMQX 5 and 6."
            ));
        };
        let UserRow {
            namespace,
            group,
            name,
            secrets,
            flag,
        } = row;
        let Some(databases) = self.databases.get(&group) else {
            if !self.knows_all && (group == GLOBAL_GROUP || group.starts_with("scram:")) {
                bail!(
                    "the settings lack the authenticator of these users, so their hash algorithm is not known. Run `emqx ctl conf show >effective.conf`, and add --config effective.conf"
                );
            }
            return output.loss(format!(
                "The users of `{group}` are left out: the settings have no built-in database for them."
            ));
        };
        let Some(user_id) = name.text() else {
            return output.loss(format!("The user {name} is left out: its name is not UTF-8 text."));
        };
        if let Some(why) = namespace_error(&namespace).filter(|_| !namespace.is_empty()) {
            // Without their namespace, its clients would fall back to the global users and rules.
            bail!("the namespace `{namespace}` {why}. Move its users to another namespace in EMQX, and export again");
        }
        // EMQX's API stores any value as the flag, but only the atom makes a superuser.
        let is_superuser = flag.atom() == Some("true");
        if !is_superuser && flag.atom() != Some("false") {
            output.loss(format!(
                "The user `{user_id}` is no superuser, as in EMQX: its `is_superuser` is {flag}, which is no boolean."
            ))?;
        }
        self.has_superusers |= is_superuser;
        for (file, hashes) in databases {
            match hashes.convert(&secrets) {
                Ok(password) => {
                    let user = ForeignUser {
                        user_id: user_id.clone(),
                        password,
                        is_superuser,
                        ..ForeignUser::default()
                    };
                    output.user(file, &namespace, user)?;
                    self.filled_files.insert(file.clone());
                }
                Err(why) => output.loss(format!(
                    "The user `{user_id}` is left out: its hash does not fit the algorithm in the settings, and {why}."
                ))?,
            }
        }
        self.namespaces.extend(Some(namespace).filter(|name| !name.is_empty()));
        Ok(())
    }
}

/// Also writes EMQX's defaults into the settings, because those here differ.
fn hashes(mechanism: &str, settings: &mut Map<String, Value>) -> anyhow::Result<Hashes> {
    if mechanism == "scram" {
        let mechanism = if settings.entry("algorithm").or_insert("sha256".into()) == "sha512" {
            "SCRAM-SHA-512"
        } else {
            "SCRAM-SHA-256"
        };
        let iterations = settings
            .entry("iteration_count")
            .or_insert(4096.into())
            .as_u64()
            .context("`iteration_count` is no number")?;
        return Ok(Hashes::Scram { mechanism, iterations });
    }
    let algorithm = settings
        .entry("password_hash_algorithm")
        .or_insert_with(|| json!({"name": "sha256", "salt_position": "prefix"}));
    Algorithm::parse(algorithm).map(Hashes::Passwords).map_err(|faults| {
        anyhow::anyhow!(
            "`password_hash_algorithm`: {}",
            faults.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")
        )
    })
}

impl Hashes {
    fn convert(&self, secrets: &[&[u8]]) -> Result<String, String> {
        match (self, secrets) {
            (Self::Passwords(algorithm), [hash, salt]) => algorithm
                .import(str::from_utf8(hash).map_err(|_| "is no text")?, salt)
                .map_err(|fault| fault.why),
            (Self::Scram { mechanism, iterations }, [stored_key, server_key, salt])
                if stored_key.len() == if mechanism.ends_with("512") { 64 } else { 32 } =>
            {
                Ok(format!(
                    "{mechanism}${iterations}:{}${}:{}",
                    STANDARD.encode(salt),
                    STANDARD.encode(stored_key),
                    STANDARD.encode(server_key)
                ))
            }
            _ => Err("has another length".into()),
        }
    }
}

/// The authenticators at a JSON pointer, with their hidden secrets taken from the export.
fn with_secrets(settings: &Value, exported: &Value, pointer: &str) -> Vec<Value> {
    let mut authenticators: Vec<Value> = list(settings, pointer).into_iter().cloned().collect();
    for given in &mut authenticators {
        let is_same = |other: &&Value| {
            ["mechanism", "backend"]
                .iter()
                .all(|key| other.get(key) == given.get(key))
        };
        if let Some(exported) = list(exported, pointer).into_iter().find(is_same) {
            restore_secrets(given, exported);
        }
    }
    authenticators
}

fn restore_secrets(shown: &mut Value, exported: &Value) {
    if *shown == HIDDEN {
        shown.clone_from(exported);
    }
    for (name, field) in shown.as_object_mut().into_iter().flatten() {
        exported
            .get(name)
            .into_iter()
            .for_each(|exported| restore_secrets(field, exported));
    }
}
