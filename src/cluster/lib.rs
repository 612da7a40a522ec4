//! The nodes as one cluster: formation, membership, writes through the leader, freshness of reads, and the status of all nodes.

// The futures of the gRPC services nest deeper than the default allows.
#![recursion_limit = "256"]

mod background;
mod backup;
mod centre_line;
mod clock;
mod clones;
mod error;
mod handle;
mod keys;
mod membership;
pub mod net;
mod peers;
pub mod raft;
mod reads;
pub mod request;
mod settings;
mod status;
#[cfg(test)]
mod tests;
pub mod wire;
mod writes;

pub use portcullis_client::pb::peer::v1::{
    BulkReport, CacheCursor, ClonedNode, ImportRepetition, ImportReport, ImportState, NodeReport,
};
pub use portcullis_client::pb::v1::{Hashing, NodeRole};

pub use self::background::blocking_io;
pub use self::centre_line::{CentreLine, LineError};
pub use self::clock::NodeClock;
pub use self::clones::Original;
pub use self::error::{ClusterError, LOST_MAJORITY_ADVICE, ReadError};
pub use self::handle::{Cluster, NodeAddresses, NodeSecrets};
pub use self::request::{NodeRequest, NodeResponse, TypedRequest};
pub use self::settings::Settings;
pub use crate::keys::key_ring::RootKeyRotation;
pub use crate::keys::root_keys::{RootKeys, SecretsSettings};
pub use crate::membership::changes::MAX_MEMBERS;
pub use crate::membership::init::FIRST_ADMIN_KEY_FILE;
pub use crate::membership::join::JoinOutcome;
pub use crate::membership::join_address::outdate_join_address;
pub use crate::membership::join_secrets::{JoinSecrets, TokenAuthor, TokenUse};
pub use crate::peers::broadcast::NodeServices;
pub use crate::peers::no_services::NoServices;
pub use crate::peers::peer_port::peer_server;
pub use crate::reads::requirement::{Freshness, ReadRequirement};
pub use crate::reads::silences::Silences;
pub use crate::status::reports::NodeStatus;
pub use crate::status::voter_count::VoterCount;
