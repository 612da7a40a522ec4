//! Imports users from an uploaded file.

mod choices;
pub(crate) mod pages;
mod preview;
