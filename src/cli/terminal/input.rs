//! Reads files and standard input, and asks for passwords and confirmations.

use std::io;
use std::io::{BufRead as _, IsTerminal as _, Read as _, Write as _};
use std::path::Path;

use anyhow::{Context as _, anyhow, bail, ensure};
use portcullis_model::text;
use portcullis_model::text::{MAX_KEY_BYTES, MAX_SETTINGS_BYTES, PemKind, shown_path};
use rustix::process::{getpgrp, getpid};
use zeroize::Zeroizing;

use super::output::note;

const MAX_ANSWER_BYTES: u64 = 64;

/// Reads a file with certificates or a private key.
pub(in crate::cli) fn read_pem(file: &Path, kind: PemKind) -> anyhow::Result<String> {
    let pem = text::read_pem_file(file, kind).with_context(|| cannot_read(file))?;
    Ok(pem.to_string())
}

/// Reads a file with one key or token.
pub(in crate::cli) fn read_key(file: &Path) -> anyhow::Result<String> {
    let key = text::read_key_file(file).with_context(|| cannot_read(file))?;
    let is_one_word = !key.is_empty() && !key.contains(char::is_whitespace);
    ensure!(is_one_word, "`{}` must contain a key and nothing else", file.display());
    Ok(key.to_string())
}

/// Reads a file with settings or rules; `-` is standard input.
pub(in crate::cli) fn read_text(file: &Path) -> anyhow::Result<Zeroizing<String>> {
    if file == Path::new("-") {
        return read_input(io::stdin(), MAX_SETTINGS_BYTES);
    }
    text::read_text_file(file, MAX_SETTINGS_BYTES).with_context(|| cannot_read(file))
}

/// Reads standard input as text in any encoding.
pub(in crate::cli) fn read_input(input: impl io::Read, limit: usize) -> anyhow::Result<Zeroizing<String>> {
    let bytes = text::read_limited(input, limit).context("cannot read standard input")?;
    let decoded = text::decode(&bytes).map_err(|error| anyhow!("standard input {error}"))?;
    Ok(Zeroizing::new(decoded.text.into_owned()))
}

fn cannot_read(file: &Path) -> String {
    format!("cannot read `{}`", shown_path(file))
}

/// Reads a password from standard input, or asks for it on the terminal.
///
/// Call this before connecting, so that no timeout runs while the user types.
pub(in crate::cli) fn password(from_stdin: bool) -> anyhow::Result<Zeroizing<String>> {
    if from_stdin {
        return password_from_stdin();
    }
    ensure!(
        io::stdin().is_terminal(),
        "cannot ask for the password without a terminal. Use --password-stdin."
    );
    ask_password("Password: ")
}

/// Reads a password that will be stored. A terminal asks for it twice.
pub(in crate::cli) fn new_password(from_stdin: bool) -> anyhow::Result<Zeroizing<String>> {
    let password = password(from_stdin)?;
    if !from_stdin && *password != *ask_password("Repeat password: ")? {
        bail!("the passwords differ");
    }
    Ok(password)
}

pub(in crate::cli) fn password_from_stdin() -> anyhow::Result<Zeroizing<String>> {
    let password = single_line(&read_secret()?)?;
    if password.trim().len() < password.len() {
        note("warning: the input begins or ends with a space, which counts as a part of it");
    }
    Ok(password)
}

fn ask_password(prompt: &str) -> anyhow::Result<Zeroizing<String>> {
    let password = rpassword::prompt_password(prompt).context("cannot read the password from the terminal")?;
    Ok(Zeroizing::new(password))
}

/// Reads a secret from standard input.
pub(in crate::cli) fn read_secret() -> anyhow::Result<Zeroizing<String>> {
    read_input(io::stdin(), MAX_KEY_BYTES)
}

/// Removes the line breaks at the end, so that `echo`, `printf` and an editor give the same password.
fn single_line(input: &str) -> anyhow::Result<Zeroizing<String>> {
    let line = text::password(input.as_bytes()).map_err(|error| anyhow!("standard input {error}"))?;
    ensure!(
        !line.contains(['\r', '\n']),
        "standard input has several lines. Give only the password."
    );
    Ok(line)
}

