//! Nodes that have run for a long time: with new keys, full tables, wrong clocks and expired certificates.

mod announcements;
mod clocks;
mod data_keys;
mod fixture;
mod hourly;
mod login_table;
mod peer_certificates;
mod restore;
mod routine;
mod secret_files;
mod site;
mod tables;
mod timer_list;
mod timers;
