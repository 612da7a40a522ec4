//! Accepts a tab between a key and its value. YAML 1.2 allows it (section 6.2), but the parser does not.

use std::borrow::Cow;
use std::collections::HashSet;

use yaml_rust2::scanner::{Scanner, Token, TokenType};

/// Replaces the tab after the colon of each key with a space. Tabs inside of values stay. Lines must end with LF.
pub(super) fn without_tabs_after_keys(text: &str) -> Cow<'_, str> {
    if !text.contains(":\t") {
        return Cow::Borrowed(text);
    }
    // Only the scanner knows which colons end a key, so it reads a copy that has no such tabs.
    let spaced = text.replace(":\t", ": ");
    let after_keys: HashSet<_> = Scanner::new(spaced.chars())
        .filter(|Token(_, kind)| *kind == TokenType::Value)
        .map(|Token(colon, _)| (colon.line(), colon.col() + 1))
        .collect();
    let mut repaired = String::with_capacity(text.len());
    for (number, line) in (1..).zip(text.split_inclusive('\n')) {
        for (column, letter) in line.chars().enumerate() {
            let is_separator = letter == '\t' && after_keys.contains(&(number, column));
            repaired.push(if is_separator { ' ' } else { letter });
        }
    }
    Cow::Owned(repaired)
}
