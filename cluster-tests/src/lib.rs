//! Test harness: node processes, fault proxies, databases and browsers.

pub mod auth_server; // an HTTP authentication server
pub mod authority; // certificates for tests
pub mod browser; // a real browser
pub mod calls; // short forms of gRPC calls
pub mod clock; // another date for a node
pub mod cluster; // a cluster of node processes
pub mod collector; // an OpenTelemetry collector
pub mod command_line; // commands against a cluster
pub mod conformance; // tests that every backend with password hashes must pass
pub mod device; // an MQTT device that behaves as client libraries do
pub mod guesses;
pub mod http; // the HTTP client that calls a node
pub mod journal_fault; // disk faults for the journal
pub mod jwks_server; // a server for JSON Web Key Sets
pub mod line;
pub mod load; // background writes during faults
pub mod manual; // the pages of the manual
pub mod mqtt; // a small MQTT client
pub mod needs; // which test needs which program
pub mod other_version; // requests of a node with another version
pub mod ports; // free ports
pub mod power_cut; // a disk that drops what was not synced
pub mod process; // one node process
pub mod program; // the program under test
pub mod proxy; // a TCP proxy with faults
pub mod regions;
pub mod scram; // a SCRAM client
pub mod servers; // databases and directories for backends
mod shim; // compiles the preloaded libraries
pub mod site_line; // the line from a site to its centre
pub mod slow_disk; // a disk whose syncs take long
pub mod small_disk; // a small disk to fill
pub mod token_fixtures; // keys and tokens made by other implementations
pub mod wait; // waiting with a timeout

pub use self::cluster::{Cluster, Options};
pub use self::process::isolated_command;
pub use self::wait::{TIMEOUT, let_pass, wait_at_most, wait_for, wait_for_page};
