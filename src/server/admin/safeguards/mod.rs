//! Finds out where a change has less effect than it seems, or more. Every interface passes these warnings on, and computes none.
//!
//! A change that closes access has a *claim*, such as "these users are refused". The write checks its claim, and returns each
//! exception as a warning. A receipt checks the same claim again, with the same code.
//! A claim is judged as if every other ban, disabling, expiry and overlap had ended, because lifting one of those warns of nothing.
//!
//! All other changes have *consequences*, which follow from their commands. A preview returns them for a confirmation.

pub(crate) mod ban_subjects;
mod bans;
mod check;
mod claims;
mod configuration;
mod consequence;
pub(super) mod deletions;
mod gap;
mod groups;
mod passwords;
mod quarantine_members;
mod quarantines;
pub(crate) mod service;
mod sites;
mod writes;

pub(super) use self::check::UserCheck;
pub(super) use self::claims::claim_for;
pub use self::consequence::Consequence;
pub(super) use self::writes::{UserWrite, fields_of};
