//! Brokers and proxies, configured with the lines from their pages of the manual.

mod binary_passwords;
mod contracts;
mod disconnects;
mod dynamic_security;
mod fleets;
mod follow_emqx;
mod identities;
mod manual;
mod migrate;
mod migrate_services;
mod more_programs;
mod mosquitto;
mod mosquitto_lists;
mod mosquitto_logins;
mod mosquitto_matcher;
mod mosquitto_reloads;
mod mosquitto_sessions;
mod mqtt;
mod port;
mod proxies;
mod queue_owners;
mod refusals;
mod rule_sources;
mod setup;
mod tickets;
mod transports;
