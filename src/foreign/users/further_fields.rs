//! The fields after the hash in a password file. Brokers and web servers ignore them, but Dovecot and `/etc/shadow` block users there.

use super::entry::{EntrySink, ForeignUser, note};

/// With one of these extra fields, Dovecot refuses each login.
const REFUSING: [&str; 2] = ["nologin", "fail"];
/// A warning names this many lines.
const NAMED_LINES: usize = 3;

#[derive(Default)]
struct Lines {
    count: usize,
    first: Vec<String>,
}

impl Lines {
    fn add(&mut self, line: u64) {
        self.count += 1;
        if self.first.len() < NAMED_LINES {
            self.first.push(line.to_string());
        }
    }

    fn named(&self) -> String {
        let more = if self.count > self.first.len() { ", …" } else { "" };
        format!("line {}{more}", self.first.join(", "))
    }
}

#[derive(Default)]
pub(super) struct FurtherFields {
    disabling: Lines,
    /// These have settings of the form `NAME=VALUE`, such as Dovecot's `allow_nets`.
    with_settings: Lines,
    others: Lines,
}

impl FurtherFields {
    /// Disables the user if the fields say so, and counts those that are left out.
    pub(super) fn read(&mut self, line: u64, fields: &str, user: &mut ForeignUser) {
        let words = || fields.split([':', ' ', '\t']).filter(|word| !word.is_empty());
        let is_refusing = |word: &str| REFUSING.contains(&word.split('=').next().unwrap_or_default());
        if words().any(is_refusing) {
            user.disabled = true;
            self.disabling.add(line);
        } else if words().any(|word| word.contains('=')) {
            self.with_settings.add(line);
        } else if words().next().is_some() {
            self.others.add(line);
        }
    }

    /// The warnings quote no field, because a password can have a colon.
    pub(super) fn report<E>(&self, sink: &mut EntrySink<'_, E>) -> Result<(), E> {
        note(sink, self.disabling.count, "user", |users| {
            format!(
                "disabled: {users} with `nologin` or `fail` ({})",
                self.disabling.named()
            )
        })?;
        note(sink, self.with_settings.count, "user", |users| {
            let lines = self.with_settings.named();
            format!(
                "left out: the settings after the hash of {users} ({lines}). A limit such as `allow_nets` no longer applies"
            )
        })?;
        note(sink, self.others.count, "user", |users| {
            let lines = self.others.named();
            format!(
                "left out: the fields after the hash of {users} ({lines}). If those block a user, disable it. A salt needs CSV"
            )
        })
    }
}
