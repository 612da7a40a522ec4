//! The settings of an authenticator, read once, with all that follows from them.

use portcullis_hash::{Algorithm, StoredHash};
use portcullis_model::auth::{AuthenticatorRecord, Feature, GROUPS_ATTRIBUTE, RULES_MECHANISM};
use portcullis_model::fields::Violation;
use serde_json::{Map, Value};

use super::login_age::MAX_LOGIN_AGE;
use super::{timeouts, unfilled};
use crate::backend::{BackendSettings, VersionedSetting};
use crate::connections::egress;
use crate::expression::IN_NETWORK;
use crate::passwords::check::HashSettings;
use crate::secrets::values;
use crate::secrets::values::SecretReference;
use crate::sources::MAX_STALE;
use crate::{catalog, jwt};

/// Reading settings compiles their queries and decodes their certificates, so callers pass this value on instead of the text.
///
/// This type has no `Debug`, because settings hold secrets.
#[derive(Clone, Default)]
pub struct ParsedSettings {
    mechanism: String,
    backend: String,
    text: String,
    json: Value,
    warnings: Vec<String>,
    password_algorithm: Option<Algorithm>,
    is_remote: bool,
    ties_client_ids: bool,
    since: Option<VersionedSetting>,
}

impl ParsedSettings {
    /// Checks the settings that an operator has sent, and fills in their defaults. Returns all violations.
    pub fn new(mechanism: &str, backend: &str, given: &Value) -> Result<Self, Vec<Violation>> {
        let (settings, json) = (catalog::find(mechanism, backend)?.check)(given)?;
        settings
            .verify()
            .map_err(|violation| vec![violation.within("settings")])?;
        Ok(Self::from_settings(mechanism, backend, &*settings, json))
    }

    fn from_settings(mechanism: &str, backend: &str, settings: &dyn BackendSettings, json: Value) -> Self {
        Self {
            mechanism: mechanism.to_owned(),
            backend: backend.to_owned(),
            text: json.to_string(),
            json,
            warnings: settings.warnings(),
            password_algorithm: settings.password_algorithm(),
            is_remote: settings.is_remote(),
            ties_client_ids: settings.ties_client_ids(),
            since: settings.since(),
        }
    }

    /// The settings of a stored authenticator. Another version of the program can have stored settings that this one refuses. These
    /// still name their servers and secrets, but have no hash algorithm and are not remote.
    pub fn stored(record: &AuthenticatorRecord) -> Self {
        let json = serde_json::from_str(&record.settings).unwrap_or_default();
        let checked = catalog::find(&record.mechanism, &record.backend).and_then(|kind| (kind.check)(&json));
        let parsed = match checked {
            Ok((settings, json)) => Self::from_settings(&record.mechanism, &record.backend, &*settings, json),
            Err(_) => Self {
                mechanism: record.mechanism.clone(),
                backend: record.backend.clone(),
                json,
                ..Self::default()
            },
        };
        let text = record.settings.clone();
        Self { text, ..parsed }
    }

    /// Lets the values that were filled in from other settings follow those. `changed` is an edited copy of these settings.
    pub fn update_derived_values(&self, changed: &mut Map<String, Value>) {
        if self.mechanism == "jwt" {
            jwt::follow_issuer(changed, &self.json);
        }
    }

    /// Mechanism and backend.
    pub fn kind(&self) -> (&str, &str) {
        (&self.mechanism, &self.backend)
    }

    /// The settings as a record stores them.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// The settings with all defaults.
    pub const fn json(&self) -> &Value {
        &self.json
    }

    /// Whether the record has these settings.
    pub fn belong_to(&self, record: &AuthenticatorRecord) -> bool {
        self.kind() == (&*record.mechanism, &*record.backend) && self.text == record.settings
    }

    /// What is allowed but unwise about these settings in this authenticator.
    pub fn warnings(&self, record: &AuthenticatorRecord) -> Vec<String> {
        let unfilled = self.unfilled_secrets().iter().map(ToString::to_string).collect();
        [unfilled, self.warnings.clone(), timeouts::warnings(&self.json, record)].concat()
    }

    /// The secrets that are only a placeholder. Earlier releases have stored such settings.
    pub fn unfilled_secrets(&self) -> Vec<Violation> {
        unfilled::unfilled_secrets(&self.mechanism, &self.backend, &self.json)
    }

    /// Whether a built-in user with this hash is denied even with the right password.
    pub fn refuses_hash(&self, encoded: &str) -> bool {
        let Some(algorithm) = &self.password_algorithm else {
            return false;
        };
        let Ok(stored) = StoredHash::parse(encoded) else {
            return false;
        };
        let settings = HashSettings {
            password_hash_algorithm: algorithm.clone(),
            allow_legacy_hashes: self.json.get("allow_legacy_hashes") == Some(&Value::Bool(true)),
            ..HashSettings::default()
        };
        self.mechanism == "password_based" && settings.refused_weakness(&stored, encoded).is_some()
    }

