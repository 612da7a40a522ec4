//! The commands about the whole cluster: its nodes, status, settings, keys, audit log and backups.

pub(super) mod audit;
pub(super) mod backup;
pub(super) mod doctor;
pub(super) mod nodes;
pub(super) mod secrets;
pub(super) mod settings;
pub(super) mod status;
