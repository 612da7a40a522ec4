//! Brokers and proxies, configured with the lines from `docs/brokers.md`.

mod contracts;
mod more_programs;
mod mosquitto;
mod mqtt;
mod port;
mod proxies;
mod setup;