    /// The algorithm that hashes new passwords, if the authenticator has users of its own.
    pub const fn password_algorithm(&self) -> Option<&Algorithm> {
        self.password_algorithm.as_ref()
    }

    /// A warning if new passwords are easier to guess than with the settings `before`.
    pub fn weaker_passwords(&self, before: &Self) -> Option<String> {
        let is_weaker = self.password_algorithm()?.is_weaker_than(before.password_algorithm()?);
        if !is_weaker {
            return None;
        }
        let warning = "New passwords get a weaker hash than before, which is easier to guess if it is stolen. Stored hashes do not change.";
        Some(warning.to_owned())
    }

    /// Whether logins depend on a server beyond the cluster.
    pub const fn is_remote(&self) -> bool {
        self.is_remote
    }

    /// Whether no client can log in with a client ID of its choice.
    pub const fn ties_client_ids(&self) -> bool {
        self.ties_client_ids
    }

    /// A setting in use that the nodes of a cluster of this version need not know.
    pub fn newer_than(&self, cluster_version: u32) -> Option<&'static str> {
        // To older nodes, this placeholder is an error or plain text.
        if !Feature::NamespaceLookups.is_in(cluster_version) && self.text.contains("${namespace}") {
            return Some("${namespace}");
        }
        let command = self.json.get("cmd").and_then(Value::as_str).unwrap_or_default();
        let has_groups_field = command
            .split_whitespace()
            .skip(2)
            .any(|field| field.contains(GROUPS_ATTRIBUTE));
        if has_groups_field && !Feature::GroupsField.is_in(cluster_version) {
            return Some("cmd");
        }
        let has_spelling = self.mechanism == RULES_MECHANISM && self.json.get("name_matching").is_some();
        if has_spelling && !Feature::SourceSpelling.is_in(cluster_version) {
            return Some("name_matching");
        }
        let keeps_answers = self.mechanism == RULES_MECHANISM && self.json.get(MAX_STALE).is_some();
        if keeps_answers && !Feature::StaleSources.is_in(cluster_version) {
            return Some(MAX_STALE);
        }
        let is_strict = self.json.get("format").is_some_and(|format| format == "emqx_strict");
        if is_strict && !Feature::EmqxSources.is_in(cluster_version) {
            return Some("format");
        }
        for name in ["emqx_hash_algorithm", "hash_prefixes"] {
            if self.json.get(name).is_some() && !Feature::EmqxSources.is_in(cluster_version) {
                return Some(name);
            }
        }
        if self.json.get(MAX_LOGIN_AGE).is_some() && !Feature::LoginAge.is_in(cluster_version) {
            return Some(MAX_LOGIN_AGE);
        }
        let has_expressions = self.mechanism == "cinfo" || self.backend == "list";
        if has_expressions && self.text.contains(IN_NETWORK) && !Feature::NetworkTests.is_in(cluster_version) {
            return Some(IN_NETWORK);
        }
        let setting = self.since?;
        (!setting.feature.is_in(cluster_version)).then_some(setting.name)
    }

    /// The servers that the settings name, as `host:port`.
    pub fn receivers(&self) -> Vec<String> {
        egress::receivers_in(&self.json)
    }

    /// Each `file:NAME` and `env:NAME` in the settings.
    pub fn named_secrets(&self) -> Vec<SecretReference> {
        values::named_secrets_in(&self.json)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{ParsedSettings, SecretReference};
    use crate::kinds;
    use crate::testing::record;

    #[test]
    fn settings_give_the_same_answers_before_and_after_they_are_stored() {
        for kind in kinds() {
            let sent = ParsedSettings::new(kind.mechanism, kind.backend, &kind.schema["examples"][0]).unwrap();
            let record = record(kind.mechanism, kind.backend, sent.json());
            let stored = ParsedSettings::stored(&record);
            assert!(sent.belong_to(&record), "{}", kind.title);
            assert_eq!(sent.warnings(&record), stored.warnings(&record));
            assert_eq!(sent.password_algorithm(), stored.password_algorithm());
            assert_eq!((sent.is_remote(), sent.json()), (stored.is_remote(), stored.json()));
        }
    }

    #[test]
    fn stored_settings_that_this_version_refuses_still_name_their_servers_and_secrets() {
        let settings = json!({"server": "db:5432", "password": "file:db", "of_a_later_version": 1});
        let stored = ParsedSettings::stored(&record("password_based", "postgresql", &settings));
        assert_eq!(stored.receivers(), ["db:5432"]);
        assert_eq!(
            stored.named_secrets(),
            [SecretReference {
                path: "/password".into(),
                name: "file:db".into()
            }]
        );
        assert!(stored.password_algorithm().is_none() && !stored.is_remote());
    }
}
