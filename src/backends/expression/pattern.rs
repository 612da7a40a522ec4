//! Regular expressions: compiled once with the expression, and charged by the size of the compiled pattern.

use std::sync::LazyLock;

use cel::Value;
use regex::{Captures, Regex, RegexBuilder};

use super::call::charge;

/// Size limits in bytes. The smallest that fits determines the cost of a search; the last is the maximum.
const SIZES: [usize; 7] = [1 << 10, 2 << 10, 4 << 10, 8 << 10, 16 << 10, 32 << 10, 64 << 10];
/// The smallest size of a state. A search visits each state at most once per byte of text.
const BYTES_PER_STATE: usize = 24;
/// Memory that each thread keeps to speed up searches.
const CACHE_BYTES: usize = 256 << 10;
const MAX_NESTING: u32 = 32;

/// A compiled pattern.
pub(super) struct Pattern {
    regex: Regex,
    work_per_byte: usize,
}

impl Pattern {
    pub(super) fn compile(text: &str) -> Result<Self, String> {
        let text = with_ascii_classes(text);
        for size in SIZES {
            let regex = RegexBuilder::new(&text)
                .size_limit(size)
                .dfa_size_limit(CACHE_BYTES)
                .nest_limit(MAX_NESTING)
                .build();
            match regex {
                Ok(regex) => {
                    let work_per_byte = size / BYTES_PER_STATE * regex.captures_len();
                    return Ok(Self { regex, work_per_byte });
                }
                Err(regex::Error::CompiledTooBig(_)) => {}
                Err(error) => {
                    // The message is a drawing of several lines. The last one has the reason.
                    let message = error.to_string();
                    let reason = message.rsplit("error: ").next().unwrap_or_default().trim();
                    return Err(format!("invalid pattern: {reason}"));
                }
            }
        }
        Err("the pattern is too large; use smaller repetitions".to_owned())
    }

    pub(super) fn matches(&self, text: &str) -> Result<Value, String> {
        self.charge_search(text.len())?;
        Ok(self.regex.is_match(text).into())
    }

    /// The groups of the first match.
    pub(super) fn extract(&self, text: &str) -> Result<Value, String> {
        self.charge_search(text.len())?;
        let mut groups = Vec::new();
        if let Some(found) = self.regex.captures(text) {
            for group in found.iter().skip(1) {
                groups.push(group.map_or("", |group| group.as_str()));
            }
        }
        Ok(groups.into())
    }

    /// Replaces every match. In the template, `&` is the match and `\1` a group, as in EMQX.
    pub(super) fn replace(&self, text: &str, template: &str) -> Result<Value, String> {
        let template = convert_template(template);
        let mut replaced = String::new();
        let mut end = 0;
        self.charge_search(text.len())?;
        for found in self.regex.captures_iter(text) {
            let matched = found.get_match();
            charge(template.len().saturating_mul(1 + matched.len()))?;
            replaced.push_str(text.get(end..matched.start()).unwrap_or_default());
            found.expand(&template, &mut replaced);
            end = matched.end();
            // The next search can read the whole rest, even if it finds a match at once.
            self.charge_search(text.len() - end)?;
        }
        replaced.push_str(text.get(end..).unwrap_or_default());
        Ok(replaced.into())
    }

    fn charge_search(&self, bytes: usize) -> Result<(), String> {
        charge((1 + bytes).saturating_mul(self.work_per_byte))
    }
}

/// Compiles a pattern that is part of the program.
#[expect(clippy::expect_used, reason = "the tests use each of them")]
pub(super) fn constant(pattern: &str) -> Regex {
    Regex::new(pattern).expect("a valid pattern")
}

/// Limits `\d`, `\w`, `\s` and `\b` to ASCII, as in CEL and EMQX. With Unicode, patterns would be a hundred times as large.
fn with_ascii_classes(pattern: &str) -> String {
    static ESCAPE: LazyLock<Regex> = LazyLock::new(|| constant(r"(?s)\\."));
    let ascii = |escape: &Captures<'_>| match escape.get_match().as_str() {
        r"\d" => "[0-9]".to_owned(),
        r"\D" => "[^0-9]".to_owned(),
        r"\w" => "[0-9A-Za-z_]".to_owned(),
        r"\W" => "[^0-9A-Za-z_]".to_owned(),
        r"\s" => r"[\t\n\v\f\r ]".to_owned(),
        r"\S" => r"[^\t\n\v\f\r ]".to_owned(),
        r"\b" => r"(?-u:\b)".to_owned(),
        r"\B" => r"(?-u:\B)".to_owned(),
        other => other.to_owned(),
    };
    ESCAPE.replace_all(pattern, ascii).into_owned()
}

/// Converts EMQX's references (`&`, `\1`, `\g1`, `\g{1}`, escaped `\&` and `\\`) to those of the crate `regex` (`${1}`).
fn convert_template(template: &str) -> String {
    static REFERENCE: LazyLock<Regex> = LazyLock::new(|| constant(r"\\g\{(\d+)\}|\\g?(\d+)|\\[\\&]|[&$]"));
    let convert = |found: &Captures<'_>| match found.get(1).or(found.get(2)) {
        Some(group) => format!("${{{}}}", group.as_str()),
        None => match found.get_match().as_str() {
            "&" => "${0}".to_owned(),
            "$" => "$$".to_owned(),
            escaped => escaped.chars().skip(1).collect(),
        },
    };
    REFERENCE.replace_all(template, convert).into_owned()
}
