//! The table of faults names tests and alerts that exist.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::manual::{Page, in_repository};
use regex::Regex;

const PAGE: &str = "docs/how-the-cluster-works.md";
const TEST_FOLDERS: [&str; 2] = ["tests", "cluster-tests/tests"];

#[test]
fn each_fault_names_a_test_and_only_alerts_that_exist() -> Result<()> {
    let mut tests = Vec::new();
    let test_function = Regex::new(r"#\[(?:tokio::)?test\b.*\n(?:#\[.*\n)*(?:async )?fn (\w+)")?;
    for folder in TEST_FOLDERS {
        add_tests(&in_repository(folder), &test_function, &mut tests)?;
    }
    let alerts = fs::read_to_string(in_repository("deploy/monitoring/alerts.yaml"))?;
    let test_name = Regex::new(r"`(\w+)`")?;
    let alert_name = Regex::new(r"`([A-Z][a-z]\w+)`")?;

    let page = Page::read(PAGE)?;
    let rows: Vec<_> = page.markdown.lines().filter(|line| line.starts_with("| ")).collect();
    let (_heading, faults) = rows.split_first().context("the page has no table")?;
    for fault in faults {
        let (description, last_cell) = fault.rsplit_once(" | ").context("a row has one cell")?;
        ensure!(test_name.is_match(last_cell), "this row names no test: {fault}");
        for found in test_name.captures_iter(last_cell) {
            let start = &found[1];
            let exists = tests.iter().any(|test| test.starts_with(start));
            ensure!(exists, "no test begins with `{start}`");
        }
        for found in alert_name.captures_iter(description) {
            let line = format!("alert: Portcullis{}\n", &found[1]);
            ensure!(alerts.contains(&line), "there is no {line}");
        }
    }
    Ok(())
}

/// Adds the names of the tests below a folder.
fn add_tests(folder: &Path, test_function: &Regex, tests: &mut Vec<String>) -> Result<()> {
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            add_tests(&path, test_function, tests)?;
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let source = fs::read_to_string(&path)?;
            tests.extend(test_function.captures_iter(&source).map(|found| found[1].to_owned()));
        }
    }
    Ok(())
}
