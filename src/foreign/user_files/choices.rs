//! What the operator has said about the columns of a file.

use std::collections::BTreeMap;
use std::fmt;

use portcullis_model::fields::Violation;
use portcullis_model::text::DateOrder;

use super::columns::{Column, shown, simplified};
use super::error::UserFileError;

/// An operator can choose the meanings of this many columns, and a preview lists as many.
pub(super) const MAX_CHOSEN_COLUMNS: usize = 64;
const MAX_MEANING_BYTES: usize = 256;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Meaning {
    Field(Column),
    /// The column has the values of the attribute with this name.
    Attribute(String),
    Ignored,
}

impl Meaning {
    fn parse(column: &str, text: &str) -> Option<Self> {
        if let Some(name) = text.strip_prefix("attribute:").map(str::trim) {
            return (!name.is_empty()).then(|| Self::Attribute(name.to_owned()));
        }
        if date_order(text).is_some() {
            return Some(Self::Field(Column::ExpiresAt));
        }
        Some(match simplified(text).as_str() {
            "attribute" => Self::Attribute(attribute_name(column)),
            "ignore" | "nothing" => Self::Ignored,
            "name" => Self::Field(Column::UserId),
            "clientid" => Self::Field(Column::ClientId),
            "group" => Self::Field(Column::Groups),
            "tenant" => Self::Field(Column::Namespace),
            other => Self::Field(Column::of(other)?),
        })
    }
}

fn date_order(meaning: &str) -> Option<DateOrder> {
    match simplified(meaning).as_str() {
        "expiresat:dayfirst" => Some(DateOrder::DayFirst),
        "expiresat:monthfirst" => Some(DateOrder::MonthFirst),
        _ => None,
    }
}

impl fmt::Display for Meaning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Field(column) => f.write_str(column.name()),
            Self::Attribute(name) => write!(f, "attribute:{name}"),
            Self::Ignored => f.write_str("ignore"),
        }
    }
}

/// The name of the attribute in a column: `Serial No.` has `serial_no`.
pub fn attribute_name(column: &str) -> String {
    let words = column.split(|letter: char| !letter.is_alphanumeric());
    let words: Vec<_> = words.filter(|word| !word.is_empty()).collect();
    words.join("_").to_lowercase()
}

#[derive(Clone, Debug, Default)]
pub struct ColumnChoices {
    /// The meanings by the [`simplified`] names of their columns.
    chosen: BTreeMap<String, ChosenColumn>,
    /// Unknown columns are read as they are guessed.
    pub guesses: bool,
    /// The file needs no column for passwords.
    pub passwords_are_optional: bool,
    /// No column is guessed to have the passwords.
    pub generates_passwords: bool,
    /// The operator has named the algorithm of the file's hashes.
    pub has_algorithm: bool,
    pub(super) date_order: Option<DateOrder>,
}

#[derive(Clone, Debug)]
struct ChosenColumn {
    name: String,
    meaning: Meaning,
}

impl ColumnChoices {
    pub fn new(meanings: &BTreeMap<String, String>) -> Result<Self, UserFileError> {
        if meanings.len() > MAX_CHOSEN_COLUMNS {
            return Err(UserFileError::invalid(
                "columns",
                format!("must be at most {MAX_CHOSEN_COLUMNS}"),
            ));
        }
        let mut choices = Self::default();
        let mut violations = Vec::new();
        for (name, text) in meanings {
            let meaning = Meaning::parse(name, text);
            let Some(meaning) = meaning.filter(|_| text.len() <= MAX_MEANING_BYTES) else {
                let why = format!(
                    "has an unknown meaning for {}. Write `user_id`, `password`, `groups`, `client_id`, `expires_at`, \
                     `enabled`, `disabled`, `attribute`, `attribute:NAME` or `ignore`",
                    shown(name)
                );
                violations.push(Violation::new("columns", why));
                continue;
            };
            choices.date_order = choices.date_order.or(date_order(text));
            let name = name.clone();
            choices.chosen.insert(simplified(&name), ChosenColumn { name, meaning });
        }
        UserFileError::unless_empty(violations)?;
        Ok(choices)
    }

    /// The meaning of the column with this [`simplified`] name.
    pub(super) fn of(&self, simple: &str) -> Option<&Meaning> {
        self.chosen.get(simple).map(|column| &column.meaning)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.chosen.is_empty()
    }

    /// The chosen columns that a header with these [`simplified`] names lacks.
    pub(super) fn missing_in<'a>(&'a self, header: &'a [String]) -> impl Iterator<Item = &'a str> {
        let missing = self.chosen.iter().filter(|(simple, _)| !header.contains(simple));
        missing.map(|(_, column)| column.name.as_str())
    }
}
