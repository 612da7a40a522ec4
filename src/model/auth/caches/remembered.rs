//! Remembered logins as nodes send them to each other, and save them.

use serde::{Deserialize, Serialize};

use super::shared_cache::CacheTag;
use crate::auth::clock::Timestamp;

/// Identifies a remembered login. Each part is a digest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LoginEntryKey {
    /// The user name, the client ID and the namespace.
    pub names: CacheTag,
    /// The API key that has asked for the login.
    pub operator: u64,
    /// Tells different clients with the same names apart.
    pub client: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoginEntry {
    pub key: LoginEntryKey,
    #[serde(with = "serde_bytes")]
    pub bytes: Vec<u8>,
    pub written_at: Timestamp,
    pub kept_until: Timestamp,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoginPage {
    pub entries: Vec<LoginEntry>,
    /// The position at which the next page begins.
    pub next: u64,
    pub has_more: bool,
}

/// How far a node has copied the remembered logins of another.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoginCursor {
    /// The key of the tickets that the asking node has. A node with another key sends nothing.
    pub key_id: String,
    /// Identifies the other node's process. Positions begin at 0 again after a restart.
    pub run: u64,
    pub position: u64,
    /// The asking node no longer needs what the other one has copied from third nodes.
    pub has_copies: bool,
}
