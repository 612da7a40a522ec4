//! The nodes as one cluster: formation, membership, writes through the leader, freshness of reads, and the status of all nodes.
//!
//! # Decisions
//!
//! - **One entry for each command.** The leader gathers the waiting commands while a group is committed, and hands them
//!   to openraft together. So they share syncs and messages, and a revision still names one change.
//! - **Staleness is measured** with the node's monotonic clock since it last heard of a quorum through the leader. Wall
//!   clocks play no part. A learner adds the leader's staleness to its own instead of asking a quorum
//!   (`cluster/reads/freshness.rs`). The leader knows when each node was last confirmed, which bounds receipts
//!   (`cluster/reads/silences.rs`).
//! - **A majority outvotes a clock.** All code reads one `NodeClock` (`cluster/clock.rs`), so none has to handle a
//!   single wrong clock. Code that deletes what has expired asks `is_doubtful` first. After a jump or a start, brokers
//!   check all their clients (`login/clock_jumps.rs`).
//! - **Timeouts follow the distance.** The reports measure each round trip, and requests that need a quorum get that
//!   much more time (`cluster/status/links.rs`). Only the election timeout is a setting.
//! - **A leader must be callable.** openraft silences a leader that has lost its quorum. One that keeps it, although no
//!   majority can call it, hands over to a voter that is connected both ways (`cluster/writes/best_leader.rs`).
//! - **The process at a member's address is that member.** Each call names its process, and an unknown one is called
//!   back. So a copy of a running node is refused, and a move needs no step (`cluster/clones`).
//! - **Pinned keys instead of a CA.** The Raft membership holds the key of each node. The key of a CA would be on every
//!   node, so a removed node could still issue certificates.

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
