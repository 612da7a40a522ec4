//! How releases 0.1.0 and 0.2.0 tell who a client is: by a grant from its login, or else by a guess from its names.
//!
//! A cluster works in this way until it is finalised to the version with tickets. Clients that are connected then have no ticket and no
//! remembered login, so the guess stays in force for a while, and a grant for as long as it is used.

mod grants;
mod guess;
mod remember;

pub(crate) use self::grants::Grants;
pub(crate) use self::guess::{granted, guess, is_guess_in_force};
pub(crate) use self::remember::remember;
