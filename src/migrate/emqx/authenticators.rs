//! EMQX's authenticators, and the rows of their built-in users.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, bail};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Map, Value, json};

use super::hocon::items;
use super::term::Term;
use crate::admin::{ForeignUser, HIDDEN, ParsedSettings, check_precondition, default_id, kind};
use crate::auth::{GLOBAL_CHAIN, namespace_error};
use crate::hash::Algorithm;
use crate::migrate::output::{Output, chain_file, in_file_name};

const BUILT_IN: &str = "built_in_database";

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
    /// Some listener does not authenticate its clients.
    pub(super) has_open_listener: bool,
}

impl Authenticators {
    /// `exported` is the settings of the archive alone, which have the secrets that `emqx ctl conf show` hides.
    pub(super) fn new(
        settings: &Value,
        exported: &Value,
        knows_all: bool,
        output: &mut Output,
    ) -> anyhow::Result<Self> {
        let mut all = Self {
            knows_all,
            chains: [(GLOBAL_CHAIN.to_owned(), Vec::new())].into(),
            ..Self::default()
        };
        let kinds = settings
            .get("listeners")
            .and_then(Value::as_object)
            .into_iter()
            .flatten();
        let listeners = kinds.flat_map(|(kind, named)| {
            named
                .as_object()
                .into_iter()
                .flatten()
                .map(move |(name, _)| (format!("{kind}:{name}"), format!("/listeners/{kind}/{name}")))
        });
        for (chain, parent) in [(GLOBAL_CHAIN.to_owned(), String::new())].into_iter().chain(listeners) {
            let list =
                |settings| items(Value::pointer(settings, &format!("{parent}/authentication")).unwrap_or(&Value::Null));
            for given in list(settings) {
                let mut given = given.clone();
                let is_same = |other: &&Value| {
                    ["mechanism", "backend"]
                        .iter()
                        .all(|key| other.get(key) == given.get(key))
                };
                if let Some(exported) = list(exported).into_iter().find(is_same) {
                    restore_secrets(&mut given, exported);
                }
                all.add(
                    &chain,
                    given.as_object().cloned().context("an authenticator is no object")?,
                    output,
                )?;
            }
            if settings
                .pointer(&format!("{parent}/enable_authn"))
                .is_some_and(|enabled| enabled == false || enabled == "false")
            {
                all.has_open_listener = true;
                output.loss(format!(
                    "The listener `{chain}` does not authenticate, so its clients get only the rules of their names and of the chain. \
                     For that, the new lines require tickets, which need EMQX 5.7 or later."
                ))?;
            }
        }
        if all.chains.values().all(Vec::is_empty) {
            output.loss("The settings have no authenticator. EMQX then allows every client; here all are denied.")?;
        }
        Ok(all)
    }

    /// What is not valid here stays in the file. Without it, a client that it denies would reach the next authenticator.
    fn add(&mut self, chain: &str, mut settings: Map<String, Value>, output: &mut Output) -> anyhow::Result<()> {
        let mut text = |name| {
            settings
                .shift_remove(name)
                .and_then(|value| Some(value.as_str()?.to_owned()))
                .unwrap_or_default()
        };
        let (mechanism, backend, precondition, _) =
            (text("mechanism"), text("backend"), text("precondition"), text("id"));
        let is_enabled = settings
            .shift_remove("enable")
            .is_none_or(|enabled| enabled != false && enabled != "false");
        let id = default_id(&mechanism, &backend);
        if backend == "kerberos" {
            return output.loss("The Kerberos authenticator is left out, so its clients are denied.");
        }
        let mut users = Vec::new();
        if backend == BUILT_IN {
            // The table has the users of that file.
            settings.retain(|name, _| !name.starts_with("bootstrap_"));
            let file = format!(
                "users-{}{mechanism}.ndjson",
                if chain == GLOBAL_CHAIN {
                    String::new()
                } else {
                    in_file_name(chain) + "-"
                }
            )
            .replace('/', "-");
            let group = if mechanism == "scram" {
                &id
            } else if chain == GLOBAL_CHAIN {
                "mqtt:global"
            } else {
                chain
            };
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
        let (settings, file) = (Value::Object(settings), chain_file(chain));
        let (text, parsed) = (
            settings.to_string(),
            ParsedSettings::new(&mechanism, &backend, &settings),
        );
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
        const OTHER_COLUMNS: &str = "the row has other columns than those of EMQX 5 and 6";
        let secrets = match table.trim_end_matches("_ns") {
            "emqx_authn_mnesia" => 2,
            "emqx_authn_scram_mnesia" | "emqx_enhanced_authn_scram_mnesia" => 3,
            _ => return Ok(()),
        };
        let (key, rest) = columns.split_first().context(OTHER_COLUMNS)?;
        let (secrets, rest) = rest.split_at_checked(secrets).context(OTHER_COLUMNS)?;
        let secrets: Vec<_> = secrets
            .iter()
            .map(Term::bytes)
            .collect::<Option<_>>()
            .context(OTHER_COLUMNS)?;
        let is_superuser = rest
            .first()
            .and_then(|flag| flag.atom()?.parse().ok())
            .context(OTHER_COLUMNS)?;
        let (namespace, group, name) = match key.tuple() {
            [group, name] => (String::new(), group, name),
            [namespace, group, name] => (
                namespace
                    .text()
                    .filter(|name| !name.is_empty())
                    .context(OTHER_COLUMNS)?,
                group,
                name,
            ),
            _ => bail!(OTHER_COLUMNS),
        };
        let group = group
            .atom()
            .map(str::to_owned)
            .or_else(|| group.text())
            .context(OTHER_COLUMNS)?;
        let Some(databases) = self.databases.get(&group) else {
            if !self.knows_all && (group == "mqtt:global" || group.starts_with("scram:")) {
                bail!(
                    "the settings lack the authenticator of these users, so their hash algorithm is not known. Run `emqx ctl conf show >effective.conf`, and add --config effective.conf"
                );
            }
            return output.loss(format!(
                "The users of `{group}` are left out: the settings have no built-in database for them."
            ));
        };
        let Some(user_id) = name.text() else {
            return output.loss(format!("The user {name} is left out: its name is not UTF-8."));
        };
        if let Some(why) = namespace_error(&namespace).filter(|_| !namespace.is_empty()) {
            bail!("the namespace `{namespace}` {why}");
        }
        for (file, hashes) in databases {
            match hashes.convert(&secrets) {
                Ok(password) => output.user(
                    file,
                    &namespace,
                    ForeignUser {
                        user_id: user_id.clone(),
                        password,
                        is_superuser,
                        ..ForeignUser::default()
                    },
                )?,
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
