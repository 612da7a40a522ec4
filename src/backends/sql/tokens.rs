//! Splits a query template into words, quotes, comments and placeholders.

use crate::lookups::template::{Placeholder, Template, TemplatePart, TemplateUse};

/// SQL dialect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SqlDialect {
    /// PostgreSQL: `$1`, `E'…'`, dollar quotes and nested comments.
    PostgreSql,
    /// MySQL: `?`, `#` comments, and backslash escapes in quotes.
    MySql,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SqlTokenKind {
    Space,
    Comment,
    /// A keyword, a name or a number.
    Word,
    /// A text or a name with its quotes.
    Quoted,
    Placeholder,
    /// Any other character.
    Symbol,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct SqlToken<'q> {
    pub(super) kind: SqlTokenKind,
    pub(super) text: &'q str,
    /// Position in the query, in bytes.
    pub(super) start: usize,
}

impl SqlToken<'_> {
    /// Whether the token is one of these keywords or symbols.
    pub(super) fn is(&self, words: &[&str]) -> bool {
        words.iter().any(|word| self.text.eq_ignore_ascii_case(word))
    }

    /// The placeholder that the token consists of, with or without quotes.
    pub(super) fn placeholder(&self) -> Option<Placeholder> {
        let text = match self.kind {
            SqlTokenKind::Placeholder => self.text,
            SqlTokenKind::Quoted => ['\'', '"']
                .into_iter()
                .find_map(|quote| self.text.strip_prefix(quote)?.strip_suffix(quote))?,
            _ => return None,
        };
        match Template::parse_for(text, TemplateUse::Access).ok()?.parts() {
            [TemplatePart::Value(placeholder)] => Some(placeholder.clone()),
            _ => None,
        }
    }
}

impl SqlDialect {
    /// All parts of the query, in order. Quotes and comments that are not closed end with the query.
    pub(super) fn tokens(self, query: &str) -> Vec<SqlToken<'_>> {
        let mut tokens = Vec::<SqlToken<'_>>::new();
        let mut rest = query;
        while let Some(first) = rest.chars().next() {
            let follows_e = tokens.last().is_some_and(|last| last.is(&["e"]));
            let (kind, length) = self.next_token(first, rest, follows_e);
            let start = query.len() - rest.len();
            let (text, after) = rest.split_at(length);
            rest = after;
            tokens.push(SqlToken { kind, text, start });
        }
        tokens
    }

    /// The kind and the length of the token at the start of the text. `follows_e` marks PostgreSQL's `E'…'`, which has escapes.
    fn next_token(self, first: char, text: &str, follows_e: bool) -> (SqlTokenKind, usize) {
        let is_mysql = self == Self::MySql;
        if let Some(length) = self
            .line_comment_length(text)
            .or_else(|| self.block_comment_length(text))
        {
            return (SqlTokenKind::Comment, length);
        }
        match first {
            '\'' => (SqlTokenKind::Quoted, quoted_length(text, first, is_mysql || follows_e)),
            '"' => (SqlTokenKind::Quoted, quoted_length(text, first, is_mysql)),
            '`' if is_mysql => (SqlTokenKind::Quoted, quoted_length(text, first, false)),
            '$' => match (placeholder_length(text), dollar_quoted_length(text)) {
                (Some(length), _) => (SqlTokenKind::Placeholder, length),
                (None, Some(length)) if !is_mysql => (SqlTokenKind::Quoted, length),
                _ => (SqlTokenKind::Symbol, 1),
            },
            _ if first.is_ascii_whitespace() => (SqlTokenKind::Space, 1),
            _ if is_in_word(first) => (SqlTokenKind::Word, word_length(text)),
            _ => (SqlTokenKind::Symbol, 1),
        }
    }

    fn line_comment_length(self, text: &str) -> Option<usize> {
        let is_mysql = self == Self::MySql;
        let is_comment = match text.strip_prefix("--") {
            // MySQL needs a space after the dashes, because `1--1` is a subtraction there.
            Some(after) => !is_mysql || !after.starts_with(|next: char| next > ' '),
            None => is_mysql && text.starts_with('#'),
        };
        if !is_comment {
            return None;
        }
        let end = if is_mysql {
            text.find('\n')
        } else {
            text.find(['\n', '\r'])
        };
        Some(end.unwrap_or(text.len()))
    }

    fn block_comment_length(self, text: &str) -> Option<usize> {
        let is_mysql = self == Self::MySql;
        let mut rest = text.strip_prefix("/*")?.as_bytes();
        // MySQL and MariaDB run the text in `/*! … */` and `/*M! … */`.
        if is_mysql && (rest.starts_with(b"!") || rest.starts_with(b"M!")) {
            return None;
        }
        let mut depth = 1_usize;
        while depth > 0 {
            rest = match rest {
                [] => break,
                [b'*', b'/', after @ ..] => {
                    depth -= 1;
                    after
                }
                [b'/', b'*', after @ ..] if !is_mysql => {
                    depth += 1;
                    after
                }
                [_, after @ ..] => after,
            };
        }
        Some(text.len() - rest.len())
    }
}

fn is_in_word(character: char) -> bool {
    character.is_ascii_alphanumeric() || character == '_' || !character.is_ascii()
}

/// Names can contain dollar signs.
fn word_length(text: &str) -> usize {
    let is_end = |(at, next): &(usize, char)| match next {
        '$' => text.get(*at..).is_some_and(|rest| rest.starts_with("${")),
        _ => !is_in_word(*next),
    };
    text.char_indices().find(is_end).map_or(text.len(), |(at, _)| at)
}

fn quoted_length(text: &str, quote: char, has_escapes: bool) -> usize {
    let mut characters = text.char_indices().skip(1).peekable();
    while let Some((at, character)) = characters.next() {
        if character == '\\' && has_escapes {
            characters.next();
        } else if character == quote && characters.next_if(|(_, next)| *next == quote).is_none() {
            return at + 1;
        }
    }
    text.len()
}

fn placeholder_length(text: &str) -> Option<usize> {
    let rest = text.strip_prefix("${")?;
    let after = rest.trim_start_matches(|next: char| next.is_ascii_alphanumeric() || "._$".contains(next));
    after.strip_prefix('}').map(|after| text.len() - after.len())
}

/// The length of `$$…$$` or `$tag$…$tag$`.
fn dollar_quoted_length(text: &str) -> Option<usize> {
    let tag = text.strip_prefix('$')?;
    let inner = tag.trim_start_matches(is_in_word).strip_prefix('$')?;
    let (quote, _) = text.split_at(text.len() - inner.len());
    let after = inner.split_once(quote).map_or("", |(_, after)| after);
    Some(text.len() - after.len())
}
