//! Prepares the text of an expression for the parser.

use std::sync::LazyLock;

use regex::Regex;

use super::pattern::constant;

const MAX_BYTES: usize = 4096;
/// A chain of operators becomes a tree as deep as the chain is long. The parser recurses into it.
const MAX_TOKENS: usize = 1000;
const MAX_BRACKETS: usize = 32;

/// This character stands for a backslash that is no escape. Unicode reserves it for internal use.
pub(super) const BACKSLASH: &str = "\u{fdd0}";

/// Checks the limits, and adapts EMQX's string literals.
///
/// EMQX has no escapes: `'^\d+$'` stands for itself, while CEL refuses `\d`. The backslashes of such a literal are replaced until it
/// is parsed. `\b` and `\?` mean something in both, but not the same.
pub(super) fn prepare(given: &str) -> Result<String, String> {
    static TOKEN: LazyLock<Regex> = LazyLock::new(|| {
        constant(
            r#"(?xs) \s+ | //[^\n]*
            | (?: [rR][bB]? | [bB][rR] ) (?: '''.*?''' | """.*?""" | '[^'\n]*' | "[^"\n]*" )
            | [bB]? (?: '''(?:\\.|[^\\])*?''' | """(?:\\.|[^\\])*?""" )
            | (?<literal> '(?:\\.|[^'\\\n])*' | "(?:\\.|[^"\\\n])*" )
            | \w+ | ."#,
        )
    });
    if given.len() > MAX_BYTES {
        return Err(format!("the expression is longer than {MAX_BYTES} bytes"));
    }
    let mut text = String::with_capacity(given.len());
    let mut tokens = 0;
    let mut brackets = 0_usize;
    for token in TOKEN.captures_iter(given) {
        let is_literal = token.name("literal").is_some();
        let token = token.get_match().as_str();
        if !token.trim().is_empty() {
            tokens += 1;
        }
        match token {
            "(" | "[" | "{" => brackets += 1,
            ")" | "]" | "}" => brackets = brackets.saturating_sub(1),
            _ => {}
        }
        if tokens > MAX_TOKENS {
            return Err(format!("the expression has more than {MAX_TOKENS} words and signs"));
        }
        if brackets > MAX_BRACKETS {
            return Err(format!("the expression nests more than {MAX_BRACKETS} brackets"));
        }
        if is_literal {
            append_literal(&mut text, token)?;
        } else {
            text.push_str(token);
        }
    }
    Ok(text)
}

fn append_literal(text: &mut String, literal: &str) -> Result<(), String> {
    // This matches the escapes of CEL. Its group captures those that mean something else in EMQX.
    static ESCAPE: LazyLock<Regex> = LazyLock::new(|| {
        constant(r#"\\(?:[afnrtv\\'"`]|[xX][[:xdigit:]]{2}|u[[:xdigit:]]{4}|U[[:xdigit:]]{8}|[0-3][0-7]{2}|([b?]))"#)
    });
    let has_unknown_escape = ESCAPE.replace_all(literal, "").contains('\\');
    // Only CEL can escape a quote.
    let has_escaped_quote = literal.contains(r"\'") || literal.contains(r#"\""#);
    if has_unknown_escape && !has_escaped_quote {
        text.push_str(&literal.replace('\\', BACKSLASH));
        return Ok(());
    }
    if let Some(ambiguous) = ESCAPE.captures_iter(literal).find_map(|escape| escape.get(1)) {
        let escape = ambiguous.as_str();
        let message = format!("`\\{escape}` differs between CEL and EMQX; `r` before the string keeps the backslash");
        return Err(located(text, text.len(), &message));
    }
    text.push_str(literal);
    Ok(())
}

/// A message with the position of a byte of the text.
pub(super) fn located(text: &str, offset: usize, message: &str) -> String {
    let before = text.get(..offset).unwrap_or(text);
    let line = before.matches('\n').count() + 1;
    let column = before.rsplit('\n').next().unwrap_or_default().chars().count() + 1;
    format!("line {line}, column {column}: {message}")
}
