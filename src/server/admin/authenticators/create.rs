//! Creates authenticators.

use std::fmt;
use std::fmt::Display;
use std::time::Duration;

use portcullis_backends::{IN_NETWORK, ParsedSettings};
use portcullis_model::auth::{AuthenticatorKey, AuthenticatorRecord, Feature, OnFailure, RULES_MECHANISM, default_id};
use portcullis_model::fields::Violation;
use portcullis_model::text::non_empty;
use portcullis_store::{AuthenticatorChange, Role, WriteOptions, command};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::service::AuthenticatorService;
use crate::admin::access::{Call, op};
use crate::admin::chains::effective::chain_or_global;
use crate::admin::chains::list::{AuthenticatorView, DEFAULT_TIMEOUT};
use crate::admin::error::AdminError;
use crate::admin::hidden_secrets::{check_settings, redirected_reference};
use crate::audit;
use crate::audit::AuditClass;

const NOT_FINALISED: &str = "cannot be used until the upgrade is finalised: run `portcullis cluster finalise`";
const MIN_TIMEOUT: Duration = Duration::from_millis(100);
const MAX_TIMEOUT: Duration = Duration::from_secs(60);
/// The audit event of a test names this many servers.
const MAX_AUDITED_RECEIVERS: usize = 8;
const MAX_NAME_BYTES: usize = 256;

/// A new authenticator. `Debug` hides the settings, which may hold secrets.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct AuthenticatorDraft {
    /// Empty: `global`.
    pub chain: String,
    /// Empty: `mechanism:backend`.
    pub id: String,
    pub mechanism: String,
    pub backend: String,
    /// Default: yes.
    pub enabled: Option<bool>,
    /// The settings have the same names as in EMQX. They may hold `mechanism`, `backend`, `id`, `precondition` and `enable` too.
    pub settings: Map<String, Value>,
    pub precondition: String,
    pub on_failure: OnFailure,
    /// Default: [`DEFAULT_TIMEOUT`].
    pub timeout: Option<Duration>,
    /// What the interface found wrong; reported together with all other violations.
    #[serde(skip)]
    pub faults: Vec<Violation>,
}

impl AuthenticatorDraft {
    /// The target of a call about this draft. An empty id stays empty.
    pub fn key(&self) -> AuthenticatorKey {
        AuthenticatorKey {
            chain: chain_or_global(&self.chain),
            id: self.id.clone(),
        }
    }

    /// The same draft for the target of a call.
    pub(crate) fn at(self, key: &AuthenticatorKey) -> Self {
        Self {
            chain: key.chain.clone(),
            id: key.id.clone(),
            ..self
        }
    }

    /// The settings with all defaults; unchanged if they are invalid.
    pub fn settings_with_defaults(&self) -> Map<String, Value> {
        match portcullis_backends::check(&self.mechanism, &self.backend, &Value::Object(self.settings.clone())) {
            Ok(Value::Object(settings)) => settings,
            _ => self.settings.clone(),
        }
    }
}

impl fmt::Debug for AuthenticatorDraft {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AuthenticatorDraft")
            .field("chain", &self.chain)
            .field("id", &self.id)
            .finish_non_exhaustive()
    }
}

/// A draft that can be stored.
pub(crate) struct CheckedDraft {
    /// This record has no revision yet.
    pub(crate) record: AuthenticatorRecord,
    pub(crate) settings: ParsedSettings,
    /// The settings that the draft would replace.
    pub(crate) before: Option<ParsedSettings>,
}

impl AuthenticatorService {
    /// Adds an authenticator at the end of its chain.
    pub async fn create_authenticator(
        &self,
        call: &Call<op::CreateAuthenticator>,
        draft: AuthenticatorDraft,
    ) -> Result<AuthenticatorView, AdminError> {
        self.add_authenticator(&call.options, draft.at(&call.target)).await
    }

