//! Calls each fuzzer with its seeds, and saves them for `cluster-tests/fuzz/run`.

#![allow(
    clippy::unwrap_used,
    reason = "clippy.toml allows this in tests, but Clippy does not see that the functions of this crate belong to tests"
)]

mod seeds;
mod targets;

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::Result;

use self::seeds::{Seeds, files, strings_in};

/// Each format needs a valid seed, because a fuzzer hardly finds one by itself.
fn check(fuzzer: &str, seeds: Seeds, formats: &[&str]) -> Result<()> {
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("fuzz-seeds").join(fuzzer);
    fs::create_dir_all(&folder)?;
    let target = targets::named(fuzzer);
    let mut reached = BTreeSet::new();
    for (number, seed) in BTreeSet::from_iter(seeds).iter().enumerate() {
        fs::write(folder.join(number.to_string()), seed)?;
        reached.extend(target(seed));
    }
    assert_eq!(reached, formats.iter().copied().collect());
    Ok(())
}

#[test]
fn the_fuzzer_of_cbor_reads_commands_and_records() -> Result<()> {
    check("cbor", seeds::encodings()?, &["value", "command", "copied record"])
}

#[test]
fn the_fuzzer_of_hashes_reads_hashes() -> Result<()> {
    check("hash", strings_in(&["src/hash"])?, &["hash"])
}

#[test]
fn the_fuzzer_of_imports_reads_each_format() -> Result<()> {
    let mut seeds = strings_in(&[
        "src/server/admin/imports/tests",
        "src/server/admin/imports/tests.rs",
        "src/foreign/users/tests",
        "src/foreign/users/tests.rs",
    ])?;
    seeds.extend(files("cluster-tests/data/hashed-users.csv")?);
    seeds.extend(files("cluster-tests/data/hashed-users.json")?);
    seeds.push(seeds::workbook()?);
    check("import", seeds, &["csv", "json", "ndjson", "workbook"])
}

#[test]
fn the_fuzzer_of_migrations_reads_each_format() -> Result<()> {
    let mut seeds = strings_in(&["src/foreign/yaml/tests.rs", "src/foreign/migrate/emqx"])?;
    for folder in [
        "emqx-5.8/exports/acl-01",
        "emqx-5.8/exports/backends",
        "emqx-6.2/exports/tenants",
    ] {
        seeds.extend(seeds::export(folder)?);
    }
    check("migrate", seeds, &["HOCON", "acl.conf", "Mnesia", "archive", "YAML"])
}

#[test]
fn the_fuzzer_of_preconditions_reads_expressions() -> Result<()> {
    check(
        "precondition",
        strings_in(&["src/backends/expression"])?,
        &["expression"],
    )
}

#[test]
fn the_fuzzer_of_scram_reads_both_messages() -> Result<()> {
    check("scram", strings_in(&["src/backends/scram"])?, &["first", "final"])
}

#[test]
fn the_fuzzer_of_templates_reads_templates() -> Result<()> {
    check(
        "template",
        strings_in(&["src/backends/lookups/template.rs"])?,
        &["template"],
    )
}

#[test]
fn the_fuzzer_of_tokens_reads_tokens_and_claims() -> Result<()> {
    let mut seeds = strings_in(&["cluster-tests/data/tokens.json", "src/backends/jwt/tests/hostile.rs"])?;
    let claims = serde_json::json!({
        "sub": "ada", "exp": 7_000_000_000_u64, "nbf": 1.5, "realm": {"role": ["device", 1, true]}, "client_attrs": {"site": "west"},
        "acl": [{"permission": "allow", "action": "publish", "topic": "a/${username}/#", "qos": [0, 1]}],
    });
    seeds.push(format!("{{\"alg\":\"HS256\"}}\n{claims}").into());
    check("token", seeds, &["token", "accepted claims"])
}
