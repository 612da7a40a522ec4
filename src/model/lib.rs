//! The domain of Portcullis: credentials, chains, rules and settings fields.

pub mod auth;
pub mod fields;
pub mod tasks;
pub mod text;
