//! Checks the structure inside the crates: which module may use which module and library, and the shape of each file.
//!
//! Only product code is checked. Tests may use every module.

mod layers;
mod limits;

use std::fs;
use std::path::{Path, PathBuf};

use self::layers::{ADMIN_LAYERS, FORBIDDEN_CRATES, LAYERS, LIBRARIES};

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
            if !may_use(module, used) {
                report(number, format!("`{module}` may not use `{used}`"));
            }
            if !may_use_within_admin(path, used) {
                report(number, format!("no row of `ADMIN_LAYERS` allows `{used}` here"));
            }
        }
    }
    violations
}

/// The module of [`LAYERS`] that contains a file, or else the file's crate.
fn module_of(path: &str) -> &str {
    for (module, _) in LAYERS {
        if path
            .strip_prefix(module)
            .is_some_and(|rest| rest.starts_with(['/', '.']))
        {
            return module;
        }
    }
    path.split(['/', '.']).next().unwrap()
}

/// Whether a module may contain a path such as `crate::login::LoginService` or `sled::Db`.
fn may_use(module: &str, path: &str) -> bool {
    let Some((first, rest)) = path.trim_start_matches("::").split_once("::") else {
        return true;
    };
    if first == "crate" {
        let used = rest.split("::").next().unwrap();
        let is_own = module.rsplit('/').next() == Some(used);
        // What converts for earlier releases stands at the edge of any module.
        return is_own || used == "legacy" || row(LAYERS, module).is_none_or(|lower| lower.contains(&used));
    }
    if row(FORBIDDEN_CRATES, module).is_some_and(|crates| crates.contains(&first)) {
        return false;
    }
    row(LIBRARIES, first).is_none_or(|users| users.contains(&module))
}

/// Whether a file may contain a path such as `super::chains::list`. It may, unless both are inside modules of `server/admin`.
fn may_use_within_admin(file: &str, path: &str) -> bool {
    if !path.starts_with("crate::") && !path.starts_with("super::") {
        return true;
    }
    let own: Vec<_> = file
        .trim_end_matches(".rs")
        .trim_end_matches("/mod")
        .split('/')
        .collect();
    let mut named = own.clone();
    for segment in path.split("::") {
        match segment {
            "crate" => named.truncate(1),
            "super" => named.truncate(named.len() - 1),
            name => named.push(name),
        }
    }
    let (["server", "admin", module, ..], ["server", "admin", used, ..]) = (&own[..], &named[..]) else {
        return true;
    };
    row(ADMIN_LAYERS, module).is_some_and(|lower| used == module || lower.contains(used))
}

/// The words in the second column of a table, for a name in the first one.
fn row(table: &[(&str, &'static str)], name: &str) -> Option<Vec<&'static str>> {
    let (_, words) = table.iter().find(|(first, _)| *first == name)?;
    Some(words.split_whitespace().collect())
}

#[test]
fn forbidden_modules_and_crates_are_found() {
    for (path, code, violations) in [
        ("model/auth/a.rs", "use crate::tasks::supervise;", 1),
        ("model/auth/a.rs", "use crate::{auth::Reason, tasks::supervise};", 1),
        ("model/auth/a.rs", "fn f(_: crate::auth::Reason, _: ::sled::Db) {}", 1),
        ("server/permissions/a.rs", "use portcullis_cluster::Cluster;", 1),
        (
            "server/admin/users/a.rs",
            "use crate::admin::safeguards::Consequence;",
            0,
        ),
        (
            "server/admin/safeguards/a.rs",
            "use crate::admin::users::update::UserPatch;",
            1,
        ),
        (
            "server/admin/safeguards/a.rs",
            "use super::super::users::update::UserPatch;",
            1,
        ),
        ("server/admin/safeguards/a.rs", "use crate::admin::UserService;", 1),
        ("server/admin/paging.rs", "use super::users::update::UserPatch;", 1),
        ("server/admin/new/a.rs", "use super::b::B;", 1),
        ("store/journal/a.rs", "use crate::key::META;", 1),
        ("store/a.rs", "use crate::key::META;", 0),
        ("store/a.rs", "use sled::Db; // redb::Database", 0),
        (
            "model/auth/a.rs",
            "#[cfg(test)]\nmod tests {\n    use crate::cli::x;\n}",
            0,
        ),
        ("model/auth/logins/chain/tests.rs", "use crate::cli::x;", 0),
        ("model/auth/mod.rs", "mod a;\npub use self::a::{X, Y};", 0),
        ("model/auth/mod.rs", "mod a;\nimpl X {}", 1),
    ] {
        let found = check(path, &format!("//! Example.\n{code}"));
        assert_eq!(found.len(), violations, "{path}: {code}: {found:?}");
    }
}
