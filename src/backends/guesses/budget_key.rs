//! Tells the budgets of a name apart: by what the wrong passwords were compared with, and by who has sent them.

use std::ops::RangeInclusive;

const ID_BITS: u32 = 56;
const ID_MASK: u64 = (1 << ID_BITS) - 1;
const TARGET_BITS: u32 = 2;
const TARGET_MASK: u64 = (1 << TARGET_BITS) - 1;
/// The ID of a budget that is the only one with its target and holder.
pub(super) const SHARED_ID: u64 = 0;

/// What has happened to the passwords that a budget counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum GuessTarget {
    /// The node has compared the passwords with that of a built-in user.
    StoredUser,
    /// A backend has denied the passwords.
    BackendUser,
    /// One backend has passed the logins on. It may have compared the passwords, but its lock must not stop the users of later authenticators.
    BackendMiss,
    /// No authenticator of one chain has such a user. The passwords count only so that a lock does not show who exists.
    NoUser,
}

/// Who draws on a budget.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Holder {
    /// All clients that have not logged in with the name.
    Strangers,
    /// One client that has logged in with the name.
    Client,
    /// The clients with a new ID in one network from which the name has logged in.
    Network,
    /// One SCRAM client that has logged in with the name.
    Prover,
    /// The SCRAM clients of one address or network that have failed once and have not come back. This budget has no limit.
    Origin,
    /// One SCRAM client that has not logged in with the name. It also draws on the budget of strangers.
    NewProver,
    /// One client that has logged in with the name at a backend, which now passes it on. The backend may have a fault, so the client
    /// only waits.
    Returning,
}

/// Identifies a budget.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct BudgetKey {
    pub(super) name: u64,
    /// The highest byte has the target and the holder, because the events of release 0.2.0 have no other field for them. That
    /// release sends 0 for strangers and a random tag for a known client.
    pub(super) client: u64,
}

impl BudgetKey {
    /// `id` is a tag that separates the budgets with the same target and holder.
    pub(super) const fn new(name: u64, target: GuessTarget, holder: Holder, id: u64) -> Self {
        let kind = ((holder as u64) << TARGET_BITS) | target as u64;
        Self {
            name,
            client: (kind << ID_BITS) | (id & ID_MASK),
        }
    }

    /// The budget of the strangers of a built-in user. It also records when the name was unlocked.
    pub(super) const fn first_of(name: u64) -> Self {
        Self::new(name, GuessTarget::StoredUser, Holder::Strangers, SHARED_ID)
    }

    pub(super) const fn all_of(name: u64) -> RangeInclusive<Self> {
        Self::first_of(name)..=Self { name, client: u64::MAX }
    }

    pub(super) const fn target(self) -> GuessTarget {
        match (self.client >> ID_BITS) & TARGET_MASK {
            0 => GuessTarget::StoredUser,
            1 => GuessTarget::BackendUser,
            2 => GuessTarget::BackendMiss,
            _ => GuessTarget::NoUser,
        }
    }

    pub(super) const fn holder(self) -> Holder {
        match self.client >> (ID_BITS + TARGET_BITS) {
            0 => Holder::Strangers,
            2 => Holder::Network,
            3 => Holder::Prover,
            4 => Holder::Origin,
            5 => Holder::NewProver,
            6 => Holder::Returning,
            _ => Holder::Client,
        }
    }
}
