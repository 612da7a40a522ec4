//! The authenticators, rules and settings as a whole: dumps them, and applies a declared state.

mod apply;
mod authenticators;
mod dump;
mod plan;
mod rules;
pub(crate) mod service;
mod sign_in;
mod sites;

pub use self::apply::{DeclaredChain, DeclaredState};
pub use self::dump::DumpedChain;
