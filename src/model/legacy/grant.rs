//! What releases 0.1.0 and 0.2.0 remember of a login.

use serde::{Deserialize, Serialize};

use crate::auth::{AclRule, Timestamp};

/// What a login has established about a client's permissions. Nodes keep it for brokers that ask later without the password.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Grant {
    /// The client is this built-in user.
    User { authenticator: String, user_id: String },
    /// A token or an external backend has given the client these rules.
    Rules {
        is_superuser: bool,
        acl: Vec<AclRule>,
        expires_at: Option<Timestamp>,
    },
}

impl Grant {
    /// The approximate size in memory.
    pub fn bytes(&self) -> usize {
        match self {
            Self::User { authenticator, user_id } => authenticator.len() + user_id.len(),
            Self::Rules { acl, .. } => acl.iter().map(|rule| size_of::<AclRule>() + rule.topic.len()).sum(),
        }
    }
}
