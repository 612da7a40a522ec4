//! EMQX's bans. Those by regular expression become the checks of a `cinfo` authenticator.

use std::net::IpAddr;

use serde_json::{Value, json};

use super::term::Term;
use crate::migrate::output::{NameKind, Output};

/// The checks of one authenticator.
const MAX_PATTERNS: usize = 256;

#[derive(Default)]
pub(super) struct Bans {
    checks: Vec<Value>,
    /// EMQX has bans that have not expired.
    pub(super) has_rows: bool,
}

impl Bans {
    /// Ignores the rows of other tables.
    pub(super) fn write_row(&mut self, table: &str, columns: &[Term], output: &mut Output) -> anyhow::Result<()> {
        let ("emqx_banned" | "emqx_banned_rules") = table else {
            return Ok(());
        };
        let [who, _by, reason, _at, until] = columns else {
            return list_unknown(columns, output);
        };
        let [Term::Atom(kind), value] = who.tuple() else {
            return list_unknown(columns, output);
        };
        // A time beyond the year 9999 is for good.
        let until = until
            .integer()
            .and_then(|seconds| jiff::Timestamp::from_second(seconds).ok());
        if until.is_some_and(|end| end <= jiff::Timestamp::now()) {
            return Ok(());
        }
        self.has_rows = true;
        let (kind, value) = match (kind.as_str(), value.tuple()) {
            ("username", _) => (NameKind::Username, value.text()),
            ("clientid", _) => (NameKind::ClientId, value.text()),
            ("peerhost", parts) => (NameKind::Address, address(parts).map(|address| address.to_string())),
            ("peerhost_net", [first, _, Term::Integer(bits)]) => (
                NameKind::Address,
                address(first.tuple()).map(|address| format!("{address}/{bits}")),
            ),
            ("username_re" | "clientid_re", parts) => {
                let name = kind.trim_end_matches("_re");
                let Some(pattern) = parts.last().unwrap_or(value).text() else {
                    return list_unknown(columns, output);
                };
                anyhow::ensure!(
                    self.checks.len() < MAX_PATTERNS,
                    "there are more than {MAX_PATTERNS} bans by regular expression"
                );
                self.checks.push(json!({"is_match": format!("regex_match({name}, {})", Value::from(pattern.as_str())), "result": "deny"}));
                return output.loss(format!("The ban of each {name} that matches `{pattern}` is a check of the authenticator `banned-patterns`, and does not expire."));
            }
            _ => return list_unknown(columns, output),
        };
        match value {
            None => list_unknown(columns, output),
            Some(value) if value.is_empty() => output.loss("A ban of the empty name is left out."),
            Some(value) => output.ban(kind, &value, until, &reason.text().unwrap_or_default()),
        }
    }

    /// It must come first in each chain.
    pub(super) fn authenticator(&self) -> Option<Value> {
        (!self.checks.is_empty()).then(|| json!({"id": "banned-patterns", "mechanism": "cinfo", "on_failure": "deny", "settings": {"checks": self.checks}}))
    }
}

fn list_unknown(columns: &[Term], output: &mut Output) -> anyhow::Result<()> {
    let who = columns.first().unwrap_or(&Term::Other);
    output.loss(format!(
        "The ban `{who}` is left out, because its form is not known. Keep it in EMQX."
    ))
}

fn address(parts: &[Term]) -> Option<IpAddr> {
    let numbers: Vec<u16> = parts
        .iter()
        .map(|part| part.integer()?.try_into().ok())
        .collect::<Option<_>>()?;
    let bytes: Option<Vec<u8>> = numbers.iter().map(|number| (*number).try_into().ok()).collect();
    <[u16; 8]>::try_from(numbers)
        .ok()
        .map(IpAddr::from)
        .or_else(|| Some(<[u8; 4]>::try_from(bytes?).ok()?.into()))
}
