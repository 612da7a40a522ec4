//! All options of mosquitto-go-auth, and what a move means for each.

use anyhow::bail;

use super::config::Settings;
use super::options::is_among;
use crate::migrate::output::{MigrationOutput, shortened};

/// These options are converted, or change no decision that is carried over.
const GENERAL: &str = "\
    acl_cache_seconds acl_jitter_seconds acl_path auth_cache_seconds auth_jitter_seconds backends cache cache_db \
    cache_host cache_mode cache_password cache_port cache_refresh cache_reset cache_type check_prefix \
    disable_superuser exhaust_backend_first files_acl_path files_password_path files_register log_dest log_file \
    log_level password_path prefixes retry_count strip_prefix use_clientid_as_username";

/// These options follow `pg_` or `mysql_`. The conversion uses or lists those that matter.
const OF_DATABASES: &str = "\
    aclquery allow_native_passwords connect_tries dbname host max_life_time password port register sslcert sslkey \
    sslmode sslrootcert superquery user userquery";

/// The options of hashers can also follow the prefix of a backend.
const OF_HASHERS: &str = "\
    hasher hasher_algorithm hasher_cost hasher_iterations hasher_keylen hasher_memory hasher_parallelism \
    hasher_salt_encoding hasher_salt_size";

const OF_REDIS: &str = "cluster_addresses db disable_superuser host mode password port register";
const OF_MONGODB: &str = "\
    acls authsource dbname disable_superuser host insecure_skip_verify password port register use_tls username users";
const OF_HTTP: &str = "\
    aclcheck_uri getuser_uri host method params_mode port register response_mode superuser_uri timeout user_agent \
    verify_peer with_tls";

/// Each of these backends is converted or listed as a whole.
const OTHER_BACKENDS: &str = "grpc js jwt ldap plugin sqlite";

/// Fails at an option that changes who a client is, and lists those that are not converted.
pub(super) fn review(settings: &Settings, output: &mut MigrationOutput) -> anyhow::Result<()> {
    let enabled = |name| settings.option(name).filter(|setting| setting.value == "true");
    if let Some(setting) = enabled("check_prefix") {
        bail!(
            "{}: go-auth's `check_prefix` chooses a backend by the user name: remove it from a copy of the file, and \
             give each authenticator a precondition",
            setting.place
        );
    }
    if let Some(setting) = enabled("use_clientid_as_username") {
        bail!(
            "{}: go-auth's `use_clientid_as_username` finds users and rules by the client ID: remove it from a copy \
             of the file, and give each authenticator the precondition `username == clientid`",
            setting.place
        );
    }
    for setting in &settings.lines {
        if setting.option_name().is_some_and(|name| !is_known(name)) {
            output.loss(format!(
                "{}: `{}` is not understood, and is left out: check whether your clients depend on it.",
                setting.place,
                shortened(&setting.name)
            ))?;
        }
    }
    Ok(())
}

fn is_known(name: &str) -> bool {
    if is_among(name, GENERAL) || is_among(name, OF_HASHERS) {
        return true;
    }
    match name.split_once('_') {
        Some(("files", rest)) => is_among(rest, OF_HASHERS),
        Some(("pg" | "mysql", rest)) => is_among(rest, OF_DATABASES) || is_among(rest, OF_HASHERS),
        Some(("redis", rest)) => is_among(rest, OF_REDIS) || is_among(rest, OF_HASHERS),
        Some(("mongo", rest)) => is_among(rest, OF_MONGODB) || is_among(rest, OF_HASHERS),
        Some(("http", rest)) => is_among(rest, OF_HTTP),
        Some((backend, _)) => is_among(backend, OTHER_BACKENDS),
        None => false,
    }
}
