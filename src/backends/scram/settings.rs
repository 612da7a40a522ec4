//! Settings of SCRAM.

use portcullis_hash::Scram;
use portcullis_model::fields::{Fields, KEEPS_SECRETS, Violation, marked};
use schemars::{JsonSchema, Schema};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::http::HttpBackendSettings;
use crate::settings::expected;
use crate::settings::namespaces::check_separator;

/// # SCRAM, built-in database
/// Users in this cluster. Their passwords are not sent over the network.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(extend(
    "x-summary" = "Users stored in Portcullis",
    "x-basic" = ["algorithm", "iteration_count"],
    "examples" = [{"algorithm": "sha256", "iteration_count": 4096}],
))]
pub(crate) struct ScramDatabaseSettings {
    #[serde(flatten)]
    pub(super) user: ScramSettings,
    /// # Namespace separator
    /// With `:`, the name `acme:ada` means the user ada of the namespace acme.
    #[serde(skip_serializing_if = "String::is_empty")]
    #[schemars(extend("default" = ""))]
    pub(super) namespace_separator: String,
}

#[derive(Clone, Copy, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(transform = marked(KEEPS_SECRETS, &["algorithm", "iteration_count", "bind_username"]))]
pub(crate) struct ScramSettings {
    #[serde(flatten)]
    pub(super) scram: Scram,
    /// # Bind user name
    /// Denies clients that send another MQTT user name.
    pub(super) bind_username: bool,
}

/// # SCRAM, HTTP server
/// Returns `stored_key`, `server_key` and `salt` of a user in hexadecimal, or status 404.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(transform = without_response_mode)]
#[schemars(extend(
    "x-summary" = "Asks your own service",
    "x-basic" = ["url", "method", "headers", "body", "algorithm", "iteration_count"],
    "x-initial" = {"method": "post", "body": {"username": "${username}"}},
    "x-expects" = expected::scram_response(),
    "examples" = [{
        "method": "post", "url": "https://auth.internal/scram", "body": {"username": "${username}"},
        "algorithm": "sha256", "iteration_count": 4096,
    }],
))]
pub(crate) struct ScramHttpSettings {
    #[serde(flatten)]
    pub(super) user: ScramSettings,
    #[serde(flatten)]
    pub(super) http: HttpBackendSettings,
}

impl Default for ScramSettings {
    fn default() -> Self {
        Self {
            scram: Scram::default(),
            bind_username: true,
        }
    }
}

impl Fields for ScramDatabaseSettings {
    fn check(&mut self, violations: &mut Vec<Violation>) {
        violations.extend(check_separator(&self.namespace_separator));
    }
}

impl Fields for ScramHttpSettings {
    fn check(&mut self, violations: &mut Vec<Violation>) {
        self.http.check(violations);
    }
}

/// go-auth has no SCRAM.
fn without_response_mode(schema: &mut Schema) {
    if let Some(Value::Object(properties)) = schema.get_mut("properties") {
        properties.shift_remove("response_mode");
    }
}
