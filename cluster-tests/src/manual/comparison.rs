//! Compares the output on a page with the real one.

use std::collections::BTreeMap;

use anyhow::{Result, bail};
use regex::Regex;

/// On a page, this sign stands for any text, also for several lines.
pub const OMISSION: char = '…';

/// Values that differ in each run.
const TIMES: [&str; 6] = [
    r"\d{4}-\d\d-\d\d(?:[T ]\d\d:\d\d(?::\d\d)?(?:\.\d+)?Z?)?",
    r"\d\d:\d\d:\d\d",
    r"\d+[dhm] \d+[hms]",
    r"\d+(?:\.\d+)? ?(?:ns|us|µs|ms|s)",
    // Seconds or milliseconds since 1970.
    r"[12]\d{9}(?:\d{3})?",
    // Any node can win an election.
    r"[Ll]eader(?::| is)? (?:n|node )\d|leader|follower",
];

/// Values that differ in each run, and that later commands can use.
const IDS: [&str; 6] = [
    r#"(?:[Rr]evision|resolved)"?:? ?"?\d+"#,
    // API keys, tokens and tickets.
    r"(?:\bpc[a-z]_|\beyJ|\bt1/)[\w.+/=-]{16,}",
    r"[[:xdigit:]]{8}(?:-[[:xdigit:]]{4}){3}-[[:xdigit:]]{12}",
    r"(?:[[:xdigit:]]{2}:){15,}[[:xdigit:]]{2}",
    // Generated passwords and fingerprints.
    r"\b[[:alnum:]]{27,}",
    r"\b[0-9a-f]{8,}\b",
];

const TIME_MARK: &str = "\u{1}";
const ID_MARK: &str = "\u{2}";

/// Compares word by word, because the length of a time changes the columns and the line breaks.
/// Times, durations, IDs, revisions, generated secrets and the leader may differ.
#[derive(Clone, Debug)]
pub struct OutputComparer {
    variable: Regex,
    /// The real value of each ID that the page has shown.
    real_ids: BTreeMap<String, String>,
}

/// Text in one line, with a mark in place of each value that may differ.
struct MaskedText {
    text: String,
    ids: Vec<String>,
}

impl OutputComparer {
    pub fn new() -> Result<Self> {
        let pattern = format!(r"(?-u)\b(?:{})\b|(?<id>{})", TIMES.join("|"), IDS.join("|"));
        Ok(Self {
            variable: Regex::new(&pattern)?,
            real_ids: BTreeMap::new(),
        })
    }

    /// Fails with both texts if they differ.
    pub fn compare(&mut self, shown: &str, real: &str) -> Result<()> {
        let Some(ids) = pair_ids(&self.mask(shown), &self.mask(real)) else {
            bail!(
                "the page shows:\n{}the command prints:\n{}",
                self.mark_missing_lines(shown, real, '-'),
                self.mark_missing_lines(real, shown, '+')
            );
        };
        self.real_ids.extend(ids);
        Ok(())
    }

    /// Replaces the IDs that a reader would copy from the output of earlier commands.
    pub fn with_real_ids(&self, command: &str) -> String {
        let real_id = |found: &regex::Captures| {
            let shown = found[0].to_owned();
            self.real_ids.get(&shown).cloned().unwrap_or(shown)
        };
        self.variable.replace_all(command, real_id).into_owned()
    }

    fn mask(&self, output: &str) -> MaskedText {
        let output = without_revision_column(output);
        let words = output.split_whitespace().collect::<Vec<_>>().join(" ");
        let mut ids = Vec::new();
        let text = self
            .variable
            .replace_all(&words, |found: &regex::Captures| match found.name("id") {
                Some(id) => {
                    ids.push(id.as_str().to_owned());
                    ID_MARK
                }
                None => TIME_MARK,
            });
        // YAML has quotes only around some random IDs.
        let quoted_id = format!("\"{ID_MARK}\"");
        MaskedText {
            text: text.replace(&quoted_id, ID_MARK),
            ids,
        }
    }

    fn mark_missing_lines(&self, text: &str, other: &str, sign: char) -> String {
        let other = self.mask(other).text;
        let mut marked = String::new();
        for line in text.lines() {
            let masked = self.mask(line).text;
            let is_shared = masked.split(OMISSION).all(|part| other.contains(part.trim()));
            marked += &format!("{} {line}\n", if is_shared { ' ' } else { sign });
        }
        marked
    }
}

