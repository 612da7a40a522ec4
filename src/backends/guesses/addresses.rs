//! The budgets of addresses, which refill at a constant rate.
//!
//! A guess counts after its check, so that many first logins behind one address need not wait for each other. Parallel guesses gain
//! nothing by that: they put the address into debt.

use std::sync::Mutex;
use std::time::Duration;

use super::tables::{Times, lock};
use crate::auth::{GuessEvent, Timestamp};

/// Six guesses a minute.
const REFILL: Duration = Duration::from_secs(10);
const MAX_DEBT: Duration = Duration::from_secs(24 * 3600);
/// As many as a hash table of 65,536 slots holds.
const MAX_ADDRESSES: usize = 57_344;

/// When each address has its whole budget again.
#[derive(Default)]
pub(super) struct Addresses(Mutex<Times<MAX_ADDRESSES>>);

impl Addresses {
    /// How long the address must wait, if it has sent more wrong passwords than `limit`.
    pub(super) fn wait(&self, address: u64, limit: u32, now: Timestamp) -> Option<Duration> {
        let debt = Duration::from_millis(lock(&self.0).get(address)?.0.saturating_sub(now.0));
        debt.checked_sub(REFILL * limit)
            .filter(|wait| limit > 0 && !wait.is_zero())
    }

    pub(super) fn add_guess(&self, address: u64, at: Timestamp) {
        let mut times = lock(&self.0);
        let refilled_at = times.get(address).unwrap_or(at).max(at).plus(REFILL);
        times.raise(address, refilled_at.min(at.plus(MAX_DEBT)));
    }

    pub(super) fn merge(&self, address: u64, refilled_at: Timestamp, now: Timestamp) {
        lock(&self.0).raise(address, refilled_at.min(now.plus(MAX_DEBT)));
    }

    pub(super) fn copy(&self, now: Timestamp, events: &mut Vec<GuessEvent>) {
        let times = lock(&self.0);
        let in_debt = times.0.iter().filter(|(_, refilled_at)| now < **refilled_at);
        events.extend(in_debt.map(|(&address, &refilled_at)| GuessEvent::Address { address, refilled_at }));
    }
}
