//! Tests with real nodes and databases, one file per subject.
//!
//! Checks that need the same cluster share it in one test.

#![allow(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::unwrap_used,
    reason = "clippy.toml allows this in tests, but Clippy does not see that the functions of this crate belong to tests"
)]

mod accidents;
mod accounts;
mod adapters;
mod any_method;
mod apply;
mod audit;
mod authenticators;
mod authorization;
mod availability;
mod backends;
mod balancers;
mod benchmarks;
mod blocked_log;
mod bootstrap;
mod broker_recordings;
mod catch_up;
mod certificates;
mod chains;
mod cli;
mod client_ids;
mod clones;
mod closed_access;
mod cluster_settings;
mod cluster_status;
mod confirmations;
mod connections;
mod continued_import;
mod credential_cache;
mod disk_faults;
mod doctor;
mod emqx_paths;
mod emqx_recordings;
mod error_sizes;
mod example_load;
mod examples; // the programs in `examples`
mod explanations;
mod export;
mod export_round_trip;
mod failover;
mod fleets;
mod formation_errors;
mod full_disk;
mod guards;
mod guesses;
mod history;
mod http_tls;
mod import;
mod import_behind_proxy;
mod interrupted_import;
mod join;
mod join_address;
mod journal_faults;
mod json_api;
mod large_settings;
mod leavers;
mod linearizable;
mod load_balancer;
mod lost_leader;
mod manual;
mod migrate_applies;
mod migrate_emqx;
mod migrate_emqx_sources;
mod migrate_go_auth;
mod migrate_tables;
mod monitoring;
mod namespaces;
mod node_identity;
mod openid_providers;
mod other_programs;
mod overload;
mod page_access;
mod page_details;
mod partition;
mod peer_port;
mod permission_pages; // users, groups and the check of a topic
mod preconditions;
mod questions;
mod recovery;
mod regions;
mod rehash;
mod repeats;
mod reports;
mod request_id;
mod restored_revisions;
mod revocation;
mod revoked_clients;
mod rights;
mod roles;
mod scram_clients;
mod scram_keys;
mod scram_users;
mod secrets_at_rest;
mod service_calls;
mod shell;
mod shutdown;
mod sites;
mod snapshot_installs;
mod state_rebuild;
mod stored_secrets;
mod tenants;
mod terminal;
mod tickets;
mod tls_mistakes;
mod tokens;
mod traces;
mod user_status;
mod users;
mod years;
