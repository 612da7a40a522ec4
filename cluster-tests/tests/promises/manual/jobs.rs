//! Runs the `console` blocks of each page on a cluster of its own, and compares their output with the page.
//!
//! `MANUAL_PAGES=users,groups` runs only these pages. With `RENEW_MANUAL=1`, the real output replaces a different one.

use std::time::Instant;
use std::{env, fs};

use anyhow::{Context as _, Result, ensure};
use cluster_tests::manual::{OMISSION, Page, in_repository};

use super::page_run::{Difference, FLEET, Trial, is_renewing, name, run_page, run_page_despite_stalls};
use super::three_hosts;

/// `tests/deployment` runs these pages.
const DEPLOYMENT_PAGES: &[&str] = &[
    "backup",
    "install-debian",
    "install-docker",
    "monitoring",
    "operate",
    "operators",
    "upgrade",
];
/// The tests in `adapters` run these pages.
const ADAPTER_PAGES: &[&str] = &["freeradius", "nats", "proxies", "rabbitmq"];

/// The pages are divided among this many tests, so that each test is short.
const PARTS: usize = 4;

#[tokio::test]
async fn the_first_quarter_of_the_pages_shows_real_output() -> Result<()> {
    check_part(0).await
}

#[tokio::test]
async fn the_second_quarter_of_the_pages_shows_real_output() -> Result<()> {
    check_part(1).await
}

#[tokio::test]
async fn the_third_quarter_of_the_pages_shows_real_output() -> Result<()> {
    check_part(2).await
}

#[tokio::test]
async fn the_fourth_quarter_of_the_pages_shows_real_output() -> Result<()> {
    check_part(3).await
}

#[tokio::test]
async fn wrong_output_and_silent_failures_are_reported() -> Result<()> {
    let markdown = "```console\n$ word=right\n$ echo $word\nright\n$ echo $word\nwrong\n$ false\n```\n";
    let page = Page::parse("README.md", markdown);
    let differences = run_page(&page, &Trial::of_outputs(Page::read(FLEET)?)?)
        .await?
        .differences;
    let messages: Vec<_> = differences.iter().map(|found| found.error.to_string()).collect();
    assert_eq!(
        messages,
        [
            "the page shows:\n- wrong\nthe command prints:\n+ right\n",
            "the exit code is 1:\n"
        ]
    );
    Ok(())
}

async fn check_part(part: usize) -> Result<()> {
    let trial = Trial::of_outputs(Page::read(FLEET)?)?;
    let mut report = String::new();
    for page in job_pages(Page::all()?)?.iter().skip(part).step_by(PARTS) {
        let started = Instant::now();
        let mut differences = run_page_despite_stalls(page, &trial)
            .await
            .context(page.path.clone())?
            .differences;
        println!("{} took {:.1?}", page.path, started.elapsed());
        if is_renewing() {
            renew(page, &mut differences)?;
        }
        for Difference { step, error, .. } in differences {
            report += &format!(
                "\n{}:{}\n$ {}\n{error}",
                page.path, step.output_lines.start, step.command
            );
        }
    }
    ensure!(report.is_empty(), "{report}");
    Ok(())
}

/// The pages whose commands need no deployment and no further broker.
pub(super) fn job_pages(mut pages: Vec<Page>) -> Result<Vec<Page>> {
    for page in &mut pages {
        page.blocks.retain(|block| block.section != three_hosts::SECTION);
    }
    pages.retain(|page| page.blocks.iter().any(|block| block.language == "console"));
    pages.retain(|page| !DEPLOYMENT_PAGES.contains(&name(page)) && !ADAPTER_PAGES.contains(&name(page)));
    if let Ok(chosen) = env::var("MANUAL_PAGES") {
        let chosen: Vec<_> = chosen.split(',').collect();
        pages.retain(|page| chosen.contains(&name(page)));
        let found: Vec<_> = pages.iter().map(name).collect();
        ensure!(
            found.len() == chosen.len(),
            "of MANUAL_PAGES, this test can run only {found:?}"
        );
    }
    ensure!(!pages.is_empty(), "no page has a `console` block");
    Ok(pages)
}

/// Writes the real output into the page. Differences in shortened output remain, for the author to resolve.
fn renew(page: &Page, differences: &mut Vec<Difference>) -> Result<()> {
    let can_renew = |found: &mut Difference| !found.step.output.contains(OMISSION) && found.real != found.step.output;
    let renewed: Vec<_> = differences.extract_if(.., can_renew).collect();
    if renewed.is_empty() {
        return Ok(());
    }
    let mut lines: Vec<_> = page.markdown.lines().map(str::to_owned).collect();
    for Difference { step, real, .. } in renewed.into_iter().rev() {
        // The next line is a command or the fence, so it has the indentation of the block.
        let next = lines.get(step.output_lines.end).context("a block has no end")?;
        let indent = " ".repeat(next.len() - next.trim_start().len());
        lines.splice(step.output_lines, real.lines().map(|line| format!("{indent}{line}")));
    }
    let path = in_repository(&page.path);
    ensure!(
        fs::read_to_string(&path)? == page.markdown,
        "{} has changed meanwhile",
        page.path
    );
    Ok(fs::write(path, lines.join("\n") + "\n")?)
}
