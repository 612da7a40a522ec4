//! Which module may use which module and library.

/// The layers inside the crates that have several. Cargo enforces the layers between crates.
///
/// Each row has a module, as its path below `src`, and the other modules of its crate that it may use. Their rows
/// must come before it.
pub(super) const LAYERS: &[(&str, &str)] = &[
    ("model/text", ""),
    ("model/slices", ""),
    ("model/tasks", "text"),
    ("model/fields", "text"),
    ("model/auth", "slices text"),
    ("model/rule_limits", "auth fields text"),
    ("store/disk", ""),
    ("store/journal", "disk"),
    ("cluster/net", ""),
    ("cluster/wire", "net"),
    ("cluster/raft", "net wire"),
    ("server/audit", ""),
    ("server/cluster_settings", ""),
    ("server/telemetry", ""),
    ("server/permissions", ""),
    ("server/login", "permissions telemetry"),
    ("server/admin", "audit cluster_settings login permissions telemetry"),
    ("server/replication", "admin"),
    ("server/upkeep", "admin"),
    ("server/words", "admin audit cluster_settings login"),
    (
        "server/api",
        "admin audit cluster_settings login permissions replication telemetry words",
    ),
    ("server/adapters", "admin login permissions telemetry"),
    ("config", ""),
    ("node", "config"),
    ("cli", "config node"),
];

/// Like [`LAYERS`], for the modules of `server/admin`. Each of them needs a row.
pub(super) const ADMIN_LAYERS: &[(&str, &str)] = &[
    ("grammar", ""),
    ("settings", ""),
    ("error", ""),
    ("paging", "error"),
    ("tokens", "error"),
    ("access", "error"),
    ("hidden_secrets", "error"),
    ("history", "access error grammar hidden_secrets"),
    ("key_holders", "access error"),
    ("context", "access error history key_holders"),
    ("audit", "access context history"),
    ("chains", "access context error grammar hidden_secrets"),
    ("denials", "access chains context error paging"),
    ("directory", "access chains context error paging"),
    ("applied_rules", "access chains context error"),
    ("centre", "context error grammar hidden_secrets tokens"),
    ("own_copy", "access centre context error"),
    (
        "safeguards",
        "access applied_rules centre chains context denials directory error grammar",
    ),
    ("rules", "access context directory error paging safeguards"),
    (
        "authenticators",
        "access chains context error hidden_secrets history safeguards",
    ),
    ("users", "access context directory error rules safeguards"),
    ("bulk", "access context directory error safeguards users"),
    (
        "imports",
        "access bulk context directory error grammar rules safeguards users",
    ),
    ("bans", "access context error paging safeguards"),
    (
        "operators",
        "access context directory error key_holders safeguards tokens",
    ),
    (
        "sign_in",
        "access context error hidden_secrets history operators tokens",
    ),
    ("receipts", "access centre context error safeguards"),
    (
        "sites",
        "access centre chains context error grammar hidden_secrets own_copy paging",
    ),
    ("namespaces", "access centre context error"),
    (
        "nodes",
        "access chains context error history operators own_copy sign_in tokens",
    ),
    (
        "versions",
        "access authenticators chains context error history safeguards sign_in",
    ),
    (
        "configuration",
        "access authenticators centre chains context error history nodes rules safeguards sign_in sites",
    ),
    (
        "previews",
        "access authenticators chains directory error rules safeguards users versions",
    ),
    (
        "diagnosis",
        "access applied_rules authenticators chains context directory error nodes operators own_copy receipts safeguards \
         sign_in sites",
    ),
    (
        "services",
        "applied_rules audit authenticators bans bulk centre chains configuration context denials diagnosis directory \
         history imports key_holders namespaces nodes operators own_copy previews receipts rules safeguards sign_in \
         sites users versions",
    ),
    (
        "view",
        "access bulk chains denials directory error history imports nodes operators paging services",
    ),
];

/// A crate has these dependencies, but one of its modules must not use them.
pub(super) const FORBIDDEN_CRATES: &[(&str, &str)] = &[
    // The domain does no I/O.
    ("model/auth", "tokio"),
    // A decision about topics needs only the store.
    ("server/permissions", "portcullis_backends portcullis_cluster"),
    ("cli", "portcullis_dashboard"),
];

/// Only these modules may use a library, although their whole crate depends on it. So the library stays replaceable.
pub(super) const LIBRARIES: &[(&str, &str)] = &[
    ("encoding_rs", "model/text"),
    ("json_comments", "model/text"),
    ("ciborium_ll", "model/auth"),
    ("serde_cbor_2", "model/auth"),
    ("sled", "store"),
    ("zstd", "store"),
    ("redb", "store/journal"),
    ("openraft", "cluster/raft"),
    ("rcgen", "cluster/net"),
    ("hyper", "cluster/net"),
    ("hyper_util", "cluster/net"),
    ("calamine", "foreign"),
    ("zip", "foreign"),
    ("totp_rs", "server/admin"),
    ("async_nats", "server/adapters"),
    ("nkeys", "server/adapters"),
    ("tonic_health", "client server/api"),
    ("tonic_reflection", "server/api"),
    ("opentelemetry", "server/telemetry"),
    ("opentelemetry_otlp", "server/telemetry"),
    ("opentelemetry_sdk", "server/telemetry"),
    ("tracing_subscriber", "server/telemetry"),
    (
        "tonic",
        "cli client cluster cluster/net cluster/wire gateway server/adapters server/api server/telemetry",
    ),
    (
        "axum",
        "cluster cluster/net dashboard gateway server/adapters server/api server/telemetry",
    ),
    ("anyhow", "backends cli foreign"),
    ("clap", "cli"),
    ("sd_notify", "node"),
];

#[test]
fn no_two_modules_may_use_each_other() {
    for table in [LAYERS, ADMIN_LAYERS] {
        for (index, (module, used)) in table.iter().enumerate() {
            let folder = module.trim_end_matches(|letter| letter != '/');
            for name in used.split_whitespace() {
                let is_lower = table[..index]
                    .iter()
                    .any(|(lower, _)| *lower == format!("{folder}{name}"));
                assert!(is_lower, "the row of `{name}` must come before that of `{module}`");
            }
        }
    }
}