    async fn add_authenticator(
        &self,
        options: &WriteOptions,
        draft: AuthenticatorDraft,
    ) -> Result<AuthenticatorView, AdminError> {
        let CheckedDraft { record, settings, .. } = check_draft(draft, |_| None)?;
        self.check_references(options.by.name(), &record.key, None, &settings)?;
        self.check_hash_cost(&settings)?;
        self.check_cluster_version(&settings)?;
        self.check_precondition_version(&record.precondition)?;
        let chain = record.key.chain.clone();
        let command = command::CreateAuthenticator(Box::new(record));
        self.context.catch_up_for_warnings().await;
        let warnings = self.safeguards.warnings_of(command.clone());
        let outcome = self.context.write(options, command).await?;
        self.chains.warn_if_open(options, &chain);
        let mut view = self.chains.authenticator_from_outcome(options, outcome, &settings)?;
        view.warnings.extend(warnings);
        Ok(view)
    }

    /// Refuses a setting that a node of the previous release would not obey.
    pub(in crate::admin) fn check_cluster_version(&self, settings: &ParsedSettings) -> Result<(), AdminError> {
        match settings.newer_than(self.context.store.cluster_version()) {
            Some(setting) => Err(AdminError::invalid(format!("settings.{setting}"), NOT_FINALISED)),
            None => Ok(()),
        }
    }

    pub(in crate::admin) fn check_precondition_version(&self, precondition: &str) -> Result<(), AdminError> {
        if precondition.contains(IN_NETWORK) && !self.context.store.has(Feature::NetworkTests) {
            return Err(AdminError::invalid(
                "precondition",
                format!("has `{IN_NETWORK}`, which {NOT_FINALISED}"),
            ));
        }
        Ok(())
    }

    /// Checks the name for a chain that does not exist yet. Its first authenticator creates it.
    pub(crate) fn check_new_chain(&self, name: &str) -> Result<(), AdminError> {
        let mut violations = Vec::new();
        check_name("chain", name, &mut violations);
        if name.is_empty() {
            violations.push(Violation::new("chain", "is required"));
        } else if self.chains.chains().iter().any(|chain| chain == name) {
            violations.push(Violation::new("chain", "already has a chain"));
        }
        AdminError::unless_empty(violations)
    }

    /// Checks whether the draft can be stored.
    pub fn check_authenticator(&self, draft: AuthenticatorDraft) -> Result<(), AdminError> {
        self.checked_draft(draft).map(drop)
    }

    /// Warnings about the draft, for example that it weakens stored passwords. Empty if it cannot be stored.
    pub fn draft_warnings(&self, draft: AuthenticatorDraft) -> Vec<String> {
        let Ok(draft) = self.checked_draft(draft) else {
            return Vec::new();
        };
        let mut warnings = self.chains.settings_warnings(&draft.settings, &draft.record);
        warnings.extend(draft.before.and_then(|before| draft.settings.weaker_passwords(&before)));
        let change = AuthenticatorChange {
            settings: Some(draft.record.settings),
            ..AuthenticatorChange::default()
        };
        warnings.extend(self.safeguards.warnings_of(command::UpdateAuthenticator {
            key: draft.record.key,
            change,
        }));
        warnings
    }

    /// `"******"` in the draft stands for the secret that is already stored.
    fn checked_draft(&self, draft: AuthenticatorDraft) -> Result<CheckedDraft, AdminError> {
        let draft = check_draft(draft, |key| self.context.store.authenticator(key))?;
        self.check_hash_cost(&draft.settings)?;
        Ok(draft)
    }

    /// Checks a draft that the nodes will connect with, and returns its record.
    pub(crate) fn record_to_test(
        &self,
        by: &str,
        mut draft: AuthenticatorDraft,
    ) -> Result<AuthenticatorRecord, AdminError> {
        self.context.require_audit(AuditClass::Sensitive)?;
        // The test of a change must try what the update would store.
        if let Some(stored) = self.context.store.authenticator(&draft.key()) {
            ParsedSettings::stored(&stored).update_derived_values(&mut draft.settings);
        }
        let CheckedDraft {
            record,
            settings,
            before,
        } = self.checked_draft(draft)?;
        self.check_references(by, &record.key, before.as_ref(), &settings)?;
        audit::annotate(|event| {
            let receivers: Vec<_> = settings.receivers().into_iter().take(MAX_AUDITED_RECEIVERS).collect();
            event.detail = receivers.join(", ");
        });
        Ok(record)
    }

