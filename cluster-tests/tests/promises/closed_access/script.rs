//! Runs commands, and compares their exit codes and their output.

use anyhow::Result;

use super::Fleet;

impl Fleet {
    /// Each line has a command, and after `=>` its exit code and a part of its output. Without those, it must succeed with no warning.
    /// `|` is a line end, `DIR` is a folder, and a line that begins with `TERMINAL` runs on one.
    pub(super) async fn play(&self, script: &str) -> Result<()> {
        let mut wrong = Vec::new();
        for line in script.trim().lines() {
            let (command, expected) = line.split_once(" => ").unwrap_or((line, "0 "));
            let (code, part) = expected.split_at(1);
            let command = command
                .replace('|', "\n")
                .replace("DIR", &self.folder.path().display().to_string());
            let (found_code, text) = self.run(&command).await?;
            let has_text = match part.trim() {
                "" => !text.contains("warning"),
                part => text.contains(part),
            };
            // What else `doctor` finds depends on the machine.
            let has_code = found_code == Some(code.parse()?) || command.starts_with("doctor");
            if !has_text || !has_code {
                wrong.push(format!("{line}\n{found_code:?}: {text}"));
            }
        }
        assert!(wrong.is_empty(), "{} lines fail:\n{}", wrong.len(), wrong.join("\n"));
        Ok(())
    }

    async fn run(&self, command: &str) -> Result<(Option<i32>, String)> {
        if let Some(command) = command.strip_prefix("TERMINAL ") {
            let (command, typed) = command.split_once(" <<< ").unwrap_or((command, ""));
            let (succeeds, text) = self.shell.on_terminal(command, typed).await?;
            return Ok((Some(i32::from(!succeeds)), text));
        }
        let output = self.shell.run(command).await?;
        Ok((
            output.status.code(),
            String::from_utf8([output.stdout, output.stderr].concat())?,
        ))
    }
}
