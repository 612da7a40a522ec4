//! The registry of backends.

use std::sync::LazyLock;

use portcullis_model::auth::{ACL_FILE, ANONYMOUS, AuthenticatorRecord, RULES_MECHANISM, STORED_RULES, UserSource};
use portcullis_model::fields::{Violation, unknown};
use serde_json::Value;

use super::backend::{BackendSettings, BackendType};
use super::expression::Precondition;
use super::{
    anonymous, builtin, certificate, cinfo, http, jwt, ldap, mongodb, mysql, postgresql, redis, scram, sources,
};
use crate::settings::parsed::ParsedSettings;

static BACKENDS: [BackendType; 21] = [
    BackendType::new::<builtin::BuiltinSettings>("password_based", "built_in_database").with_password(),
    BackendType::new::<postgresql::PostgreSqlSettings>("password_based", "postgresql").with_password(),
    BackendType::new::<mysql::MySqlSettings>("password_based", "mysql").with_password(),
    BackendType::new::<mongodb::MongoSettings>("password_based", "mongodb").with_password(),
    BackendType::new::<redis::RedisSettings>("password_based", "redis").with_password(),
    BackendType::new::<ldap::LdapSettings>("password_based", "ldap").with_password(),
    // The server may decide without a password.
    BackendType::new::<http::HttpBackendSettings>("password_based", "http"),
    BackendType::new::<jwt::JwtSettings>("jwt", ""),
    BackendType::new::<scram::ScramDatabaseSettings>("scram", "built_in_database"),
    BackendType::new::<scram::ScramHttpSettings>("scram", "http"),
    BackendType::new::<certificate::CertificateSettings>("certificate", ""),
    BackendType::new::<cinfo::ClientInfoSettings>("cinfo", ""),
    BackendType::new::<anonymous::AnonymousSettings>(ANONYMOUS, ""),
    BackendType::source::<postgresql::PostgreSqlRuleSettings>("postgresql"),
    BackendType::source::<mysql::MySqlRuleSettings>("mysql"),
    BackendType::source::<mongodb::MongoRuleSettings>("mongodb"),
    BackendType::source::<redis::RedisRuleSettings>("redis"),
    BackendType::source::<http::HttpRuleSettings>("http"),
    BackendType::new::<sources::RuleListSettings>(RULES_MECHANISM, "list"),
    BackendType::new::<sources::AclFileSettings>(RULES_MECHANISM, ACL_FILE),
    BackendType::new::<sources::StoredRulesSettings>(RULES_MECHANISM, STORED_RULES),
];

/// A kind of authenticator, as forms and the API show it.
#[derive(Clone, Debug)]
pub struct BackendInfo {
    /// `password_based`, `jwt`, …
    pub mechanism: &'static str,
    /// `mysql`, `http`, …; empty if the mechanism has only one kind.
    pub backend: &'static str,
    /// `MySQL`, `HTTP server`, …
    pub title: &'static str,
    /// JSON schema of the settings.
    pub schema: Value,
}

impl BackendInfo {
    pub fn is_rule_source(&self) -> bool {
        self.mechanism == RULES_MECHANISM
    }
}

/// Every kind of authenticator and rule source.
pub fn kinds() -> &'static [BackendInfo] {
    static KINDS: LazyLock<Vec<BackendInfo>> = LazyLock::new(|| {
        let info = |backend: &BackendType| {
            let schema = (backend.schema)();
            BackendInfo {
                mechanism: backend.mechanism,
                backend: backend.backend,
                title: schema.get("title").and_then(Value::as_str).unwrap_or_default(),
                schema: schema.clone(),
            }
        };
        BACKENDS.iter().map(info).collect()
    });
    &KINDS
}

/// The kind with these names.
pub fn kind(mechanism: &str, backend: &str) -> Option<&'static BackendInfo> {
    kinds()
        .iter()
        .find(|kind| kind.mechanism == mechanism && kind.backend == backend)
}

/// Checks settings, and returns them with all defaults.
pub fn check(mechanism: &str, backend: &str, settings: &Value) -> Result<Value, Vec<Violation>> {
    ParsedSettings::new(mechanism, backend, settings).map(|parsed| parsed.json().clone())
}

/// The settings of a stored authenticator.
pub(super) fn settings_of(record: &AuthenticatorRecord) -> Result<Box<dyn BackendSettings>, Vec<Violation>> {
    let backend = find(&record.mechanism, &record.backend)?;
    let settings = serde_json::from_str(&record.settings).map_err(|error| {
        let why = format!("is not JSON (line {}, column {})", error.line(), error.column());
        vec![Violation::new("settings", why)]
    })?;
    (backend.read)(&settings)
}

/// Whether this release knows the type of an authenticator, all its settings and its precondition.
pub fn is_understood(record: &AuthenticatorRecord) -> bool {
    let has_known_settings = record.settings == AuthenticatorRecord::WITHHELD || settings_of(record).is_ok();
    has_known_settings && check_precondition(&record.precondition).is_ok()
}

/// How the authenticator finds the user of a client, if it has users of its own.
pub fn user_source(record: &AuthenticatorRecord) -> Option<UserSource> {
    // A login can call this, and the settings of other backends take longer to read.
    let can_have_users = record.is_built_in() || record.checks_certificates();
    if !can_have_users {
        return None;
    }
    settings_of(record).ok()?.user_source()
}

/// Whether clients without a password skip the authenticator. If this node does not know the kind, no client may skip it.
pub(super) fn needs_password(record: &AuthenticatorRecord) -> bool {
    find(&record.mechanism, &record.backend).is_ok_and(|backend| backend.needs_password)
}

/// Checks that a precondition can be used.
pub fn check_precondition(text: &str) -> Result<(), Violation> {
    if text.is_empty() {
        return Ok(());
    }
    Precondition::compile(text).map_err(|why| Violation::new("precondition", why))?;
    Ok(())
}

pub(super) fn find(mechanism: &str, backend: &str) -> Result<&'static BackendType, Vec<Violation>> {
    let of_mechanism: Vec<_> = BACKENDS.iter().filter(|known| known.mechanism == mechanism).collect();
    if of_mechanism.is_empty() {
        let known = BACKENDS.iter().map(|known| known.mechanism);
        return Err(unknown_name("mechanism", mechanism, known.collect()));
    }
    let found = of_mechanism.iter().find(|known| known.backend == backend);
    found.copied().ok_or_else(|| {
        let known = of_mechanism.iter().map(|known| known.backend);
        unknown_name("backend", backend, known.collect())
    })
}

fn unknown_name(name: &'static str, given: &str, mut known: Vec<&'static str>) -> Vec<Violation> {
    known.dedup();
    let why = match given {
        "" => format!("is required; known are {}", known.join(", ")),
        given => format!("`{given}` {}", unknown(given, &known)),
    };
    vec![Violation::new(name, why)]
}

#[cfg(test)]
mod tests;