/// Replaces the numbers below the heading `REVISION`.
fn without_revision_column(output: &str) -> String {
    let mut column = None;
    let mut text = String::new();
    for line in output.lines() {
        column = line.find("REVISION").or(column);
        match column.and_then(|column| line.split_at_checked(column)) {
            Some((before, cell)) if before.is_empty() || before.ends_with("  ") => {
                text += before;
                text += cell.trim_start_matches(|letter: char| letter.is_ascii_digit());
            }
            _ => text += line,
        }
        text.push('\n');
    }
    text
}

/// The real value of each shown ID, or `None` if the texts differ.
fn pair_ids(shown: &MaskedText, real: &MaskedText) -> Option<BTreeMap<String, String>> {
    let parts: Vec<_> = shown.text.split(OMISSION).map(str::trim).collect();
    let mut real_ids = Vec::new();
    let mut position = 0;
    for (index, part) in parts.iter().enumerate() {
        let rest = real.text.get(position..)?;
        let skipped = if index + 1 == parts.len() {
            rest.strip_suffix(part)?.len()
        } else {
            rest.find(part)?
        };
        if index == 0 && skipped > 0 {
            return None;
        }
        let earlier_ids = real.text.get(..position + skipped)?.matches(ID_MARK).count();
        let ids = real.ids.iter().skip(earlier_ids);
        real_ids.extend(ids.take(part.matches(ID_MARK).count()).cloned());
        position += skipped + part.len();
    }
    Some(shown.ids.iter().cloned().zip(real_ids).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_ids_and_line_breaks_may_differ() -> Result<()> {
        let mut comparer = OutputComparer::new()?;
        for (shown, real) in [
            ("until 2031-01-02T03:04:05Z.", "until\n  2032-11-12T13:14:15Z."),
            ("350us  Allowed", "1m 5s   Allowed"),
            ("by 37f2975403ae", "by 123456789012"),
            ("id: \"55830d18\"", "id: bdab03b1"),
            ("revision  9", "revision  12"),
            (
                "NAME  REVISION  RULES\na     9         2",
                "NAME  REVISION  RULES\na     12        2",
            ),
            ("pck_37f2975403ae_abcdefgh", "pck_0123456789ab_A-c_efg-"),
            ("one\n…\nfour", "one\ntwo\nthree\nfour"),
            ("…\ntwo\n…", "one\ntwo"),
        ] {
            comparer.compare(shown, real)?;
        }
        Ok(())
    }

    #[test]
    fn other_words_numbers_and_orders_are_differences() -> Result<()> {
        let mut comparer = OutputComparer::new()?;
        for (shown, real) in [
            ("Allowed", "Denied"),
            ("3 of 3 nodes", "2 of 3 nodes"),
            ("meter-001", "meter-002"),
            ("\"deny all #\"", "deny all #"),
            ("", "warning"),
            ("one", ""),
            ("one", "one\ntwo"),
            ("two", "one\ntwo"),
            ("one\n…\ntwo", "two\none"),
            ("one\n…\none", "one"),
            ("…\nthree\n…", "one\ntwo"),
            ("expires 2031-01-02", "expires never"),
            (
                "NAME  REVISION  RULES\na     9         2",
                "NAME  REVISION  RULES\na     9         3",
            ),
        ] {
            assert!(comparer.compare(shown, real).is_err(), "{shown} / {real}");
        }
        Ok(())
    }

    #[test]
    fn a_difference_marks_its_lines() -> Result<()> {
        let error = OutputComparer::new()?.compare("in 2ms\nAllowed", "in 3ms\nDenied");
        let expected = "the page shows:\n  in 2ms\n- Allowed\nthe command prints:\n  in 3ms\n+ Denied\n";
        assert_eq!(error.unwrap_err().to_string(), expected);
        Ok(())
    }

    #[test]
    fn later_commands_get_the_real_ids() -> Result<()> {
        let mut comparer = OutputComparer::new()?;
        comparer.compare("…\naaaa1111 pump", "bbbb2222 meter\ncccc3333 pump")?;
        assert_eq!(comparer.with_real_ids("show aaaa1111 5s"), "show cccc3333 5s");
        Ok(())
    }
}
