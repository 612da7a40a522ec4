//! Why the file of another program cannot be read at all.

use std::io;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{why}")]
pub struct ForeignFileError {
    /// The rest of a sentence about the file, such as "is YAML". The text never quotes a password or a hash.
    pub why: String,
}

impl ForeignFileError {
    pub(super) fn new(why: impl Into<String>) -> Self {
        Self { why: why.into() }
    }
}

impl From<io::Error> for ForeignFileError {
    fn from(error: io::Error) -> Self {
        Self::new(format!("cannot be read to its end: {error}"))
    }
}
