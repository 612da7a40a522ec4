//! Runs the commands of the last release's manual with today's program, as a script on a terminal, and compares their exit codes.
//!
//! With `RECORD_EXIT_CODES=FILE` and the release in `PORTCULLIS_TEST_PROGRAM`, the tests append its exit codes to that file.

use std::fs::{self, OpenOptions};
use std::io::Write as _;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use cluster_tests::manual::{Page, in_repository};

use super::jobs::job_pages;
use super::page_run::{Difference, ExitCodes, FLEET, Trial, run_page_despite_stalls};

const COMMIT: &str = "3b27543b";
/// Each line has the page, the line and the exit code of a command that fails.
const EXIT_CODES: &str = "cluster-tests/data/releases/0.5.0/exit-codes.txt";
const PARTS: usize = 3;

/// A command whose exit code is meant to differ from that of the release.
struct IntendedDifference {
    page: &'static str,
    line: usize,
    code: i32,
    reason: &'static str,
}

const INTENDED: &[IntendedDifference] = &[];

#[tokio::test]
async fn the_first_third_of_the_released_commands_keeps_its_exit_codes() -> Result<()> {
    check_part(0).await
}

#[tokio::test]
async fn the_second_third_of_the_released_commands_keeps_its_exit_codes() -> Result<()> {
    check_part(1).await
}

#[tokio::test]
async fn the_last_third_of_the_released_commands_keeps_its_exit_codes() -> Result<()> {
    check_part(2).await
}

fn git(arguments: &[&str]) -> Result<String> {
    let output = Command::new("git")
        .current_dir(in_repository(""))
        .args(arguments)
        .output()?;
    ensure!(
        output.status.success(),
        "this test needs the history of the repository: {output:?}"
    );
    Ok(String::from_utf8(output.stdout)?)
}

fn released_page(path: &str) -> Result<Page> {
    Ok(Page::parse(path, &git(&["show", &format!("{COMMIT}:{path}")])?))
}

fn expected_codes() -> Result<ExitCodes> {
    let mut codes = ExitCodes::new();
    for line in fs::read_to_string(in_repository(EXIT_CODES))?.lines() {
        let [page, number, code] = Vec::from_iter(line.split(' '))[..].try_into()?;
        codes.insert((str::to_owned(page), number.parse()?), code.parse()?);
    }
    for IntendedDifference {
        page,
        line,
        code,
        reason,
    } in INTENDED
    {
        let released = codes.insert(((*page).to_owned(), *line), *code).unwrap_or(0);
        ensure!(released != *code, "{page}:{line} does not differ: {reason}");
    }
    Ok(codes)
}

async fn check_part(part: usize) -> Result<()> {
    let paths = git(&["ls-tree", "--name-only", COMMIT, "README.md", "docs/"])?;
    let pages = paths.lines().filter(|path| path.ends_with(".md")).map(released_page);
    let record = std::env::var_os("RECORD_EXIT_CODES");
    let mut trial = Trial::of_outputs(released_page(FLEET)?)?;
    if record.is_none() {
        trial.exit_codes = Some(expected_codes()?);
    }

    let mut report = String::new();
    for page in job_pages(pages.collect::<Result<_>>()?)?
        .iter()
        .skip(part)
        .step_by(PARTS)
    {
        let result = run_page_despite_stalls(page, &trial).await.context(page.path.clone())?;
        for Difference { step, error, .. } in result.differences {
            report += &format!(
                "\n{}:{}\n$ {}\n{error}",
                page.path, step.output_lines.start, step.command
            );
        }
        if let Some(file) = &record {
            let failed = result.exit_codes.iter().filter(|(_, code)| **code != 0);
            let lines: String = failed
                .map(|((page, line), code)| format!("{page} {line} {code}\n"))
                .collect();
            OpenOptions::new()
                .create(true)
                .append(true)
                .open(file)?
                .write_all(lines.as_bytes())?;
        }
    }
    ensure!(report.is_empty(), "{report}");
    Ok(())
}
