//! What all commands share to talk to a person or a script: input, output, help and errors.

pub(super) mod confirmation;
pub(super) mod error;
pub(super) mod help;
pub(super) mod hints;
pub(super) mod input;
pub(super) mod layout;
pub(super) mod output;
pub(super) mod output_file;
