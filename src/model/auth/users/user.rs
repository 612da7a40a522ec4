//! Built-in users, and the ports through which authenticators read them and replace their hashes.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::user_fields::UserRecord;
use crate::auth::authenticator::AuthenticatorKey;
use crate::auth::clock::Timestamp;
use crate::auth::logins::reason::Reason;
use crate::auth::secrets::Secret;

/// A user of a certificate authenticator has this in place of a password hash, followed by its pin if it has one.
pub const CERTIFICATE_RECORD: &str = "$certificate$";

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct UserKey {
    /// `global` or a listener's id.
    pub chain: String,
    /// The authenticator's id, and for a user of a namespace a slash and its name.
    pub authenticator: String,
    /// User name or client ID. Case matters.
    pub user_id: String,
}

impl UserRecord {
    /// Why the user may do nothing at this time.
    pub fn blocked(&self, now: Timestamp) -> Option<Reason> {
        if self.disabled {
            return Some(Reason::UserDisabled);
        }
        if self.expires_at.is_some_and(|end| end <= now) {
            return Some(Reason::CredentialExpired);
        }
        None
    }
}

/// The port to the users, which are held in memory. Never blocks.
pub trait UserDirectory: Send + Sync {
    fn user(&self, chain: &str, authenticator: &str, user_id: &str) -> Option<Arc<UserRecord>>;

    /// Can be faster than [`Self::user`], because it need not decode the record.
    fn has_user(&self, chain: &str, authenticator: &str, user_id: &str) -> bool {
        self.user(chain, authenticator, user_id).is_some()
    }

    /// The revision of the last change of an authenticator; 0 if it is not stored.
    fn authenticator_revision(&self, _key: &AuthenticatorKey) -> u64 {
        0
    }

    /// Whether an authenticator, or one of its namespaces, has any user.
    fn has_users(&self, _chain: &str, _owner: &str) -> bool {
        false
    }

    /// Whether an authenticator has users in any namespace.
    fn has_namespaces(&self, _chain: &str, _authenticator: &str) -> bool {
        false
    }

    /// Whether this cluster is a site, and has the chain from its centre.
    fn is_copied(&self, _chain: &str) -> bool {
        false
    }

    /// Whether a login can name a user of this authenticator that only the centre has.
    fn lacks_users(&self, _chain: &str, _authenticator: &str) -> bool {
        false
    }

    /// Whether one of those users can be pinned to a certificate, which then needs no CA.
    fn lacks_pins(&self, chain: &str, authenticator: &str) -> bool {
        self.lacks_users(chain, authenticator)
    }

    /// The IDs of up to `count` users of an authenticator: an arbitrary choice, but the same on every node. Can take milliseconds.
    fn sample(&self, _chain: &str, _authenticator: &str, _count: usize) -> Vec<String> {
        Vec::new()
    }
}

/// The port that replaces weak password hashes after a login.
pub trait Rehasher: Send + Sync {
    /// Queues a user whose password was right. Never blocks. May drop the request, because the next login repeats it. `revision` is that of the
    /// verified record: if the user has changed since, nothing is replaced.
    fn offer(&self, user: UserKey, revision: u64, password: &Secret);
}
