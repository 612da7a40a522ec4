//! A shell on a pseudo-terminal, which keeps its variables from one command to the next.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::{Child, Command};
use tokio::time::{Instant, timeout_at};

/// Runs the file `.command` after each typed line. The shell leads a process group, which ends with the shell.
const SHELL: &str = r#"
trap 'kill -KILL -- -$$' EXIT
shopt -s expand_aliases
printf '\036%s\037' $$
while read -r _; do
  source "$HOME/.command"
  printf '\036%s\037' $?
  set +m
done
"#;
/// The shell prints an exit code between these characters.
const CODE_START: char = '\u{1e}';
const CODE_END: char = '\u{1f}';
const QUESTION: &str = "[y/N] ";
const DEADLINE: Duration = Duration::from_secs(90);

/// Dropping the terminal also kills the commands that run in its background.
#[derive(Debug)]
pub struct Terminal {
    script: Child,
    shell: Option<Pid>,
    home: PathBuf,
}

/// What a command has printed on both streams, and its exit code.
#[derive(Debug)]
pub struct TerminalOutput {
    pub text: String,
    pub code: i32,
}

impl Terminal {
    /// Starts `bash` in `home`, with only these variables.
    pub async fn open(home: &Path, variables: &BTreeMap<String, String>) -> Result<Self> {
        Self::open_with(Command::new("script"), home, variables).await
    }

    /// Like [`Self::open`], in a network and with mounts that only this terminal has. Its user is root there.
    pub async fn open_isolated(home: &Path, variables: &BTreeMap<String, String>) -> Result<Self> {
        let mut command = Command::new("unshare");
        if !rustix::process::geteuid().is_root() {
            command.args(["--user", "--map-root-user"]);
        }
        command.args(["--net", "--mount", "script"]);
        Self::open_with(command, home, variables).await
    }

    async fn open_with(mut script: Command, home: &Path, variables: &BTreeMap<String, String>) -> Result<Self> {
        fs::write(home.join(".shell"), SHELL)?;
        let script = script
            .args(["--quiet", "--echo=always", "--command=exec bash .shell", "/dev/null"])
            .env_clear()
            .envs([
                ("SHELL", "/bin/sh"),
                ("TERM", "dumb"),
                ("PAGER", "cat"),
                ("LC_ALL", "C.UTF-8"),
            ])
            .envs(variables)
            .env("HOME", home)
            .current_dir(home)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        let mut terminal = Self {
            script,
            shell: None,
            home: home.into(),
        };
        terminal.shell = Pid::from_raw(terminal.read_output("").await?.code);
        Ok(terminal)
    }

    /// Runs a command as if a person had typed it, and types `answer` at each `[y/N]`.
    pub async fn run(&mut self, command: &str, columns: u16, answer: &str) -> Result<TerminalOutput> {
        // With job control, a command in the background would leave the process group of the shell, and outlast the test.
        if command.split_whitespace().any(|word| word == "&") {
            return self.run_in_script(command, columns, answer).await;
        }
        self.run_in_script(&format!("set -m\n{command}"), columns, answer).await
    }

    /// Like [`Self::run`], without job control.
    pub async fn run_in_script(&mut self, command: &str, columns: u16, answer: &str) -> Result<TerminalOutput> {
        fs::write(
            self.home.join(".command"),
            format!("stty cols {columns} rows 1000\n{command}\n"),
        )?;
        self.type_line("").await?;
        self.read_output(answer).await
    }

    async fn type_line(&mut self, line: &str) -> Result<()> {
        let keyboard = self.script.stdin.as_mut().context("the terminal has no input")?;
        Ok(keyboard.write_all(format!("{line}\n").as_bytes()).await?)
    }

    async fn read_output(&mut self, answer: &str) -> Result<TerminalOutput> {
        let deadline = Instant::now() + DEADLINE;
        let mut bytes = Vec::new();
        loop {
            let screen = self.script.stdout.as_mut().context("the terminal has no output")?;
            let read = timeout_at(deadline, screen.read_buf(&mut bytes)).await;
            let text = String::from_utf8_lossy(&bytes);
            let count = read.with_context(|| format!("the command does not end:\n{text}"))??;
            ensure!(count > 0, "the shell has ended:\n{text}");
            if let Some((output, rest)) = text.split_once(CODE_START)
                && let Some((code, _)) = rest.split_once(CODE_END)
            {
                return Ok(TerminalOutput {
                    text: visible_text(output),
                    code: code.parse()?,
                });
            }
            if text.ends_with(QUESTION) {
                self.type_line(answer).await?;
            }
        }
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        if let Some(shell) = self.shell {
            let _has_ended = kill_process_group(shell, Signal::KILL);
        }
    }
}

/// Removes colours, and the text that a progress bar has overwritten.
fn visible_text(output: &str) -> String {
    let mut text = String::new();
    for line in output.lines() {
        let last_version = line.trim_end().rsplit('\r').next().unwrap_or_default();
        let mut pieces = last_version.split("\u{1b}[");
        text.extend(pieces.next());
        for piece in pieces {
            let sequence_and_text = piece.split_once(|letter: char| letter.is_ascii_alphabetic());
            text.extend(sequence_and_text.map(|(_, text)| text));
        }
        text.push('\n');
    }
    text.trim_matches('\n').to_owned()
}
