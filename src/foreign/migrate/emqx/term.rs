//! Erlang terms, and their external format. No length is trusted before its bytes are there.

use std::fmt;

use anyhow::{Context as _, bail, ensure};

use super::cursor::MAX_DEPTH;

const VERSION: u8 = 131;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Term {
    Atom(String),
    Integer(i64),
    Bytes(Vec<u8>),
    Tuple(Vec<Self>),
    List(Vec<Self>),
    /// A map, a float or something else that no converted column has.
    Other,
}

impl Term {
    pub(super) fn atom(&self) -> Option<&str> {
        if let Self::Atom(name) = self { Some(name) } else { None }
    }

    pub(super) const fn integer(&self) -> Option<i64> {
        if let Self::Integer(number) = self {
            Some(*number)
        } else {
            None
        }
    }

    pub(super) fn bytes(&self) -> Option<&[u8]> {
        if let Self::Bytes(bytes) = self {
            Some(bytes)
        } else {
            None
        }
    }

    /// Empty for other terms.
    pub(super) fn tuple(&self) -> &[Self] {
        if let Self::Tuple(items) = self { items } else { &[] }
    }

    pub(super) fn list(&self) -> Option<&[Self]> {
        if let Self::List(items) = self {
            Some(items)
        } else {
            None
        }
    }

    /// A binary in UTF-8, or a list of characters.
    pub(super) fn text(&self) -> Option<String> {
        match self {
            Self::Bytes(bytes) => String::from_utf8(bytes.clone()).ok(),
            _ => self
                .list()?
                .iter()
                .map(|item| char::from_u32(item.integer()?.try_into().ok()?))
                .collect(),
        }
    }
}

/// As in `acl.conf`.
impl fmt::Display for Term {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let joined = |items: &[Self]| items.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
        match self {
            Self::Atom(name) => f.write_str(name),
            Self::Integer(number) => number.fmt(f),
            Self::Bytes(bytes) => write!(f, "\"{}\"", String::from_utf8_lossy(bytes)),
            Self::Tuple(items) => write!(f, "{{{}}}", joined(items)),
            Self::List(items) => match self
                .text()
                .filter(|text| !text.is_empty() && !text.contains(char::is_control))
            {
                Some(text) => write!(f, "\"{text}\""),
                None => write!(f, "[{}]", joined(items)),
            },
            Self::Other => f.write_str("…"),
        }
    }
}

pub(super) fn decode(bytes: &[u8]) -> anyhow::Result<Term> {
    let mut input = Input(bytes.strip_prefix(&[VERSION]).context("a row is no Erlang term")?);
    let term = input.term(0)?;
    ensure!(input.0.is_empty(), "a row has bytes after its end");
    Ok(term)
}

struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    fn take(&mut self, length: usize) -> anyhow::Result<&'a [u8]> {
        self.0.split_off(..length).context("a row ends too early")
    }

    fn number(&mut self, bytes: usize) -> anyhow::Result<usize> {
        Ok(self
            .take(bytes)?
            .iter()
            .fold(0, |number, byte| number << 8 | usize::from(*byte)))
    }

    /// Bytes after their number, which has `width` bytes.
    fn counted(&mut self, width: usize) -> anyhow::Result<&'a [u8]> {
        let length = self.number(width)?;
        self.take(length)
    }

    fn items(&mut self, width: usize, each: usize, depth: usize) -> anyhow::Result<Vec<Term>> {
        (0..self.number(width)?.saturating_mul(each))
            .map(|_| self.term(depth + 1))
            .collect()
    }

    fn term(&mut self, depth: usize) -> anyhow::Result<Term> {
        ensure!(depth <= MAX_DEPTH, "a row is nested deeper than {MAX_DEPTH} levels");
        Ok(match self.number(1)? {
            97 => Term::Integer(self.number(1)?.try_into()?),
            98 => Term::Integer(i32::from_be_bytes(self.take(4)?.try_into()?).into()),
            tag @ (110 | 111) => {
                let length = self.number(if tag == 110 { 1 } else { 4 })?;
                let is_negative = self.number(1)? != 0;
                let size = self.take(length)?.iter().rev().fold(0_i64, |number, byte| {
                    number.saturating_mul(256).saturating_add((*byte).into())
                });
                Term::Integer(if is_negative { -size } else { size })
            }
            tag @ (100 | 115) => Term::Atom(
                self.counted(if tag == 100 { 2 } else { 1 })?
                    .iter()
                    .copied()
                    .map(char::from)
                    .collect(),
            ),
            tag @ (118 | 119) => {
                Term::Atom(String::from_utf8_lossy(self.counted(if tag == 118 { 2 } else { 1 })?).into_owned())
            }
            104 => Term::Tuple(self.items(1, 1, depth)?),
            105 => Term::Tuple(self.items(4, 1, depth)?),
            106 => Term::List(Vec::new()),
            107 => Term::List(
                self.counted(2)?
                    .iter()
                    .map(|byte| Term::Integer((*byte).into()))
                    .collect(),
            ),
            108 => {
                let items = self.items(4, 1, depth)?;
                if self.term(depth + 1)? == Term::List(Vec::new()) {
                    Term::List(items)
                } else {
                    Term::Other
                }
            }
            109 => Term::Bytes(self.counted(4)?.to_vec()),
            116 => self.items(4, 2, depth).map(|_| Term::Other)?,
            70 => self.take(8).map(|_| Term::Other)?,
            // A reference, as in a compiled regular expression: its node, its creation, and words of four bytes.
            90 => {
                let words = self.number(2)?;
                self.term(depth + 1)?;
                self.take(4 + 4 * words).map(|_| Term::Other)?
            }
            tag => bail!("a row has a term of the unknown type {tag}"),
        })
    }
}
