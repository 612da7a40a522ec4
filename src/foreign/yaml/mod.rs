//! The YAML of `apply`: reads it with the line of each value, and writes it.

mod read;
mod tabs;
#[cfg(test)]
mod tests;
mod write;

pub use self::read::{Document, FoundLine, YamlError, read};
pub use self::write::write;
