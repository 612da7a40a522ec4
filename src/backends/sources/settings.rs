//! The settings of a rule source are those of the authenticator of its type, without the ones about passwords.

use portcullis_model::auth::{AuthenticatorRecord, Feature};
use portcullis_model::fields::{BoundedDuration, KEEPS_SECRETS, Violation, marked};
use schemars::{JsonSchema, Schema};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::backend::VersionedSetting;
use crate::lookups::template::Placeholder;
use crate::resilience::RemoteSettings;
use crate::settings::login_age::MAX_LOGIN_AGE;

/// An older node would take a source for an authenticator that it cannot open.
pub(crate) const SOURCES_SINCE: VersionedSetting = VersionedSetting {
    name: "mechanism",
    feature: Feature::RuleSources,
};

pub(crate) const EMQX_SOURCES_SINCE: VersionedSetting = VersionedSetting {
    name: "backend",
    feature: Feature::EmqxSources,
};

/// The settings that every source has.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(transform = marked(KEEPS_SECRETS, &["use_sent_username"]))]
pub(crate) struct SourceSettings {
    /// # Unproven user names
    /// `${username}` is the name that the client sends, also if its login has not checked that name. Such a client can get the rules of any user.
    use_sent_username: bool,
}

/// The name of the setting in [`StaleSettings`].
pub(crate) const MAX_STALE: &str = "max_stale";

/// What a source with a backend does while that fails.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(transform = marked(KEEPS_SECRETS, &[MAX_STALE]))]
pub(crate) struct StaleSettings {
    /// # Keep in outages
    /// Optional. While the source fails, a cached answer is used for this long after its end. Changes in the source cannot apply meanwhile.
    #[serde(skip_serializing_if = "Option::is_none")]
    max_stale: Option<BoundedDuration<0, 604_800_000, 3_600_000>>,
}

impl StaleSettings {
    /// Passes the setting on to the cache, which it needs.
    pub(crate) fn apply(&self, remote: &mut RemoteSettings, violations: &mut Vec<Violation>) {
        remote.cache.max_stale = self.max_stale.map(|time| *time).unwrap_or_default();
        if !remote.cache.max_stale.is_zero() && !remote.cache.enable {
            violations.push(Violation::new(MAX_STALE, "needs the cache: set `cache.enable`"));
        }
    }
}

/// The program whose layout the data has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(extend("x-labels" = {"emqx": "Rules, as in EMQX", "emqx_strict": "Rules, only in EMQX's spellings", "go_auth": "Topics of go-auth", "go_auth_superuser": "Superusers of go-auth"}))]
pub(crate) enum RuleFormat {
    #[default]
    Emqx,
    EmqxStrict,
    GoAuth,
    GoAuthSuperuser,
}

impl RuleFormat {
    pub(crate) const fn is_of_emqx(self) -> bool {
        matches!(self, Self::Emqx | Self::EmqxStrict)
    }
}

pub(crate) fn uses_sent_username(record: &AuthenticatorRecord) -> bool {
    serde_json::from_str::<SourceSettings>(&record.settings).is_ok_and(|settings| settings.use_sent_username)
}

/// Refuses the placeholders that have no value in a question about topics.
pub(crate) fn check_inputs(field: &str, inputs: &[Placeholder], violations: &mut Vec<Violation>) {
    if inputs.contains(&Placeholder::Password) {
        violations.push(Violation::new(
            field,
            "must not have `${password}`, which only a login has",
        ));
    }
}

fn is_login_setting(name: &str) -> bool {
    // The settings that end with `_field` name the parts of a user's document in MongoDB.
    [
        "password_hash_algorithm",
        "allow_legacy_hashes",
        "hash_prefixes",
        MAX_LOGIN_AGE,
    ]
    .contains(&name)
        || name.ends_with("_field")
}

/// Turns the schema of an authenticator into that of a source. `texts` has the names and the new help of some settings.
pub(crate) fn for_rules(texts: &'static [(&'static str, &'static str)]) -> impl FnMut(&mut Schema) {
    move |schema| {
        // Some formats need neither setting, so the sources check them.
        if let Some(Value::Array(required)) = schema.get_mut("required") {
            required.retain(|name| name != "cmd" && name != "filter");
        }
        let Some(properties) = schema.get_mut("properties") else {
            return;
        };
        without_login_settings(properties);
        for pointer in ["/cache/properties", "/cache/default"] {
            if let Some(Value::Object(cache)) = properties.pointer_mut(pointer) {
                cache.shift_remove("negative_ttl");
            }
        }

        let mut set = |pointer: &str, value: Value| {
            if let Some(place) = properties.pointer_mut(pointer) {
                *place = value;
            }
        };
        set("/cache/default/enable", json!(true));
        set("/cache/properties/enable/default", json!(true));
        set(
            "/cache/properties/enable/description",
            json!("Without it, each authorization request needs a lookup."),
        );
        set(
            "/max_waiting/description",
            json!("Lookups that may wait on each node. Further requests fail at once."),
        );
        for (name, text) in texts {
            set(&format!("/{name}/description"), json!(text));
        }
    }
}

/// Removes the settings that only an authenticator has.
pub(crate) fn without_login_settings(settings: &mut Value) {
    if let Value::Object(members) = settings {
        // A source of release 0.3.0 has no `name_matching`, so it is stored only if it is set.
        members.retain(|name, value| name != "name_matching" || !value.is_null());
        members.retain(|name, _| !is_login_setting(name));
    }
    if let Some(Value::Object(cache)) = settings.get_mut("cache") {
        cache.shift_remove("negative_ttl");
    }
}

/// Unlike an authenticator, a source has a cache unless the operator turns it off.
pub(crate) fn with_cache_by_default(given: &Value) -> Result<Value, Vec<Violation>> {
    if given.pointer("/cache/negative_ttl").is_some() {
        let why = "has no effect in a rule source: `ttl` holds for all answers";
        return Err(vec![Violation::new("settings.cache.negative_ttl", why)]);
    }
    let mut settings = given.clone();
    if let Value::Object(members) = &mut settings {
        members.retain(|_, value| !value.is_null());
        if let Value::Object(cache) = members.entry("cache").or_insert_with(|| json!({})) {
            cache.retain(|_, value| !value.is_null());
            cache.entry("enable").or_insert(json!(true));
        }
    }
    Ok(settings)
}
