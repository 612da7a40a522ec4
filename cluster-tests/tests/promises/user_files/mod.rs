//! Imports, exports and bootstrap files.

pub(crate) mod bootstrap;
pub(crate) mod continued_import;
pub(crate) mod export;
pub(crate) mod export_round_trip;
pub(crate) mod import;
pub(crate) mod import_behind_proxy;
pub(crate) mod interrupted_import;
pub(crate) mod other_programs;
