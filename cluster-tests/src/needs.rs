//! Keeps `needs.txt` complete, by which `cluster-tests/run` skips the tests that lack a program.

use anyhow::{Result, ensure};

use crate::manual::in_repository;

/// Every Linux that builds the program has these packages.
const BASIC_PACKAGES: [&str; 3] = ["coreutils", "openssl", "util-linux"];

/// Fails unless `needs.txt` says that the running test needs this package. Only nextest gives a test its name.
pub fn require_listed(package: &str) -> Result<()> {
    let Ok(test) = std::env::var("NEXTEST_TEST_NAME") else {
        return Ok(());
    };
    let needs = std::fs::read_to_string(in_repository("cluster-tests/needs.txt"))?;
    ensure!(
        BASIC_PACKAGES.contains(&package) || is_listed(&needs, package, &test),
        "add `{test}` to the group of `{package}` in cluster-tests/needs.txt"
    );
    Ok(())
}

fn is_listed(needs: &str, package: &str, test: &str) -> bool {
    needs.split("\n[").any(|group| {
        let has_package = group.lines().any(|line| line.split(' ').nth(1) == Some(package));
        let lists = group.lines().filter_map(|line| line.strip_prefix("tests "));
        has_package && lists.flat_map(str::split_whitespace).any(|part| test.contains(part))
    })
}

#[cfg(test)]
mod tests {
    use super::is_listed;

    #[test]
    fn a_test_is_listed_only_for_the_packages_of_its_own_groups() {
        let needs =
            "[Redis]\ndebian redis-server /file\ntests guards:: redis::\n\n[Vault]\nconda vault 2\ntests vault_";
        assert!(is_listed(needs, "redis-server", "backends::redis::works"));
        assert!(!is_listed(needs, "vault", "backends::redis::works"));
        assert!(!is_listed(needs, "unknown", "guards::hold"));
    }
}
