//! Brokers and proxies, configured with the lines from `proto/README.md`.

mod contracts;
mod more_programs;
mod mosquitto;
mod mqtt;
mod port;
mod proxies;
mod setup;
