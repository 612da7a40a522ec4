//! Limits on guessing passwords: their settings, the names that they count for, and what nodes tell each other.

use std::borrow::Cow;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use crate::auth::authenticator::AuthenticatorKey;
use crate::auth::clock::Timestamp;
use crate::auth::users::owner::stored_id;
use crate::auth::users::user::UserDirectory;

/// How many different wrong passwords are checked. 0 turns a limit off.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GuessLimit {
    /// The limit for one name in 24 hours, from all clients together that have not logged in with it.
    pub unknown: u32,
    /// The limit for one name in 24 hours, from each client that has logged in with it.
    pub known: u32,
    /// The limit for the unknown clients at one address. After that the address gets only six a minute.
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

/// Where an authenticator takes the name from that it looks up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LookupSource {
    Username,
    ClientId,
    Certificate,
    /// An account of the dashboard shares no budget with a user of the same name.
    Account,
}

/// The name whose password an authenticator would check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LookupName<'a> {
    pub kind: LookupSource,
    pub text: Cow<'a, str>,
    /// Empty if the lookup finds the same user for every namespace.
    pub namespace: Cow<'a, str>,
}

impl<'a> LookupName<'a> {
    /// `None` if the client has no such name.
    pub fn new(kind: LookupSource, text: impl Into<Cow<'a, str>>) -> Option<Self> {
        let text = text.into();
        if text.is_empty() {
            return None;
        }
        Some(Self {
            kind,
            text,
            namespace: Cow::Borrowed(""),
        })
    }

    /// Whether an authenticator whose users the cluster stores has this user.
    pub fn presence_in(&self, users: &dyn UserDirectory, authenticator: &AuthenticatorKey) -> UserPresence {
        let owner = stored_id(&authenticator.id, &self.namespace);
        if users.has_user(&authenticator.chain, &owner, &self.text) {
            UserPresence::Stored
        } else {
            UserPresence::Absent
        }
    }

    #[must_use]
    pub fn in_namespace(self, namespace: impl Into<Cow<'a, str>>) -> Self {
        Self {
            namespace: namespace.into(),
            ..self
        }
    }
}

/// What an authenticator knows about a name before it checks a password.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UserPresence {
    /// The cluster stores a user of this name, so the login ends at this authenticator.
    Stored,
    /// The cluster stores the authenticator's users, and none has this name.
    Absent,
    /// Only another system knows whether the user exists.
    Remote,
}

/// What a node has learned about guesses. Names, clients, passwords and addresses are keyed hashes. Applying an event twice changes
/// nothing. New variants go to the end.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum GuessEvent {
    Known {
        client: u64,
        at: Timestamp,
    },
    /// `client` selects one of the name's budgets. `address` is 0 if the guess does not count for one.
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
    /// `name` is the tag of a name or of an address.
    Unlocked {
        name: u64,
        at: Timestamp,
    },
    /// What was counted as [`Self::Wrong`] has turned out to be no guess.
    Withdrawn {
        name: u64,
        client: u64,
        secret: u64,
    },
    /// An address has sent the same wrong password again, as an outdated device does.
    Repeated {
        address: u64,
        guess: u64,
        at: Timestamp,
    },
    /// An address is over its limit. Operators need to see it, so the event has it in plain form.
    Limited {
        network: IpNet,
        at: Timestamp,
    },
    /// The same for the logins with one tenant's key, which count under this tag.
    LimitedForTenant {
        address: u64,
        network: IpNet,
        at: Timestamp,
    },
}

impl GuessEvent {
    /// The first cluster version at which every node can decode the event.
    pub const fn since(&self) -> u32 {
        match self {
            Self::Known { .. } | Self::Wrong { .. } | Self::Address { .. } | Self::Unlocked { .. } => 1,
            Self::Withdrawn { .. } | Self::Repeated { .. } | Self::Limited { .. } => 3,
            Self::LimitedForTenant { .. } => 4,
        }
    }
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
