//! The plugin's README has a table of what a lease allows. Its function must give that table, without a broker.

use std::process::Command;

use anyhow::Result;
use cluster_tests::manual::in_repository;

#[test]
fn a_lease_allows_what_the_table_in_the_readme_says() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let program = folder.path().join("lease_table");
    let built = Command::new("cc")
        .args(["-Wall", "-Wextra", "-Werror", "-o"])
        .arg(&program)
        .args(["cluster-tests/data/lease_table.c", "deploy/mosquitto/terms.c"].map(in_repository))
        .status()?;
    assert!(built.success());
    let computed = String::from_utf8(Command::new(program).output()?.stdout)?;

    let readme = std::fs::read_to_string(in_repository("deploy/mosquitto/README.md"))?;
    let table = readme.lines().skip_while(|line| !line.starts_with("| The lease |"));
    let rows: Vec<_> = table.skip(2).take_while(|line| !line.is_empty()).collect();
    assert!(!rows.is_empty());
    assert_eq!(computed.lines().collect::<Vec<_>>(), rows);
    Ok(())
}
