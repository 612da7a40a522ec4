//! Errors of password hashing.

/// Why a password cannot be hashed or checked. No variant contains a password, a salt or a hash.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HashError {
    /// The queue is full, or the hash would miss its deadline.
    #[error("too many passwords wait to be hashed")]
    Overloaded,
    /// The hash has started, but did not end before its deadline.
    #[error("timed out while hashing the password")]
    TimedOut,
    /// The stored hash is malformed, unknown or too expensive to check.
    #[error("the stored hash cannot be used: {0}")]
    Unusable(String),
    /// The new password is too long for the algorithm.
    #[error("the password is longer than the {limit} bytes that this algorithm takes")]
    TooLong { limit: usize },
    /// One hash needs more memory than all hashes together may use.
    #[error(
        "a hash of this kind takes {kib} KiB of memory, and `hash.memory_mib` leaves {limit_kib} KiB to all of them together"
    )]
    TooLarge { kib: u32, limit_kib: u32 },
    /// SASLprep prohibits the new password.
    #[error("the password {0}")]
    Prohibited(&'static str),
    /// The operating system has no random bytes for a salt.
    #[error("no random bytes for a salt: {0}")]
    NoRandomness(String),
    /// The hashing thread has panicked, or the node is stopping.
    #[error("hashing has stopped")]
    Stopped,
}

impl HashError {
    pub(super) fn unusable(why: impl Into<String>) -> Self {
        Self::Unusable(why.into())
    }
}
