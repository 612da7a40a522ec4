//! Benchmarks.
//!
//! Their deadline is in `.config/nextest.toml`, because nextest also ends the nodes that `figures` has started.

use std::process::Stdio;

use anyhow::Result;
use cluster_tests::node_binary;
use tokio::process::Command;

#[tokio::test]
async fn every_benchmark_runs() -> Result<()> {
    let figures = Command::new(env!("CARGO_BIN_EXE_figures"))
        .args(["--program", node_binary!()])
        .args(["--seconds", "0.1", "--users", "16", "--rounds", "1"])
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output();
    let output = figures.await?;
    eprintln!("{}", String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success(), "{}", output.status);
    Ok(())
}

/// The measured value, the reference and the ratio in each line that has `name`, followed by the other numbers of that line.
fn numbers_in(text: &[u8], name: &str) -> Vec<Vec<f64>> {
    let text = String::from_utf8_lossy(text);
    let rows = text.lines().filter_map(|line| line.strip_prefix(name));
    rows.map(|row| row.split_whitespace().filter_map(|word| word.parse().ok()).collect())
        .collect()
}

#[tokio::test]
async fn a_row_has_the_median_and_the_range_of_three_rounds() -> Result<()> {
    let figures = Command::new(env!("CARGO_BIN_EXE_figures"))
        .args(["--program", node_binary!()])
        .args(["--seconds", "0.1", "--users", "16", "redis"])
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output();
    let output = figures.await?;
    assert!(output.status.success(), "{output:?}");
    let rounds = numbers_in(&output.stderr, "decisions through");
    let mut ratios: Vec<f64> = rounds.iter().map(|round| round[2]).collect();
    ratios.sort_by(f64::total_cmp);
    assert_eq!(ratios.len(), 3);
    let table = numbers_in(&output.stdout, "decisions through");
    assert_eq!(table[0][2..5], [ratios[1], ratios[0], ratios[2]]);
    Ok(())
}
