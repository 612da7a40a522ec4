//! Reads files and standard input, and asks for passwords and confirmations.

use std::io::{self, BufRead as _, IsTerminal as _, Read as _, Write as _};
use std::path::Path;

use anyhow::{Context as _, bail, ensure};
use zeroize::Zeroizing;

/// Limits secrets on standard input, so that a wrong file does not fill the memory.
const MAX_SECRET_BYTES: u64 = 64 << 10;

pub(super) fn read_file(file: &Path) -> anyhow::Result<Vec<u8>> {
    std::fs::read(file).with_context(|| format!("cannot read `{}`", file.display()))
}

/// Reads a password from standard input, or asks for it on the terminal. `repeat` asks twice, for passwords that are stored.
///
/// Call it before connecting, so that no timeout runs while the user types.
pub(super) fn password(from_stdin: bool, repeat: bool) -> anyhow::Result<Zeroizing<String>> {
    if from_stdin {
        return single_line(&read_secret()?);
    }
    ensure!(
        io::stdin().is_terminal(),
        "cannot ask for the password without a terminal. Use --password-stdin."
    );
    let ask = |prompt| rpassword::prompt_password(prompt).context("cannot read the password from the terminal");
    let password = Zeroizing::new(ask("Password: ")?);
    if repeat && *password != *Zeroizing::new(ask("Repeat password: ")?) {
        bail!("the passwords differ");
    }
    Ok(password)
}

/// Reads a secret from standard input.
pub(super) fn read_secret() -> anyhow::Result<Zeroizing<String>> {
    let mut text = Zeroizing::new(String::new());
    let input = io::stdin().lock();
    input
        .take(MAX_SECRET_BYTES + 1)
        .read_to_string(&mut text)
        .context("cannot read standard input")?;
    ensure!(
        text.len() as u64 <= MAX_SECRET_BYTES,
        "standard input is longer than {MAX_SECRET_BYTES} bytes"
    );
    Ok(text)
}

/// Removes the line break at the end, so that `echo` and `printf` give the same password.
fn single_line(text: &str) -> anyhow::Result<Zeroizing<String>> {
    let line = text.strip_suffix('\n').unwrap_or(text);
    let line = line.strip_suffix('\r').unwrap_or(line);
    ensure!(
        !line.contains('\n'),
        "standard input has several lines. Give only the password."
    );
    Ok(Zeroizing::new(line.to_owned()))
}

pub(super) fn can_ask() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal()
}

/// Asks for a confirmation. Without a terminal the answer is yes.
pub(super) fn confirm(question: &str) -> anyhow::Result<bool> {
    if !can_ask() {
        return Ok(true);
    }
    let mut answer = String::new();
    let mut terminal = io::stderr().lock();
    write!(terminal, "{question} [y/N] ")
        .and_then(|()| terminal.flush())
        .and_then(|()| io::stdin().lock().take(64).read_line(&mut answer))
        .context("cannot ask on the terminal")?;
    Ok(is_yes(&answer))
}

fn is_yes(answer: &str) -> bool {
    ["y", "yes"].contains(&answer.trim().to_ascii_lowercase().as_str())
}

#[cfg(test)]
mod tests {
    use super::{is_yes, single_line};

    #[test]
    fn a_password_is_one_line_without_its_line_break() {
        for input in ["secret", "secret\n", "secret\r\n"] {
            assert_eq!(single_line(input).unwrap().as_str(), "secret");
        }
        assert_eq!(single_line(" a b \n").unwrap().as_str(), " a b ");
        assert!(single_line("one\ntwo\n").is_err());
    }

    #[test]
    fn only_y_and_yes_confirm() {
        assert!(is_yes("y\n") && is_yes(" YES "));
        assert!(!is_yes("\n") && !is_yes("no") && !is_yes("yesterday"));
    }
}
