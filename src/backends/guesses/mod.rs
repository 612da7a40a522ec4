//! Limits how many wrong passwords are checked for a name and for an address, over all nodes and without a write to the log.
//!
//! The memory is at most 64 MiB: 34 for known clients, 24 for names, 2 for addresses and 3 for the events that other nodes copy.

mod addresses;
mod budgets;
mod copies;
mod known;
mod limiter;
mod tables;
mod tags;
#[cfg(test)]
mod tests;

pub use self::budgets::NameLock;
pub use self::limiter::{Attempt, AttemptResult, GuessCounts, GuessLimiter, Ticket};