    /// Only an admin decides where a secret of the nodes (`file:NAME`, `env:NAME`) goes. Also names the authenticator in the audit event.
    pub(crate) fn check_references(
        &self,
        by: &str,
        key: &AuthenticatorKey,
        before: Option<&ParsedSettings>,
        after: &ParsedSettings,
    ) -> Result<(), AdminError> {
        audit::annotate(|event| {
            event.chain.clone_from(&key.chain);
            event.authenticator.clone_from(&key.id);
        });
        match redirected_reference(before, after) {
            Some(name) if self.history.role_of(by) != Some(Role::Admin) => Err(AdminError::Forbidden(format!(
                "only an admin may add `{name}` or change the server that receives it"
            ))),
            _ => Ok(()),
        }
    }

    /// Refuses a hash algorithm that needs more memory than this node has for hashing.
    pub(crate) fn check_hash_cost(&self, settings: &ParsedSettings) -> Result<(), AdminError> {
        let Some(algorithm) = settings.password_algorithm() else {
            return Ok(());
        };
        let checked = self.context.hasher.check(algorithm);
        checked.map_err(|error| AdminError::invalid("settings.password_hash_algorithm", error.to_string()))
    }
}

/// `stored` finds the authenticator whose secrets the draft may refer to.
pub(crate) fn check_draft(
    mut draft: AuthenticatorDraft,
    stored: impl FnOnce(&AuthenticatorKey) -> Option<AuthenticatorRecord>,
) -> Result<CheckedDraft, AdminError> {
    let mut violations = std::mem::take(&mut draft.faults);
    let settings = &mut draft.settings;
    let mut text = |name, value| merge_setting(settings, name, non_empty(value), &mut violations).unwrap_or_default();
    let mechanism = text("mechanism", draft.mechanism);
    let backend = text("backend", draft.backend);
    let id = text("id", draft.id);
    let precondition = text("precondition", draft.precondition);
    let enabled = merge_setting(settings, "enable", draft.enabled, &mut violations);

    let key = AuthenticatorKey {
        chain: chain_or_global(&draft.chain),
        id: non_empty(id).unwrap_or_else(|| default_id(&mechanism, &backend)),
    };
    check_name("chain", &key.chain, &mut violations);
    check_name("id", &key.id, &mut violations);
    violations.extend(portcullis_backends::check_precondition(&precondition).err());
    let timeout = draft.timeout.unwrap_or(DEFAULT_TIMEOUT);
    check_timeout(timeout, &mut violations);

    let settings = Value::Object(draft.settings);
    let before = stored(&key).as_ref().map(ParsedSettings::stored);
    let settings = check_settings(&mechanism, &backend, settings, before.as_ref(), &mut violations).parsed;
    AdminError::unless_empty(violations)?;

    // A rule source that fails is never skipped.
    let on_failure = if mechanism == RULES_MECHANISM {
        OnFailure::Deny
    } else {
        draft.on_failure
    };
    let record = AuthenticatorRecord {
        key,
        mechanism,
        backend,
        enabled: enabled.unwrap_or(true),
        settings: settings.text().to_owned(),
        precondition,
        on_failure,
        timeout,
        ..AuthenticatorRecord::default()
    };
    Ok(CheckedDraft {
        record,
        settings,
        before,
    })
}

fn check_name(field: &str, name: &str, violations: &mut Vec<Violation>) {
    if name.len() > MAX_NAME_BYTES {
        violations.push(Violation::new(
            field,
            format!("must have at most {MAX_NAME_BYTES} bytes"),
        ));
    }
    if name.contains(|c: char| c.is_control() || c.is_whitespace() || c == '/') {
        let why = "must not contain spaces, slashes or control characters";
        violations.push(Violation::new(field, why));
    }
}

