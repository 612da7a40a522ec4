//! Runs the `console` blocks of one page on a cluster of its own.

use std::collections::BTreeMap;
use std::env;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};
use cluster_tests::manual::{ConsoleStep, OutputComparer, Page, Terminal};
use cluster_tests::wait::pause;
use regex::Regex;
use tempfile::TempDir;

use super::machine::{INSTALLED_PLUGIN, Machine, plugin_folder};

pub(super) const FLEET: &str = "docs/fleet.md";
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

pub(super) fn name(page: &Page) -> &str {
    page.path.trim_start_matches("docs/").trim_end_matches(".md")
}

fn has_question(output: &str) -> bool {
    output.contains("[y/N]") || output.contains("[Y/n]")
}

pub(super) fn is_renewing() -> bool {
    env::var_os("RENEW_MANUAL").is_some()
}

pub(super) struct Difference {
    pub(super) step: ConsoleStep,
    pub(super) real: String,
    pub(super) error: anyhow::Error,
}

/// Exit codes by the page and by the line at which the output of the command begins.
pub(super) type ExitCodes = BTreeMap<(String, usize), i32>;

/// How pages are run and judged.
pub(super) struct Trial {
    fleet: Page,
    plugin: TempDir,
    /// If these are set, the commands run as a script, and only their exit codes count. A command that is missing here exits with 0.
    pub(super) exit_codes: Option<ExitCodes>,
}

impl Trial {
    pub(super) fn of_outputs(fleet: Page) -> Result<Self> {
        Ok(Self {
            fleet,
            plugin: plugin_folder()?,
            exit_codes: None,
        })
    }
}

#[derive(Default)]
pub(super) struct PageResult {
    pub(super) differences: Vec<Difference>,
    pub(super) exit_codes: ExitCodes,
}

/// Some timeouts of a node are fixed and shorter than a second. A write cannot be repeated, so the page begins again.
pub(super) async fn run_page_despite_stalls(page: &Page, trial: &Trial) -> Result<PageResult> {
    for _ in 0..MAX_STALLS {
        let result = run_page(page, trial).await;
        let message = match result.as_ref().map(|found| found.differences.as_slice()) {
            Ok([]) => return result,
            Ok([first, ..]) => first.real.to_lowercase(),
            Err(error) => format!("{error:#}").to_lowercase(),
        };
        if !SIGNS_OF_A_STALL.iter().any(|sign| message.contains(sign)) {
            return result;
        }
        println!("{} begins again after: {message}", page.path);
    }
    run_page(page, trial).await
}

pub(super) async fn run_page(page: &Page, trial: &Trial) -> Result<PageResult> {
    let steps = page.steps()?;
    let commands: String = steps.iter().map(|step| format!("{}\n", step.command)).collect();
    let machine = Machine::start(page, &commands, trial.plugin.path()).await?;
    let mut run = PageRun {
        terminal: machine.open_terminal().await?,
        machine,
        comparer: OutputComparer::new()?,
        repeatable: Regex::new(REPEATABLE)?,
        history: String::new(),
        path: &page.path,
        trial,
        result: PageResult::default(),
    };
    if !PAGES_WITHOUT_FLEET.contains(&name(page)) {
        for step in trial.fleet.steps()? {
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
    Ok(run.result)
}

struct PageRun<'a> {
    terminal: Terminal,
    machine: Machine,
    comparer: OutputComparer,
    repeatable: Regex,
    /// The commands so far.
    history: String,
    path: &'a str,
    trial: &'a Trial,
    result: PageResult,
}

impl PageRun<'_> {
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
        self.result.differences.push(difference);
        Ok(())
    }

    fn time_for_repetitions(&self, step: &ConsoleStep) -> Duration {
        let is_new = is_renewing() && step.output.is_empty();
        if is_new || !self.repeatable.is_match(&step.command) {
            Duration::ZERO
        } else if is_renewing() || !self.result.differences.is_empty() {
            SHORT_DEADLINE
        } else {
            DEADLINE
        }
    }

    async fn attempt(&mut self, step: &ConsoleStep, width: u16) -> Result<Option<Difference>> {
        let answer = if step.output.contains("[y/N] n") { "n" } else { "y" };
        let command = self.real_command(&step.command);
        // Only a person can have run a command that the page shows with a question.
        let is_in_script = self.trial.exit_codes.is_some() && !has_question(&step.output);
        let output = if is_in_script {
            self.terminal.run_in_script(&command, width, answer).await?
        } else {
            self.terminal.run(&command, width, answer).await?
        };
        let place = (self.path.to_owned(), step.output_lines.start);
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
        // The comparison has run in any case, because it learns the real IDs for later commands.
        let result = match self
            .trial
            .exit_codes
            .as_ref()
            .map(|codes| codes.get(&place).copied().unwrap_or(0))
        {
            None => result,
            Some(_) if is_in_script && has_question(&real) => Err(anyhow!("a script gets a question:\n{real}")),
            Some(code) if code != output.code => {
                Err(anyhow!("the exit code is {}, and was {code}:\n{real}", output.code))
            }
            Some(_) => Ok(()),
        };
        self.result.exit_codes.insert(place, output.code);
        Ok(result.err().map(|error| Difference {
            step: step.clone(),
            real,
            error,
        }))
    }
}
