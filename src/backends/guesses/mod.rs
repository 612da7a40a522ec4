//! Limits how many wrong passwords are checked for a name and for an address, over all nodes and without a write to the log.
//!
//! An attempt goes through three steps:
//!
//! 1. `visit` finds out whether each authenticator has seen the client before, and `claims` chooses the budgets that it draws on.
//! 2. `admission` reserves a guess in each of them, or says where the login must end.
//! 3. `reservation` counts the guess where an authenticator has compared the password, and releases the other reservations.
//!
//! `docs/guesses.md` lists what the limits cannot do. Two further limits are known. A lock can reveal that a user exists if several
//! authenticators check its name. A query that matches either the user name or the client ID is limited by the user name only.
//!
//! The memory is at most 100 MiB: 68 for known clients, 24 for names, 4 for addresses and 4 for the events that other nodes copy.

mod addresses;
mod admission;
mod attempt;
mod budget;
mod budget_key;
mod budgets;
mod claims;
mod copies;
mod known;
mod limiter;
mod reservation;
mod steady_clock;
mod tables;
mod tags;
#[cfg(test)]
mod tests;
mod visit;

pub use self::addresses::{LimitedAddress, limited_network};
pub use self::attempt::{Attempt, AttemptResult, LinkAnswer, LinkName};
pub use self::budgets::NameLock;
pub use self::copies::GuessCopies;
pub use self::limiter::{GuessCounts, GuessLimiter};
pub use self::reservation::GuessReservation;
