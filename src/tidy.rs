//! Checks the structure inside the crates: which module may use which module and library, and the shape of each file.
//!
//! Only product code is checked. Tests may use every module.

mod limits;

use std::fs;
use std::path::{Path, PathBuf};

/// Which other modules a module may use. Lower modules come first. Every module may use `text` and `tasks`.
const MODULES: &[(&str, &str)] = &[
    ("text", ""),
    ("tasks", ""),
    ("fields", ""),
    ("auth", ""),
    ("disk", ""),
    ("hash", "fields"),
    ("net", "disk"),
    ("store", "auth disk"),
    ("journal", ""),
    ("backends", "auth fields hash"),
    ("client", "auth"),
    ("wire", "net"),
    ("audit", "auth store wire"),
    ("raft", "auth disk net store journal wire"),
    ("cluster", "auth disk journal net raft store wire"),
    ("telemetry", "auth backends cluster net store"),
    ("permissions", "auth store"),
    (
        "login",
        "auth backends cluster disk fields hash permissions store telemetry",
    ),
    (
        "admin",
        "audit auth backends cluster disk fields hash login permissions store wire",
    ),
    (
        "api",
        "admin audit auth cluster fields login net permissions store wire",
    ),
    ("adapters", "admin auth backends fields login net permissions"),
    ("words", "admin audit"),
    ("gateway", "admin api auth net wire"),
    ("dashboard", "admin audit auth fields net text"),
    // Only the `Settings` of other modules.
    (
        "config",
        "adapters admin api audit backends cluster dashboard fields hash journal net raft store telemetry",
    ),
    // The composition root builds every module.
    (
        "node",
        "adapters admin api audit auth backends cluster config dashboard disk gateway hash journal login net raft store telemetry wire",
    ),
    // `serve` starts the log before the node; `login` is the client of a SCRAM exchange.
    (
        "cli",
        "admin auth config dashboard disk fields hash migrate node telemetry wire yaml",
    ),
    ("yaml", ""),
    ("migrate", "admin auth hash yaml"),
    // Files in `src/`.
    ("lib", ""),
    ("main", "cli"),
];

/// The crates that hold several of these modules.
const NESTED: &[(&str, &str)] = &[
    ("model", "auth fields tasks text"),
    ("store", "disk journal"),
    ("cluster", "net raft wire"),
    ("server", "adapters admin api audit login permissions telemetry words"),
];

/// Crates that only these modules may use, so that engines stay replaceable and the domain does no I/O.
const CRATES: &[(&str, &str)] = &[
    ("encoding_rs", "text"),
    ("json_comments", "text"),
    ("calamine", "admin"),
    ("zip", "admin"),
    ("ciborium_ll", "auth"),
    ("serde_cbor_2", "auth"),
    ("sled", "store"),
    ("zstd", "store"),
    ("redb", "journal"),
    ("openraft", "raft"),
    ("aws_lc_rs", "auth backends dashboard login permissions store"),
    ("async_nats", "adapters"),
    ("nkeys", "adapters"),
    ("rcgen", "net"),
    ("reqwest", "backends cli"),
    ("openssl", "backends"),
    ("openssl_sys", "backends"),
    ("ldap3", "backends"),
    ("mysql_async", "backends"),
    ("tokio_postgres", "backends"),
    ("tokio_postgres_rustls", "backends"),
    ("redis", "backends"),
    ("mongodb", "backends"),
    ("crc16", "backends"),
    ("argon2", "hash"),
    ("bcrypt", "hash"),
    ("pbkdf2", "hash"),
    ("scrypt", "hash"),
    ("sha_crypt", "hash"),
    ("yescrypt", "hash"),
    ("cel", "backends"),
    ("regex", "backends gateway"),
    ("prost_reflect", "gateway"),
    ("yaml_rust2", "yaml"),
    ("tar", "migrate"),
    ("flate2", "migrate"),
    // `cli` prints what a `tonic::Status` says.
    ("tonic", "adapters api cli client cluster gateway net telemetry wire"),
    ("tonic_types", "api cli client gateway"),
    ("tonic_health", "api"),
    ("tonic_reflection", "api"),
    ("clap", "cli"),
    ("clap_complete", "cli"),
    ("clap_mangen", "cli"),
    ("sd_notify", "node"),
    ("comfy_table", "cli"),
    ("etcetera", "cli"),
    ("terminal_size", "cli"),
    ("indicatif", "cli"),
    ("rpassword", "cli"),
    ("anyhow", "cli migrate"),
    ("axum", "adapters api cluster dashboard gateway net telemetry"),
    ("maud", "dashboard"),
    ("cookie", "dashboard"),
    ("brotli", "dashboard"),
    ("tower_http", "dashboard"),
    ("hyper", "net"),
    ("hyper_util", "net"),
    ("opentelemetry", "telemetry"),
    ("opentelemetry_otlp", "telemetry"),
    ("opentelemetry_sdk", "telemetry"),
    ("mimalloc", "main"),
    ("tracing_subscriber", "telemetry"),
];

