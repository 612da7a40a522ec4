//! What a centre knows of its sites: their tokens, their machines and their scopes.

pub(super) mod advice;
pub(super) mod contacts;
pub(crate) mod machines;
pub(crate) mod service;
pub(crate) mod tokens;
pub(super) mod waiting;
