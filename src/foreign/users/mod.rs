//! Users of other programs: recognises their files by content, and reads them.

mod document;
mod dynamic_security;
mod emqx_4;
mod entry;
mod error;
mod further_fields;
mod hivemq;
mod letter_case;
mod password_file;
mod programs;
mod rabbitmq;
mod rabbitmq_rows;
mod roles;

pub(crate) use self::document::MAX_DOCUMENT_BYTES;
pub(crate) use self::dynamic_security::{LaterFiles, read_dynamic_security};
pub use self::entry::{ForeignEntry, ForeignUser};
pub use self::error::ForeignFileError;
pub use self::programs::{ForeignFormat, recognise, refuse_binary};
pub(crate) use self::rabbitmq_rows::{RabbitPermission, RabbitUser};
pub(crate) use self::roles::DefaultAccess;

#[cfg(test)]
mod tests;
