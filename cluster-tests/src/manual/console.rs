//! Splits a `console` block into its commands and their output.

use std::ops::Range;

use anyhow::{Context as _, Result};

use super::{CodeBlock, Page};

/// A command of the manual, and the output that the page shows for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsoleStep {
    /// Without the prompt, and with its further lines and its here-document.
    pub command: String,
    pub output: String,
    /// The lines of the page that have the output, counted from 0.
    pub output_lines: Range<usize>,
}

impl Page {
    /// The commands of all `console` blocks.
    pub fn steps(&self) -> Result<Vec<ConsoleStep>> {
        let mut steps = Vec::new();
        for block in self.blocks.iter().filter(|block| block.language == "console") {
            steps.extend(block.steps().with_context(|| format!("{}:{}", self.path, block.line))?);
        }
        Ok(steps)
    }
}

impl CodeBlock {
    /// A command begins with `$ `. It continues after a final `\` or `|`, and to the end of its here-document.
    pub fn steps(&self) -> Result<Vec<ConsoleStep>> {
        let mut steps = Vec::new();
        let mut lines = self.text.lines().peekable();
        let mut position = self.line;
        while let Some(first) = lines.next() {
            let first = first.strip_prefix("$ ").context("the block does not begin with `$ `")?;
            let command = whole_command(first, &mut lines)?;
            let mut output = String::new();
            while let Some(line) = lines.next_if(|line| !line.starts_with("$ ")) {
                output += line;
                output.push('\n');
            }
            let start = position + command.lines().count();
            position = start + output.lines().count();
            steps.push(ConsoleStep {
                command,
                output,
                output_lines: start..position,
            });
        }
        Ok(steps)
    }
}

fn whole_command<'a>(first: &str, lines: &mut impl Iterator<Item = &'a str>) -> Result<String> {
    let mut command = first.to_owned();
    while command.ends_with(['\\', '|']) {
        command.push('\n');
        command += lines.next().context("the last command is not complete")?;
    }
    if let Some(word) = here_document_word(&command) {
        while command.lines().last() != Some(&word) {
            command.push('\n');
            command += lines.next().with_context(|| format!("the line `{word}` is missing"))?;
        }
    }
    Ok(command)
}

/// The word that ends the here-document of a command.
fn here_document_word(command: &str) -> Option<String> {
    let (_, rest) = command.split_once("<<")?;
    let letters = rest.trim_start_matches([' ', '\'', '"']).chars();
    let word: String = letters.take_while(char::is_ascii_alphabetic).collect();
    (!word.is_empty()).then_some(word)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn steps(text: &str) -> Result<Vec<ConsoleStep>> {
        Page::parse("page.md", &format!("# Title\n\n```console\n{text}```\n")).steps()
    }

    #[test]
    fn commands_keep_their_further_lines_and_here_documents() -> Result<()> {
        let steps = steps("$ a \\\n  b |\n  c <<<d\none\n\ntwo\n$ cat <<'END'\n$ text\n\nEND\n")?;
        assert_eq!(steps.len(), 2);
        assert_eq!(steps[0].command, "a \\\n  b |\n  c <<<d");
        assert_eq!(steps[0].output, "one\n\ntwo\n");
        assert_eq!(steps[0].output_lines, 6..9);
        assert_eq!(steps[1].command, "cat <<'END'\n$ text\n\nEND");
        assert_eq!(steps[1].output, "");
        Ok(())
    }

    #[test]
    fn incomplete_blocks_are_refused() {
        for text in ["output\n$ a\n", "$ a \\\n", "$ cat <<END\ntext\n"] {
            assert!(steps(text).is_err(), "{text}");
        }
    }
}