pub(crate) fn check_timeout(timeout: Duration, violations: &mut Vec<Violation>) {
    if !(MIN_TIMEOUT..=MAX_TIMEOUT).contains(&timeout) {
        violations.push(Violation::new("timeout", "must be between 100 ms and 60 s"));
    }
}

/// EMQX has some fields among the settings that Portcullis has next to them. Both places are accepted, so this takes such a field out of
/// the settings. `value` is the one next to them; if both are given, they must be equal.
pub(crate) fn merge_setting<T: DeserializeOwned + PartialEq + Display>(
    settings: &mut Map<String, Value>,
    name: &str,
    value: Option<T>,
    violations: &mut Vec<Violation>,
) -> Option<T> {
    let Some(setting) = settings.shift_remove(name) else {
        return value;
    };
    let why = match (serde_json::from_value(setting), &value) {
        (Ok(setting), None) => return Some(setting),
        (Ok(setting), Some(value)) if setting == *value => return Some(setting),
        (Ok(_), Some(value)) => format!("must be `{value}` or absent"),
        (Err(error), _) => error.to_string(),
    };
    violations.push(Violation::new(format!("settings.{name}"), why));
    value
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn built_in(enabled: Option<bool>, settings: Value) -> AuthenticatorDraft {
        AuthenticatorDraft {
            mechanism: "password_based".into(),
            backend: "built_in_database".into(),
            enabled,
            settings: settings.as_object().cloned().unwrap(),
            ..AuthenticatorDraft::default()
        }
    }

    #[test]
    fn all_violations_of_a_draft_are_reported_together() {
        let settings = json!({
            "enable": false,
            "user_id_typ": "username",
            "password_hash_algorithm": {"name": "bcrypt", "salt_rounds": 99},
        });
        let draft = AuthenticatorDraft {
            chain: "a b".into(),
            id: "x/y".into(),
            precondition: "usrname == 'a'".into(),
            timeout: Some(Duration::ZERO),
            faults: vec![Violation::new("on_failure", "must be NEXT or DENY")],
            ..built_in(Some(true), settings)
        };
        let Err(AdminError::Invalid(violations)) = check_draft(draft, |_| None) else {
            panic!("the draft was accepted")
        };
        let fields: Vec<_> = violations.iter().map(|violation| violation.field.as_str()).collect();
        let expected = [
            "on_failure",
            "settings.enable",
            "chain",
            "id",
            "precondition",
            "timeout",
            "settings.user_id_typ",
            "settings.password_hash_algorithm.salt_rounds",
        ];
        assert_eq!(fields, expected);
    }

    #[test]
    fn an_authenticator_is_enabled_unless_the_draft_or_its_settings_disable_it() {
        let is_enabled = |enabled, settings| {
            check_draft(built_in(enabled, settings), |_| None)
                .unwrap()
                .record
                .enabled
        };
        assert!(is_enabled(None, json!({})));
        assert!(!is_enabled(Some(false), json!({})));
        assert!(!is_enabled(None, json!({"enable": false})));
    }

    #[test]
    fn a_field_that_emqx_has_among_the_settings_is_taken_out_of_them() {
        let emqx = json!({"id": "a", "enable": "yes", "user_id_type": "clientid"});
        let mut settings = emqx.as_object().cloned().unwrap();
        let mut violations = Vec::new();
        let mut merge = |name, value: Option<&str>| {
            merge_setting(&mut settings.clone(), name, value.map(str::to_owned), &mut violations)
        };
        assert_eq!(merge("id", None).as_deref(), Some("a"));
        assert_eq!(merge("id", Some("a")).as_deref(), Some("a"));
        assert_eq!(merge("precondition", Some("x")).as_deref(), Some("x"));
        merge("id", Some("b"));
        let enabled: Option<bool> = merge_setting(&mut settings, "enable", None, &mut violations);
        assert_eq!(enabled, None);
        assert_eq!(json!(settings), json!({"id": "a", "user_id_type": "clientid"}));
        let fields: Vec<_> = violations.iter().map(|violation| violation.field.as_str()).collect();
        assert_eq!(fields, ["settings.id", "settings.enable"]);
    }
}
