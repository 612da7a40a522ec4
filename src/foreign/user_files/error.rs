//! Why a file of users is not read to its end.

use portcullis_model::fields::Violation;

use crate::users::ForeignFileError;

#[derive(Debug)]
pub enum UserFileError {
    /// The file, or the choice of its columns, is wrong.
    Invalid(Vec<Violation>),
    /// The header is missing or has faults. Choosing the meanings of its columns can help.
    Header(Vec<Violation>),
    /// `limit` is in bytes.
    TooLarge { what: String, limit: usize },
    /// The sink takes no more rows, and knows why.
    Stopped,
}

impl UserFileError {
    pub(super) fn invalid(field: &str, why: impl Into<String>) -> Self {
        Self::Invalid(vec![Violation::new(field, why)])
    }

    pub(super) fn unless_empty(violations: Vec<Violation>) -> Result<(), Self> {
        if violations.is_empty() {
            return Ok(());
        }
        Err(Self::Invalid(violations))
    }
}

impl From<ForeignFileError> for UserFileError {
    fn from(error: ForeignFileError) -> Self {
        Self::invalid("data", error.why)
    }
}
