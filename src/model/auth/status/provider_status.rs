//! The status that a running authenticator reports to operators.

use serde::{Deserialize, Serialize};

use super::metrics::MetricsSnapshot;
use crate::auth::authenticator::AuthenticatorKey;
use crate::auth::clock::Timestamp;
use crate::legacy::health::SentHealth;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ProviderStatus {
    Connected,
    /// The first connection is being made.
    Connecting,
    Disconnected,
    Disabled,
    /// The backend can be reached, but logins fail. Other nodes get it as part of a [`Health`].
    #[serde(skip)]
    Failing,
}

impl ProviderStatus {
    /// Whether the backend is disconnected or failing.
    pub const fn is_faulty(self) -> bool {
        matches!(self, Self::Disconnected | Self::Failing)
    }
}

/// A CA whose client certificates an authenticator admits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TrustedAuthority {
    pub subject: String,
    /// `None` if the certificate has no end.
    pub expires_at: Option<Timestamp>,
    /// The fingerprint of the CA's certificate, in hexadecimal digits.
    pub sha256: String,
}

/// The state of an authenticator's backend on this node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "SentHealth", into = "SentHealth")]
pub struct Health {
    pub status: ProviderStatus,
    /// Why the backend is not connected or fails. If it is connected: a problem that leaves logins working, such as a failed health check.
    pub error: String,
    /// When the status last changed.
    pub since: Timestamp,
    /// When the backend last responded.
    pub last_success: Option<Timestamp>,
    /// When the backend was last checked in the background.
    pub probed_at: Option<Timestamp>,
}

impl Health {
    pub const fn new(status: ProviderStatus, error: String, since: Timestamp) -> Self {
        Self {
            status,
            error,
            since,
            last_success: None,
            probed_at: None,
        }
    }

    pub const fn connected(since: Timestamp) -> Self {
        Self::new(ProviderStatus::Connected, String::new(), since)
    }
}

/// The current load of an authenticator's backend on this node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackendUsage {
    /// Lookups in progress.
    pub asking: u64,
    /// Logins that wait for a connection.
    pub waiting: u64,
    /// `None` if the authenticator has no cache.
    pub cache: Option<CacheUsage>,
}

/// The cache of an authenticator's backend responses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CacheUsage {
    /// Approximate number of entries.
    pub entries: u64,
    pub hits: u64,
    pub misses: u64,
}

/// Status and metrics of one authenticator on one node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AuthenticatorReport {
    pub key: AuthenticatorKey,
    pub health: Health,
    pub metrics: MetricsSnapshot,
    pub usage: BackendUsage,
}

#[cfg(test)]
mod tests {
    use super::{Health, ProviderStatus, Timestamp};

    #[test]
    fn nodes_of_version_0_1_0_read_a_failing_backend_as_disconnected() {
        for (status, number, sent_error) in [
            (ProviderStatus::Connected, 0_u32, "why"),
            (ProviderStatus::Disconnected, 2, "why"),
            (ProviderStatus::Disabled, 3, "why"),
            (ProviderStatus::Failing, 2, "logins are failing: why"),
        ] {
            let health = Health {
                last_success: Some(Timestamp(8)),
                ..Health::new(status, "why".to_owned(), Timestamp(7))
            };
            let sent = postcard::to_vec(&(number, sent_error, 7_u64, Some(8_u64), None::<u64>)).unwrap();
            assert_eq!(postcard::to_vec(&health).unwrap(), sent);
            assert_eq!(postcard::from_bytes::<Health>(&sent).unwrap(), health);
        }
    }
}
