//! Limits on guessing passwords: their settings, what they say about one login, and what nodes tell each other.

use std::borrow::Cow;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::clock::Timestamp;
use super::provider::{ProviderError, Rejection, Verdict};
use super::reason::Reason;

/// How many different wrong passwords are checked. 0 turns a limit off.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GuessLimit {
    /// For one name in 24 hours, from all clients together that have not logged in with it.
    pub unknown: u32,
    /// For one name in 24 hours, from each client that has logged in with it.
    pub known: u32,
    /// From the unknown clients at one address, before it gets only six a minute.
    pub address: u32,
}

impl GuessLimit {
    /// The highest value of each limit.
    pub const MAX: u32 = 1000;

    /// The limits with the names of their settings.
    pub const fn named(self) -> [(&'static str, u32); 3] {
        [
            ("guess_limit.unknown", self.unknown),
            ("guess_limit.known", self.known),
            ("guess_limit.address", self.address),
        ]
    }
}

impl Default for GuessLimit {
    fn default() -> Self {
        Self {
            unknown: 90,
            known: 10,
            address: 30,
        }
    }
}

/// New values for some limits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GuessLimitChange {
    pub unknown: Option<u32>,
    pub known: Option<u32>,
    pub address: Option<u32>,
}

impl GuessLimitChange {
    /// Sets only what differs, so that a cluster which is not finalised accepts a change without a difference.
    pub fn between(old: GuessLimit, new: GuessLimit) -> Self {
        let changed = |old: u32, new: u32| (old != new).then_some(new);
        Self {
            unknown: changed(old.unknown, new.unknown),
            known: changed(old.known, new.known),
            address: changed(old.address, new.address),
        }
    }

    pub fn applied_to(self, old: GuessLimit) -> GuessLimit {
        GuessLimit {
            unknown: self.unknown.unwrap_or(old.unknown),
            known: self.known.unwrap_or(old.known),
            address: self.address.unwrap_or(old.address),
        }
    }
}

/// Where a name comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NameKind {
    Username,
    ClientId,
    Certificate,
    /// Of the dashboard. It shares no budget with a user of the same name.
    Account,
}

/// The name whose password an authenticator would check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LookupName<'a> {
    pub kind: NameKind,
    pub text: Cow<'a, str>,
    /// Of a built-in user; otherwise empty.
    pub namespace: Cow<'a, str>,
}

impl<'a> LookupName<'a> {
    /// `None` if the client has no such name.
    pub fn new(kind: NameKind, text: impl Into<Cow<'a, str>>) -> Option<Self> {
        let text = text.into();
        (!text.is_empty()).then_some(Self {
            kind,
            text,
            namespace: Cow::Borrowed(""),
        })
    }

    #[must_use]
    pub fn in_namespace(self, namespace: impl Into<Cow<'a, str>>) -> Self {
        Self {
            namespace: namespace.into(),
            ..self
        }
    }
}

/// Why the password of a login is not checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GuessRefusal {
    /// The position in the chain at which the login ends.
    pub link: usize,
    /// `Locked`, `RateLimited`, or `Overloaded` if other checks of the name did not end in time.
    pub reason: Reason,
    pub retry_after: Duration,
}

impl GuessRefusal {
    pub(super) fn verdict(self) -> Result<Verdict, ProviderError> {
        let of = match self.reason {
            Reason::Locked => "for this name",
            Reason::RateLimited => "from this address",
            reason => return Err(ProviderError::new(reason, "other logins with this name have not ended")),
        };
        let seconds = self.retry_after.as_millis().div_ceil(1000);
        let detail = format!("too many wrong passwords {of}; the next one is checked in {seconds} s");
        Ok(Verdict::Deny(Rejection::new(self.reason, detail)))
    }
}

/// What the limits know about one login.
#[derive(Debug, Default)]
pub struct Standing {
    /// The client has logged in with this name before. Its password is hashed before those of unknown clients.
    pub is_known: bool,
    /// Equal for all logins with the same name; `None` without one.
    pub name: Option<u64>,
    pub refusal: Option<GuessRefusal>,
    is_compared: AtomicBool,
}

impl Standing {
    /// To be called before the password is compared with a hash or looked up in a cache. From then on, even an error tells the
    /// client that its password is not the remembered one.
    pub fn mark_compared(&self) {
        self.is_compared.store(true, Ordering::Relaxed);
    }

    pub fn is_compared(&self) -> bool {
        self.is_compared.load(Ordering::Relaxed)
    }
}

impl Clone for Standing {
    fn clone(&self) -> Self {
        Self {
            is_compared: self.is_compared().into(),
            ..*self
        }
    }
}

/// What a node has learned about guesses. Names, clients, passwords and addresses are keyed hashes. Applying an event twice changes
/// nothing. New variants go to the end.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum GuessEvent {
    Known {
        client: u64,
        at: Timestamp,
    },
    /// `client` is 0 for an unknown one, and `address` if the guess does not count for one.
    Wrong {
        name: u64,
        client: u64,
        secret: u64,
        address: u64,
        at: Timestamp,
    },
    /// When the address will have its whole budget again.
    Address {
        address: u64,
        refilled_at: Timestamp,
    },
    Unlocked {
        name: u64,
        at: Timestamp,
    },
}

/// How far a node has copied the events of another.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GuessCursor {
    /// Identifies the other node's process; 0 before the first page.
    pub run: u64,
    /// The next of its new events.
    pub position: u64,
    /// The next part of its whole state, which is copied first.
    pub part: u32,
}

/// Events for another node. It has no `Debug`, because they depend on passwords.
#[derive(Clone, Serialize, Deserialize)]
pub struct GuessPage {
    pub events: Vec<GuessEvent>,
    pub next: GuessCursor,
    pub has_more: bool,
}