/// Parts of file names that do not say what is in the file.
const VAGUE_NAMES: [&str; 8] = [
    "utils", "util", "helpers", "helper", "common", "manager", "handler", "misc",
];

const MAX_LINES: usize = 500;

#[test]
fn modules_use_only_what_the_tables_allow_and_files_are_small() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let mut violations = Vec::new();
    for file in rust_files(&root) {
        let path = file.strip_prefix(&root).unwrap().to_str().unwrap();
        violations.extend(check(path, &fs::read_to_string(&file).unwrap()));
    }
    assert!(violations.is_empty(), "\n{}", violations.join("\n"));
}

fn rust_files(folder: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    paths
        .flat_map(|path| if path.is_dir() { rust_files(&path) } else { vec![path] })
        .filter(|path| path.extension().is_some_and(|extension| extension == "rs"))
        .collect()
}

/// Lists what is wrong with a file. `path` is relative to `src`.
fn check(path: &str, text: &str) -> Vec<String> {
    let mut violations = Vec::new();
    let mut report = |line: usize, rule: String| violations.push(format!("src/{path}:{line}: {rule}"));
    if !text.starts_with("//!") {
        report(1, "begin with a `//!` comment that says what the file is for".into());
    }
    if text.lines().count() > MAX_LINES {
        report(MAX_LINES, format!("a file may have {MAX_LINES} lines"));
    }
    if path.split(['/', '_', '.']).any(|word| VAGUE_NAMES.contains(&word)) {
        report(1, "the name does not say what is in the file".into());
    }
    if path.split(['/', '.']).any(|part| ["tests", "tidy"].contains(&part)) {
        return violations;
    }
    let module = module_of(path);
    let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
    for (number, line) in (1..).zip(code.lines()) {
        let line = line.split("//").next().unwrap();
        if path.ends_with("/mod.rs") && line.contains(" {") && !line.contains("use ") {
            report(
                number,
                "a `mod.rs` may contain only `mod` and `use` declarations".into(),
            );
        }
        for used in line.split(|c: char| !c.is_alphanumeric() && c != '_' && c != ':') {
            let is_allowed = match used.trim_start_matches("::").split("::").collect::<Vec<_>>()[..] {
                ["crate" | "portcullis", "text" | "tasks", ..] => true,
                ["crate" | "portcullis", used, ..] => {
                    used == module || words(MODULES, module).contains(&used) || is_own_item(module, used)
                }
                [used, _, ..] => !CRATES.iter().any(|(name, _)| *name == used) || words(CRATES, used).contains(&module),
                _ => true,
            };
            if !is_allowed {
                report(number, format!("`{module}` may not use `{used}`"));
            }
        }
    }
    violations
}

/// The innermost folder or file of the first two that [`MODULES`] lists. Otherwise the crate.
fn module_of(path: &str) -> &str {
    let mut parts = path.split(['/', '.']);
    let first = parts.next().unwrap();
    let second = parts.next().unwrap();
    let is_nested = NESTED.iter().any(|(owner, _)| *owner == first) && words(NESTED, first).contains(&second);
    if is_nested { second } else { first }
}

/// The files at the top of a crate name each other without a module in between.
fn is_own_item(module: &str, used: &str) -> bool {
    ["backends", "client", "cluster", "dashboard", "gateway", "hash", "store"].contains(&module)
        && !MODULES.iter().any(|(name, _)| *name == used)
}

/// The second column of a table, for a name in the first one.
fn words(table: &[(&str, &'static str)], name: &str) -> Vec<&'static str> {
    let row = table.iter().find(|(first, _)| *first == name);
    row.map_or_else(Vec::new, |(_, words)| words.split_whitespace().collect())
}

#[test]
fn forbidden_modules_and_crates_are_found() {
    for (path, code, violations) in [
        ("model/auth/a.rs", "use crate::store::Store;", 1),
        ("model/auth/a.rs", "use crate::{auth::Reason, store::Store};", 1),
        ("model/auth/a.rs", "fn f(_: crate::auth::Reason, _: ::sled::Db) {}", 1),
        ("unknown/a.rs", "use crate::auth::Reason;", 1),
        ("store/journal/a.rs", "use crate::key::META;", 1),
        ("store/a.rs", "use crate::key::META;", 0),
        ("store/a.rs", "use sled::Db; use crate::auth::Reason; // crate::cli", 0),
        (
            "model/auth/a.rs",
            "#[cfg(test)]\nmod tests {\n    use crate::cli::x;\n}",
            0,
        ),
        ("model/auth/chain/tests.rs", "use crate::cli::x;", 0),
        ("model/auth/mod.rs", "mod a;\npub use self::a::{X, Y};", 0),
        ("model/auth/mod.rs", "mod a;\nimpl X {}", 1),
    ] {
        let found = check(path, &format!("//! Example.\n{code}"));
        assert_eq!(found.len(), violations, "{path}: {code}: {found:?}");
    }
}
