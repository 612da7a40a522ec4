//! Runs the `console` blocks of each page on a cluster of its own, and compares their output with the page.
//!
//! `MANUAL_PAGES=users,groups` runs only these pages. With `RENEW_MANUAL=1`, the real output replaces a different one.

use std::path::Path;
use std::time::{Duration, Instant};
use std::{env, fs};

use anyhow::{Context as _, Result, anyhow, ensure};
use cluster_tests::manual::{ConsoleStep, OMISSION, OutputComparer, Page, Terminal, in_repository};
use cluster_tests::wait::pause;
use regex::Regex;

use super::machine::{INSTALLED_PLUGIN, Machine, plugin_folder};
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
const PAGES_WITHOUT_FLEET: &[&str] = &["README", "fleet", "getting-started", "install-by-hand"];

/// Commands that change nothing. Their output can lag behind a change, so they run until it is right.
const REPEATABLE: &str = concat!(
    r"(?-u)mosquitto_[ps]ub |--dry-run|python status|^(?:curl|grep|tail|cat \w)|",
    r"portcullis (?:login|authorize|denials|status|doctor|health|\w+ (?:list|get|status|changes|history|diff|test))\b"
);
/// A longer time or port can push a column out of its table, so repetitions also try terminals of nearly 80 columns.
const WIDTHS: [u16; 8] = [80, 81, 82, 83, 84, 79, 78, 77];
const DEADLINE: Duration = Duration::from_secs(45);
/// The deadline while differences are expected.
const SHORT_DEADLINE: Duration = Duration::from_secs(3);
const SIGNS_OF_A_STALL: [&str; 6] = ["no quorum", "timed out", "timeout", "deadline", "in time", "silent"];
const MAX_STALLS: usize = 2;

