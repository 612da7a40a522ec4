//! The examples of authenticators and preconditions, and the list of reasons.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::manual::Page;
use cluster_tests::{Options, node_binary};
use portcullis_backends::{check_precondition, kinds};
use portcullis_model::auth::Reason;
use regex::Regex;
use serde_json::Value;

use crate::command_line::cli::ask;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_type_of_authenticator_has_an_example_that_can_be_created() -> Result<()> {
    let (cluster, _) = Options::new(node_binary!(), 1).start_without_authenticators().await?;
    let mut missing: BTreeSet<_> = kinds().iter().map(|kind| (kind.mechanism, kind.backend)).collect();
    // These differ little from a type with an example, and `authenticator example` prints them.
    missing.retain(|(mechanism, backend)| *mechanism != "rules" && *backend != "mysql");
    for (number, text) in authenticator_examples()?.iter().enumerate() {
        // Disabled, so that the node does not look for the servers of the examples.
        let mut example: Value = serde_json::from_str(text).context(text.clone())?;
        example["enabled"] = false.into();
        example["id"] = format!("example-{number}").into();
        let create = ["authenticator", "create", "--no-test", "-f", "-"];
        let output = ask(&cluster, 1, &create, &example.to_string()).await?;
        ensure!(output.status.success(), "{text}: {output:?}");
        let name = |field: &str| example[field].as_str().unwrap_or_default();
        missing.retain(|(mechanism, backend)| *mechanism != name("mechanism") || *backend != name("backend"));
    }
    ensure!(missing.is_empty(), "no page has an example of {missing:?}");
    cluster.passed()
}

/// The authenticators in `json` blocks and in here-documents.
fn authenticator_examples() -> Result<Vec<String>> {
    // The shell changes a here-document unless its word has quotes.
    let here_document = Regex::new(r"(?s)<<'EOF'\n(\{.*?)\nEOF")?;
    let mut examples = Vec::new();
    for block in Page::all()?.into_iter().flat_map(|page| page.blocks) {
        let documents = here_document.captures_iter(&block.text);
        examples.extend(documents.map(|found| found[1].to_owned()));
        if block.language == "json" {
            examples.push(block.text);
        }
    }
    examples.retain(|text| text.contains("\"mechanism\""));
    Ok(examples)
}

#[test]
fn every_precondition_of_the_manual_compiles() -> Result<()> {
    let blocks = Page::all()?.into_iter().flat_map(|page| page.blocks);
    let examples: String = blocks
        .filter(|block| block.language == "cel")
        .map(|block| block.text)
        .collect();
    ensure!(!examples.is_empty(), "there are no examples");
    for example in examples.lines() {
        assert_eq!(check_precondition(example), Ok(()), "{example}");
    }
    Ok(())
}

#[test]
fn every_reason_is_explained() -> Result<()> {
    let page = std::fs::read_to_string(cluster_tests::manual::in_repository("docs/reasons.md"))?;
    let first_cells: String = page.lines().filter_map(|row| row.split('|').nth(1)).collect();
    for reason in Reason::ALL {
        ensure!(first_cells.contains(&format!("`{reason}`")), "{reason} has no row");
    }
    Ok(())
}
