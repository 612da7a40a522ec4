//! Nodes that have run for a long time: with new keys, full tables, wrong clocks and expired certificates.

mod clocks;
mod data_keys;
mod fixture;
mod login_table;
mod peer_certificates;
mod restore;
mod routine;
mod secret_files;