/// The broker of a page that uses Mosquitto's clients, and does not start the broker itself.
const BROKER: &str = "cat >.mosquitto.conf <<END
user $(id -un)
listener 1883 127.0.0.1
listener 1884 127.0.0.1
plugin $PWD/deploy/mosquitto/portcullis.so
plugin_opt_url http://127.0.0.1:7603
plugin_opt_api_key $(portcullis operator create first-broker --role client | tail -1)
END
mosquitto -c .mosquitto.conf &";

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
    let differences = run_page(&page, plugin_folder()?.path()).await?;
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
    let plugin = plugin_folder()?;
    let mut report = String::new();
    for page in job_pages()?.iter().skip(part).step_by(PARTS) {
        let started = Instant::now();
        let mut differences = run_page_despite_stalls(page, plugin.path())
            .await
            .context(page.path.clone())?;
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

fn name(page: &Page) -> &str {
    page.path.trim_start_matches("docs/").trim_end_matches(".md")
}

fn job_pages() -> Result<Vec<Page>> {
    let mut pages = Page::all()?;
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

fn is_renewing() -> bool {
    env::var_os("RENEW_MANUAL").is_some()
}

struct Difference {
    step: ConsoleStep,
    real: String,
    error: anyhow::Error,
}

/// Some timeouts of a node are fixed and shorter than a second. A write cannot be repeated, so the page begins again.
async fn run_page_despite_stalls(page: &Page, plugin_folder: &Path) -> Result<Vec<Difference>> {
    for _ in 0..MAX_STALLS {
        let result = run_page(page, plugin_folder).await;
        let message = match result.as_deref() {
            Ok([]) => return result,
            Ok([first, ..]) => first.real.to_lowercase(),
            Err(error) => format!("{error:#}").to_lowercase(),
        };
        if !SIGNS_OF_A_STALL.iter().any(|sign| message.contains(sign)) {
            return result;
        }
        println!("{} begins again after: {message}", page.path);
    }
    run_page(page, plugin_folder).await
}

async fn run_page(page: &Page, plugin_folder: &Path) -> Result<Vec<Difference>> {
    let steps = page.steps()?;
    let commands: String = steps.iter().map(|step| format!("{}\n", step.command)).collect();
    let machine = Machine::start(page, &commands, plugin_folder).await?;
    let mut run = PageRun {
        terminal: machine.open_terminal().await?,
        machine,
        comparer: OutputComparer::new()?,
        repeatable: Regex::new(REPEATABLE)?,
        history: String::new(),
        differences: Vec::new(),
    };
    if !PAGES_WITHOUT_FLEET.contains(&name(page)) {
        for step in Page::read("docs/fleet.md")?.steps()? {
            if !run.repeatable.is_match(&step.command) {
                run.prepare(&step.command).await?;
            }
        }
    }
    let needs_broker = commands.contains("mosquitto_pub ") || commands.contains("mosquitto_sub ");
    if needs_broker || commands.contains(INSTALLED_PLUGIN) {
        run.prepare("make -C deploy/mosquitto").await?;
    }
    if needs_broker && !commands.contains("mosquitto -c ") {
        run.start_in_background(BROKER).await?;
    }
    for step in &steps {
        run.check(step).await.with_context(|| format!("$ {}", step.command))?;
    }
    Ok(run.differences)
}

struct PageRun {
    terminal: Terminal,
    machine: Machine,
    comparer: OutputComparer,
    repeatable: Regex,
    /// The commands so far.
    history: String,
    differences: Vec<Difference>,
}

impl PageRun {
    fn real_command(&self, command: &str) -> String {
        self.comparer.with_real_ids(&self.machine.real_command(command))
    }

    /// Runs a command that must succeed, and returns its output.
    async fn prepare(&mut self, command: &str) -> Result<String> {
        let output = self.terminal.run(&self.real_command(command), WIDTHS[0], "y").await?;
        ensure!(output.code == 0, "`{command}` has failed:\n{}", output.text);
        Ok(output.text)
    }

    async fn start_in_background(&mut self, command: &str) -> Result<()> {
        self.prepare(&format!("{{ {command}\n}} </dev/null &>>~/background.log"))
            .await?;
        if let Err(error) = self
            .machine
            .wait_for_services(&format!("{}{command}", self.history))
            .await
        {
            return Err(error.context(self.prepare("tail ~/*.log").await?));
        }
        Ok(())
    }

    async fn check(&mut self, step: &ConsoleStep) -> Result<()> {
        self.history += &format!("{}\n", step.command);
        if step.command.ends_with('&') {
            ensure!(
                step.output.trim().is_empty(),
                "output from the background cannot be compared"
            );
            return self.start_in_background(&step.command).await;
        }
        let Some(mut difference) = self.attempt(step, WIDTHS[0]).await? else {
            return Ok(());
        };
        let deadline = Instant::now() + self.time_for_repetitions(step);
        for width in WIDTHS.into_iter().cycle().take_while(|_| Instant::now() < deadline) {
            pause().await;
            match self.attempt(step, width).await? {
                None => return Ok(()),
                Some(newer) if width == WIDTHS[0] => difference = newer,
                Some(_) => {}
            }
        }
        self.differences.push(difference);
        Ok(())
    }

    fn time_for_repetitions(&self, step: &ConsoleStep) -> Duration {
        let is_new = is_renewing() && step.output.is_empty();
        if is_new || !self.repeatable.is_match(&step.command) {
            Duration::ZERO
        } else if is_renewing() || !self.differences.is_empty() {
            SHORT_DEADLINE
        } else {
            DEADLINE
        }
    }

    async fn attempt(&mut self, step: &ConsoleStep, width: u16) -> Result<Option<Difference>> {
        let answer = if step.output.contains("[y/N] n") { "n" } else { "y" };
        let output = self
            .terminal
            .run(&self.real_command(&step.command), width, answer)
            .await?;
        // A command says so if it has to wait for a busy node.
        let lines: Vec<_> = output
            .text
            .lines()
            .filter(|line| !line.starts_with("waiting: "))
            .collect();
        let real = self.machine.shown_output(&lines.join("\n"));
        // A command may fail only if the page shows its message.
        let result = if output.code != 0 && !step.output.contains(char::is_alphanumeric) {
            Err(anyhow!("the exit code is {}:\n{real}", output.code))
        } else {
            self.comparer.compare(&step.output, &real)
        };
        Ok(result.err().map(|error| Difference {
            step: step.clone(),
            real,
            error,
        }))
    }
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
