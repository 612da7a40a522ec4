//! Settings of the built-in database, and the file that fills it once.

use portcullis_hash::Algorithm;
use portcullis_model::auth::{AuthenticatorRecord, NameKind};
use portcullis_model::fields;
use portcullis_model::fields::{Fields, Violation};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::settings::namespaces::check_separator;

/// # Built-in database
/// Users on every node of this cluster.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(extend(
    "x-summary" = "Users stored in Portcullis",
    "x-basic" = ["user_id_type", "password_hash_algorithm"],
    "examples" = [{"user_id_type": "clientid", "password_hash_algorithm": {"name": "bcrypt", "salt_rounds": 10}}],
))]
pub(crate) struct BuiltinSettings {
    /// # User ID type
    /// The value by which a client is looked up.
    pub(super) user_id_type: NameKind,
    /// # Name as client ID
    /// Denies other client IDs, unless the user has one of its own.
    // The field is left out unless it is set, because release 0.1.0 does not know it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[schemars(extend("default" = false))]
    pub(super) client_id_is_username: bool,
    /// # Namespace separator
    /// With `:`, the name `acme:ada` means the user ada of the namespace acme.
    #[serde(skip_serializing_if = "String::is_empty")]
    #[schemars(extend("default" = ""))]
    pub(super) namespace_separator: String,
    /// # Password hash
    /// For new passwords. A login replaces weaker hashes.
    pub(super) password_hash_algorithm: Algorithm,
    /// # Hash for EMQX's scripts
    /// Optional. EMQX's paths show this algorithm, and read imported hashes with it.
    #[serde(skip_serializing_if = "Option::is_none")]
    emqx_hash_algorithm: Option<Algorithm>,
    /// # Legacy hashes
    /// Accepts hashes that are too weak for new passwords.
    pub(super) allow_legacy_hashes: bool,
    /// # Bootstrap file
    /// Adds users once. A file in the folder `admin.bootstrap_dir` of a node.
    #[schemars(length(max = MAX_FILE_NAME))]
    bootstrap_file: String,
    /// # Bootstrap type
    /// Whether the file has passwords or hashes.
    bootstrap_type: BootstrapType,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(extend("x-labels" = {"plain": "Passwords", "hash": "Hashes"}))]
enum BootstrapType {
    #[default]
    Plain,
    Hash,
}

/// The longest name of a bootstrap file, in bytes.
const MAX_FILE_NAME: usize = 512;

impl Fields for BuiltinSettings {
    fn check(&mut self, violations: &mut Vec<Violation>) {
        if self.client_id_is_username && self.user_id_type == NameKind::ClientId {
            let why = "needs the `user_id_type` `username`: with `clientid`, each user has only one client ID anyway";
            violations.push(Violation::new("client_id_is_username", why));
        }
        violations.extend(check_separator(&self.namespace_separator));
        if let Err(why) = check_file_name(&self.bootstrap_file) {
            violations.push(Violation::new("bootstrap_file", why));
        }
    }
}

fn check_file_name(file: &str) -> Result<(), String> {
    if file.len() > MAX_FILE_NAME {
        return Err(format!("has more than {MAX_FILE_NAME} bytes"));
    }
    if file.chars().any(char::is_control) {
        return Err("must not contain control characters".to_owned());
    }
    if file.split('/').any(|part| part == "..") {
        return Err("must not contain `..`".to_owned());
    }
    Ok(())
}

/// A file that fills an authenticator once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bootstrap {
    /// Name of the file, as in the settings.
    pub file: String,
    /// Whether the file has hashes instead of passwords.
    pub is_hashed: bool,
}

impl Bootstrap {
    /// EMQX's default, which its settings name whether the file exists or not.
    pub const EMQX_DEFAULT: &str = "${EMQX_ETC_DIR}/auth-built-in-db-bootstrap.csv";
}

/// The bootstrap file of an authenticator, if it has users and names one.
pub fn bootstrap_of(record: &AuthenticatorRecord) -> Option<Bootstrap> {
    if record.mechanism != "password_based" || !record.is_built_in() {
        return None;
    }
    let settings: BuiltinSettings = fields::read(&serde_json::from_str(&record.settings).ok()?).ok()?;
    if settings.bootstrap_file.is_empty() {
        return None;
    }
    Some(Bootstrap {
        file: settings.bootstrap_file,
        is_hashed: settings.bootstrap_type == BootstrapType::Hash,
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::Bootstrap;
    use crate::check;

    #[test]
    fn a_file_name_that_no_node_can_use_is_refused() {
        let check = |file: &str| {
            let settings = json!({"bootstrap_file": file});
            check("password_based", "built_in_database", &settings).map(|_| ())
        };
        for file in [
            "",
            "users.csv",
            "passwd",
            "a/users.ndjson",
            "/etc/users.json",
            Bootstrap::EMQX_DEFAULT,
        ] {
            assert_eq!(check(file), Ok(()), "{file}");
        }
        for file in [
            "../users.csv",
            "a/../../users.csv",
            "a\u{0}.csv",
            "a\n.csv",
            &"x.csv".repeat(200),
        ] {
            assert_eq!(check(file).unwrap_err()[0].field, "settings.bootstrap_file", "{file}");
        }
    }
}
