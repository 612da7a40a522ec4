//! The domain of Portcullis: credentials, chains, rules, settings fields and password hashes.

pub mod auth;
pub mod fields;
pub mod hash;
pub mod tasks;
pub mod text;
