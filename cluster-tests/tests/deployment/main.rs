//! Tests of everything in `deploy/`, and of upgrades.

mod connected_clients;
mod containers; // the guide, compose, the Debian package and Kubernetes
mod mixed_upgrade;
mod monitoring;
mod upgrade;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
