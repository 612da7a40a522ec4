//! The nodes as one cluster: formation, membership, writes through the leader, freshness of reads, and the status of all nodes.

// The futures of the gRPC services nest deeper than the default allows.
#![recursion_limit = "256"]

mod admission;
mod background;
mod backup;
mod best_leader;
mod broadcast;
mod bulk_writes;
mod caller;
mod centre_line;
mod ciphertexts;
mod clock;
mod clones;
mod disk_space;
mod error;
mod forward;
mod fresh_reports;
mod freshness;
mod handle;
mod init;
mod initial_nodes;
mod join;
mod join_address;
mod join_secrets;
mod key_ring;
mod key_rotation;
mod leader;
mod learners;
mod links;
mod membership;
mod missed_members;
pub mod net;
mod next_leader;
mod no_services;
mod obstacles;
mod own_member;
mod own_report;
mod peer_port;
pub mod raft;
mod readiness;
mod reads;
mod reports;
pub mod request;
mod revocation;
mod root_keys;
mod service;
mod settings;
mod silences;
#[cfg(test)]
mod tests;
mod verdict;
mod voter_count;
pub mod wire;

pub use portcullis_client::pb::peer::v1::{
    BulkReport, CacheCursor, ClonedNode, ImportRepetition, ImportReport, ImportState, NodeReport,
};
pub use portcullis_client::pb::v1::{Hashing, NodeRole};

pub use self::background::blocking_io;
pub use self::broadcast::NodeServices;
pub use self::centre_line::{CentreLine, LineError};
pub use self::clock::NodeClock;
pub use self::clones::Original;
pub use self::error::{ClusterError, LOST_MAJORITY_ADVICE, ReadError};
pub use self::handle::{Cluster, NodeAddresses, NodeSecrets};
pub use self::init::FIRST_ADMIN_KEY_FILE;
pub use self::join::JoinOutcome;
pub use self::join_address::outdate_join_address;
pub use self::join_secrets::{JoinSecrets, TokenAuthor, TokenUse};
pub use self::key_ring::RootKeyRotation;
pub use self::membership::MAX_MEMBERS;
pub use self::no_services::NoServices;
pub use self::peer_port::peer_server;
pub use self::reads::{Freshness, ReadRequirement};
pub use self::reports::NodeStatus;
pub use self::request::{NodeRequest, NodeResponse, TypedRequest};
pub use self::root_keys::{RootKeys, SecretsSettings};
pub use self::settings::Settings;
pub use self::silences::Silences;
pub use self::voter_count::VoterCount;
