//! The domain of Portcullis: credentials, chains, rules and settings fields.

pub mod auth;
pub mod fields;
mod legacy;
pub mod rule_limits; // how many permission rules a user or a chain can have
pub mod slices;
pub mod tasks;
pub mod text;
