//! Consensus. Only this module uses openraft.
//!
//! # Decisions
//!
//! - **openraft is pinned.** Its types are part of our stored formats, so tests pin their bytes, and the messages
//!   between nodes have types of our own (`raft/messages.rs`). Its own storage tests run against our storage.
//! - **Elections wait for the disks.** A node takes no part in a pre-vote while it or its voters save a vote
//!   (`raft/pre_votes.rs`), so no setting has to fit the slowest disk. Entries get the time of three syncs more (`raft/timeouts.rs`).

mod commit_notices;
mod compaction;
mod elections;
mod error;
mod handle;
mod log_store;
mod lost_entries;
mod membership;
mod messages;
mod network;
mod partial_snapshot;
mod pipeline;
mod pre_votes;
mod proposals;
mod quorum;
mod receiver;
mod replication;
pub mod restore;
mod rollback;
mod settings;
mod snapshots;
mod state_machine;
mod status;
#[cfg(test)]
mod tests;
mod timeouts;
mod types;
mod watchdog;

pub use self::error::ProposeError;
pub use self::handle::{Handle, SnapshotTaken};
pub(crate) use self::lost_entries::IF_CLONE;
pub use self::lost_entries::LostEntries;
pub use self::membership::VoterChange;
pub use self::network::REPEATING_LOG_TARGETS;
pub use self::partial_snapshot::SnapshotProgress;
pub use self::proposals::CommittedProposal;
pub use self::settings::Settings;
pub use self::status::{Member, Membership, Status};
pub(crate) use self::types::invalid_data;
pub use self::types::{decode, encode};
