//! The configuration of a node, from a file and environment variables.

mod check;
mod load;
mod settings;

pub use self::load::{DEFAULT_FILE, LoadError, load};
pub use self::settings::{NodeSettings, REFERENCE, Settings};
