//! Users of other programs: recognises their files by content, and reads them.

mod document;
mod dynamic_security;
mod emqx_4;
mod entry;
mod letter_case;
mod password_file;
mod programs;
mod rabbitmq;
mod roles;

pub use self::entry::{ForeignEntry, ForeignUser};
pub use self::programs::ForeignFormat;
pub(crate) use self::programs::{recognise, refuse_binary};

#[cfg(test)]
mod tests;
