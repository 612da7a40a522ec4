//! `portcullis migrate`.

pub(crate) mod migrate_applies;
pub(crate) mod migrate_emqx;
pub(crate) mod migrate_emqx_sources;
pub(crate) mod migrate_go_auth;
pub(crate) mod migrate_tables;
