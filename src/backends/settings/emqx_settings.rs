//! Translates settings that were written for EMQX, which lacks some of ours and counts timeouts in milliseconds.

use portcullis_model::fields::Violation;
use serde_json::{Map, Value};

use crate::catalog::BackendInfo;

/// These settings have the type `timeout_duration_ms` in EMQX. Its `refresh_interval` counts seconds, as ours does.
const TIMEOUTS: [&str; 5] = [
    "connect_timeout",
    "max_inactive",
    "oauth2.timeout",
    "query_timeout",
    "request_timeout",
];

/// EMQX 6.3 has no name for these settings in any type of authenticator.
const OWN_SETTINGS: &[&str] = &[
    "acl_field",
    "allow_legacy_hashes",
    "attribute_claims",
    "audience",
    "bind_username",
    "blocks",
    "cacertfile",
    "cache",
    "client_attrs_field",
    "client_id_is_username",
    "crl_grace_period",
    "crlfile",
    "emqx_hash_algorithm",
    "expire_at_field",
    "format",
    "groups_attribute",
    "groups_base_dn",
    "groups_claim",
    "hash_prefixes",
    "health_check",
    "issuer",
    "leeway",
    "max_age",
    "max_login_age",
    "max_stale",
    "max_waiting",
    "name_from",
    "name_matching",
    "namespace_separator",
    "on_bad_signature",
    "on_missing_value",
    "probe_interval",
    "proxy",
    "proxy_password",
    "proxy_username",
    "require_user",
    "required_claims",
    "response_mode",
    "secrets",
    "starttls",
    "trust_rabbitmq",
    "use_chain_rules",
    "use_sent_username",
    "username_claim",
];

const PROXY_SETTINGS: [&str; 3] = ["proxy", "proxy_username", "proxy_password"];

impl BackendInfo {
    /// Adds the unit `ms` to each timeout that is a bare number. Returns a violation for each that is out of range.
    pub fn read_emqx_timeouts(&self, settings: &mut Map<String, Value>) -> Vec<Violation> {
        let mut violations = Vec::new();
        for path in TIMEOUTS {
            let Some([min, max]) = self.millisecond_bounds(path) else {
                continue;
            };
            let Some(value) = value_at(settings, path) else {
                continue;
            };
            let Some(millis) = bare_number(value) else {
                continue;
            };
            *value = format!("{}ms", millis.ceil()).into();
            if !(min..=max).contains(&millis) {
                let why = format!("must be a duration such as `5s`, or a number of milliseconds from {min} to {max}");
                violations.push(Violation::new(path, why));
            }
        }
        violations
    }

    /// Adds the unit `s` to the timeouts of stored settings, so that a script does not take them for milliseconds.
    pub fn write_emqx_timeouts(settings: &mut Map<String, Value>) {
        for path in TIMEOUTS {
            if let Some(value) = value_at(settings, path)
                && let Some(seconds) = value.as_f64()
            {
                *value = format!("{seconds}s").into();
            }
        }
    }

    fn millisecond_bounds(&self, path: &str) -> Option<[f64; 2]> {
        let pointer = format!("/properties/{}/x-milliseconds", path.replace('.', "/properties/"));
        serde_json::from_value(self.schema.pointer(&pointer)?.clone()).ok()
    }

    /// Completes `sent` with the stored settings that a script for EMQX cannot name. A setting that is sent as `null` stays reset.
    pub fn keep_own_settings(&self, sent: &mut Map<String, Value>, stored: &Map<String, Value>) {
        let body = Value::Object(sent.clone());
        for (name, value) in stored {
            if self.is_own(name, value) && !self.is_ruled_out(name, &body) {
                sent.entry(name).or_insert_with(|| value.clone());
            }
        }
        if let Some(Value::Object(sent)) = sent.get_mut("oauth2")
            && let Some(Value::Object(stored)) = stored.get("oauth2")
            && !is_cleared(sent.get("proxy"))
        {
            for (name, value) in stored {
                if PROXY_SETTINGS.contains(&name.as_str()) {
                    sent.entry(name).or_insert_with(|| value.clone());
                }
            }
        }
    }

    fn is_own(&self, name: &str, value: &Value) -> bool {
        match name {
            "connect_timeout" => ["ldap", "mongodb", "redis"].contains(&self.backend),
            "query_timeout" => ["mongodb", "postgresql", "redis"].contains(&self.backend),
            "password_hash_algorithm" => value.get("name").is_some_and(|algorithm| algorithm == "argon2id"),
            _ => OWN_SETTINGS.contains(&name),
        }
    }

    /// Whether the body chooses a mode in which this setting has no meaning, and would be refused.
    fn is_ruled_out(&self, name: &str, body: &Value) -> bool {
        let is_on = |pointer| body.pointer(pointer) == Some(&Value::Bool(true));
        let has_fixed_keys = self.mechanism == "jwt" && !is_on("/use_jwks");
        if PROXY_SETTINGS.contains(&name) {
            return has_fixed_keys || is_cleared(body.get("proxy"));
        }
        match name {
            "max_stale" => has_fixed_keys,
            "starttls" => is_on("/ssl/enable"),
            "allow_legacy_hashes" => body.pointer("/method/type").is_some_and(|method| method == "bind"),
            _ => false,
        }
    }
}

fn is_cleared(value: Option<&Value>) -> bool {
    value.is_some_and(portcullis_model::fields::is_empty)
}

fn value_at<'a>(settings: &'a mut Map<String, Value>, path: &str) -> Option<&'a mut Value> {
    match path.split_once('.') {
        Some((object, name)) => settings.get_mut(object)?.get_mut(name),
        None => settings.get_mut(path),
    }
}

/// EMQX also takes a number in quotes.
fn bare_number(value: &Value) -> Option<f64> {
    match value {
        Value::String(text) => text.parse().ok(),
        other => other.as_f64(),
    }
}

#[cfg(test)]
mod tests;