pub(in crate::cli) fn has_terminal() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal()
}

/// Whether a person has typed this command. An interactive shell makes such a command the leader of its process group, while the
/// commands of a script stay in the group of that script.
pub(in crate::cli) fn can_ask() -> bool {
    has_terminal() && getpgrp() == getpid()
}

/// Asks for a confirmation. In a script the answer is yes.
pub(in crate::cli) fn confirm(question: &str) -> anyhow::Result<bool> {
    if !can_ask() {
        return Ok(true);
    }
    Ok(is_yes(&ask(&format!("{question} [y/N]"))?))
}

/// Asks on the terminal whether to take the safer way. Enter accepts it, and an unclear answer cancels the command.
pub(in crate::cli) fn offer(question: &str) -> anyhow::Result<bool> {
    let answer = ask(&format!("{question} [Y/n]"))?;
    // A script can have a terminal without input. Its command keeps its meaning.
    if answer.is_empty() {
        super::output::note("");
        return Ok(false);
    }
    if answer.trim().is_empty() || is_yes(&answer) {
        return Ok(true);
    }
    let is_no = ["n", "no"].contains(&answer.trim().to_ascii_lowercase().as_str());
    anyhow::ensure!(is_no, "cancelled; nothing was changed");
    Ok(false)
}

/// Returns the typed line with its end.
fn ask(prompt: &str) -> anyhow::Result<String> {
    let mut answer = String::new();
    let mut terminal = io::stderr().lock();
    write!(terminal, "{prompt} ")
        .and_then(|()| terminal.flush())
        .and_then(|()| io::stdin().lock().take(MAX_ANSWER_BYTES).read_line(&mut answer))
        .context("cannot ask on the terminal")?;
    Ok(answer)
}

fn is_yes(answer: &str) -> bool {
    ["y", "yes"].contains(&answer.trim().to_ascii_lowercase().as_str())
}

/// The DER of the first certificate in a file.
pub(in crate::cli) fn read_certificate(file: &Path) -> anyhow::Result<Vec<u8>> {
    Ok(read_certificates(file)?.first)
}

/// The certificate of a client as a broker would pass it: alone as DER, or as PEM if intermediate CAs follow it.
pub(in crate::cli) fn read_certificate_chain(file: &Path) -> anyhow::Result<Vec<u8>> {
    let certificates = read_certificates(file)?;
    Ok(certificates.chain.map_or(certificates.first, String::into_bytes))
}

struct CertificateFile {
    /// The first certificate, as DER.
    first: Vec<u8>,
    /// All certificates as PEM, if there are several.
    chain: Option<String>,
}

fn read_certificates(file: &Path) -> anyhow::Result<CertificateFile> {
    let bytes = std::fs::File::open(file)
        .and_then(|opened| text::read_limited(opened, text::MAX_PEM_BYTES))
        .with_context(|| cannot_read(file))?;
    let pem = match text::repair_pem(&bytes, PemKind::Certificates) {
        Err(text::PemError::Der(_)) => {
            return Ok(CertificateFile {
                first: bytes.to_vec(),
                chain: None,
            });
        }
        pem => pem.map_err(|error| anyhow!("`{}` {error}", shown_path(file)))?,
    };
    let digits: String = pem
        .lines()
        .skip(1)
        .take_while(|line| !line.starts_with("-----"))
        .collect();
    let first = base64::Engine::decode(&base64::engine::general_purpose::STANDARD, digits)
        .with_context(|| cannot_read(file))?;
    let has_several = pem.matches("-----BEGIN ").count() > 1;
    Ok(CertificateFile {
        first,
        chain: has_several.then(|| pem.to_string()),
    })
}

#[cfg(test)]
mod tests {
    use super::{is_yes, single_line};

    #[test]
    fn a_password_is_one_line_without_its_line_break() {
        for input in ["secret", "secret\n", "secret\r\n", "\u{feff}secret\r\n\r\n"] {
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
