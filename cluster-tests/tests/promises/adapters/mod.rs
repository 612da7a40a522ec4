//! Brokers and proxies, configured with the lines from `docs/brokers.md`.

mod contracts;
mod more_programs;
mod mosquitto;
mod mosquitto_logins;
mod mqtt;
mod port;
mod proxies;
mod setup;
