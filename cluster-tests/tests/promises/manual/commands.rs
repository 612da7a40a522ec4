//! Every `portcullis` command of every page is one that the program accepts.

use anyhow::{Result, ensure};
use clap::error::{ContextKind, ErrorKind};
use cluster_tests::manual::Page;
use regex::Regex;

/// The program at the start of a shell command or in a container, and its arguments.
const COMMAND: &str =
    r#"(?m)(?:^ *(?:\$ )?|[|;(&] *|-- |exec (?:-T )?\S+ )portcullis ((?:'[^'\n]*'|"[^"\n]*"|[^'"|;&<>)\n])*)"#;

#[test]
fn every_command_of_the_manual_parses() -> Result<()> {
    let mut checker = Checker::new()?;
    let mut mistakes = Vec::new();
    for page in Page::all()? {
        let steps = page.steps()?;
        let scripts = page.blocks.iter().filter(|block| block.language == "sh");
        let scripts = scripts.map(|block| (&block.text, true));
        let scripts = scripts.chain(steps.iter().map(|step| (&step.command, true)));
        for (code, is_complete) in scripts.chain(page.spans.iter().map(|span| (span, false))) {
            let found = checker.mistakes(code, is_complete);
            mistakes.extend(found.iter().map(|mistake| format!("{}: {mistake}", page.path)));
        }
    }
    ensure!(mistakes.is_empty(), "\n{}", mistakes.join("\n"));
    Ok(())
}

#[test]
fn wrong_commands_are_found() -> Result<()> {
    let mut checker = Checker::new()?;
    for (code, is_complete, mistakes) in [
        ("portcullis status # --nothing\nportcullis statis", true, 1),
        ("echo pw | portcullis user create ada \\\n  --nothing", true, 1),
        ("key=$(portcullis operator create x --role king)", true, 1),
        ("docker compose exec -T node1 portcullis nothing", true, 1),
        ("portcullis rules set 'allow some a/#'", true, 1),
        ("portcullis cluster remove", true, 1),
        ("portcullis cluster remove", false, 0),
        ("portcullis cluster remove ID", false, 0),
        ("cluster remove --nothing", false, 1),
        ("login denied", false, 0),
        ("apt-mark hold portcullis nothing", true, 0),
    ] {
        let found = checker.mistakes(code, is_complete);
        ensure!(found.len() == mistakes, "{code}: {found:?}");
    }
    Ok(())
}

struct Checker {
    program: clap::Command,
    pattern: Regex,
}

impl Checker {
    fn new() -> Result<Self> {
        Ok(Self {
            program: portcullis::cli::command(),
            pattern: Regex::new(COMMAND)?,
        })
    }

    /// In running text, a command need not be complete, and can leave out the program's name.
    fn mistakes(&mut self, code: &str, is_complete: bool) -> Vec<String> {
        let code = if !is_complete && self.begins_with_command(code) {
            format!("portcullis {code}")
        } else {
            code.replace("\\\n", " ").replace(" 2>", " >")
        };
        let mut mistakes = Vec::new();
        for found in self.pattern.captures_iter(&code) {
            let line = format!("portcullis {}", &found[1]);
            let words = shlex::split(&line).unwrap_or_default();
            match self.program.try_get_matches_from_mut(words) {
                Err(error) if is_mistake(&error, is_complete) => {
                    let error = error.to_string();
                    mistakes.push(format!("`{line}`: {}", error.lines().next().unwrap_or_default()));
                }
                _ => {}
            }
        }
        mistakes
    }

    fn begins_with_command(&self, code: &str) -> bool {
        let [first, second, ..] = code.split(' ').collect::<Vec<_>>()[..] else {
            return false;
        };
        let command = self.program.find_subcommand(first);
        command.is_some_and(|command| second.starts_with("--") || command.find_subcommand(second).is_some())
    }
}

fn is_mistake(error: &clap::Error, is_complete: bool) -> bool {
    let is_placeholder = |kind| {
        let text = error.get(kind).map(ToString::to_string);
        text.is_some_and(|text| !text.contains(char::is_lowercase) && !text.starts_with('-'))
    };
    match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => false,
        ErrorKind::MissingRequiredArgument
        | ErrorKind::MissingSubcommand
        | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => is_complete,
        ErrorKind::InvalidValue | ErrorKind::ValueValidation => {
            is_complete || !is_placeholder(ContextKind::InvalidValue)
        }
        ErrorKind::InvalidSubcommand => is_complete || !is_placeholder(ContextKind::InvalidSubcommand),
        _ => true,
    }
}
