//! The budgets of addresses, which refill at a constant rate.
//!
//! A guess counts after its check, so that many first logins behind one address need not wait for each other. Parallel guesses put the
//! address into debt. A wrong password that comes again is taken for that of an outdated device, and the address gets its guess back.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::net::IpAddr;
use std::time::Duration;

use ipnet::IpNet;
use portcullis_model::auth::{BoundedTable, GuessEvent, Timestamp};

use super::tables::Times;

const DAY: Duration = Duration::from_secs(24 * 3600);
/// An address gets six guesses back in a minute.
const REFILL: Duration = Duration::from_secs(10);
const MAX_DEBT: Duration = DAY;
/// An attacker can repeat its guesses too. So refunds add only about a quarter to the 8,640 guesses that an address has in a day.
const MAX_REFUNDS_A_DAY: u32 = 2000;
/// A quicker repeat earns no refund, so that an attacker cannot use all of them at once.
const MIN_RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// A hash table of 65,536 slots holds this many entries.
const MAX_ADDRESSES: usize = 57_344;
/// An address under load is below its limit for a moment every 10 seconds, so it stays in the list for a while.
const LISTED_FOR: Duration = Duration::from_secs(600);
/// How often a node tells the others that an address is still limited.
const LISTED_AGAIN_AFTER: Duration = Duration::from_secs(30);
const MAX_LISTED: usize = 1000;
/// This time takes the place of a deleted time, because deleted slots would make a table grow.
const NEVER: Timestamp = Timestamp(0);

/// An address that has been over its limit in the last 10 minutes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LimitedAddress {
    pub network: IpNet,
    pub last_limited_at: Timestamp,
    /// When its unknown clients are admitted again. `None` if they are admitted now.
    pub until: Option<Timestamp>,
}

/// The addresses that share a budget with this one: one IPv4 address, or a /64 of IPv6.
pub fn limited_network(address: IpAddr) -> IpNet {
    let prefix = if address.is_ipv4() { 32 } else { 64 };
    IpNet::new_assert(address, prefix).trunc()
}

/// An address as its wrong passwords count.
#[derive(Clone, Copy)]
pub(super) struct CountedAddress {
    pub(super) tag: u64,
    pub(super) network: IpNet,
    /// The tag depends on a tenant, so other nodes cannot derive it from the network.
    pub(super) is_of_tenant: bool,
}

impl CountedAddress {
    pub(super) const fn limited_event(self, at: Timestamp) -> GuessEvent {
        let Self {
            tag,
            network,
            is_of_tenant,
        } = self;
        if is_of_tenant {
            return GuessEvent::LimitedForTenant {
                address: tag,
                network,
                at,
            };
        }
        GuessEvent::Limited { network, at }
    }
}

struct Listing {
    address: CountedAddress,
    at: Timestamp,
}

/// All methods take the tag of an address.
#[derive(Default)]
pub(super) struct Addresses {
    /// When each address has its whole budget again.
    refilled_at: Times<MAX_ADDRESSES>,
    /// When each address has all its refunds again.
    refunds_refilled_at: Times<MAX_ADDRESSES>,
    /// When each guess without a refund was counted. The key combines the tags of the address and the guess.
    counted_at: Times<MAX_ADDRESSES>,
    listed: HashMap<u64, Listing>,
}

impl Addresses {
    /// How long the address must wait, if it has sent more wrong passwords than `limit`.
    pub(super) fn wait(&self, address: u64, limit: u32, now: Timestamp) -> Option<Duration> {
        // The setting 0 turns the limit off.
        if limit == 0 {
            return None;
        }
        let debt = Duration::from_millis(self.refilled_at.get(address)?.0.saturating_sub(now.0));
        debt.checked_sub(REFILL * limit).filter(|wait| !wait.is_zero())
    }

    pub(super) fn add_guess(&mut self, address: u64, guess: u64, at: Timestamp) {
        let refilled_at = self.refilled_at.get(address).unwrap_or(at).max(at).plus(REFILL);
        self.merge(address, refilled_at, at);
        self.counted_at
            .raise(BoundedTable::GuessingAddresses, address ^ guess, at);
    }

    /// Takes back a guess that the address has repeated. Returns whether that has changed anything.
    pub(super) fn refund(&mut self, address: u64, guess: u64, at: Timestamp) -> bool {
        let counted_at = self.counted_at.get(address ^ guess).unwrap_or(NEVER);
        if counted_at == NEVER || at < counted_at.plus(MIN_RETRY_INTERVAL) {
            return false;
        }
        let earlier_refunds = self.refunds_refilled_at.get(address).unwrap_or(at).max(at);
        let refunds_refilled_at = earlier_refunds.plus(DAY / MAX_REFUNDS_A_DAY);
        if refunds_refilled_at > at.plus(DAY) {
            return false;
        }
        self.refunds_refilled_at
            .raise(BoundedTable::GuessingAddresses, address, refunds_refilled_at);
        self.counted_at.lower(address ^ guess, NEVER);
        let refilled_at = self.refilled_at.get(address).unwrap_or(NEVER);
        let sooner = refilled_at.0.saturating_sub(REFILL.as_millis() as u64);
        self.refilled_at.lower(address, Timestamp(sooner));
        true
    }

    pub(super) fn merge(&mut self, address: u64, refilled_at: Timestamp, now: Timestamp) {
        self.refilled_at.raise(
            BoundedTable::GuessingAddresses,
            address,
            refilled_at.min(now.plus(MAX_DEBT)),
        );
    }

    /// Gives the address its whole budget again, unless it has been limited after `at`.
    pub(super) fn unlock(&mut self, address: u64, at: Timestamp) {
        if self.listed.get(&address).is_some_and(|listing| at < listing.at) {
            return;
        }
        self.refilled_at.lower(address, NEVER);
        self.refunds_refilled_at.lower(address, NEVER);
        self.listed.remove(&address);
    }

    /// Notes that the address is over its limit. Returns whether that is news.
    pub(super) fn list(&mut self, address: CountedAddress, at: Timestamp) -> bool {
        match self.listed.get(&address.tag) {
            Some(listing) if at < listing.at.plus(LISTED_AGAIN_AFTER) => return false,
            None if BoundedTable::ListedAddresses.overflows(self.listed.len() + 1, MAX_LISTED) => {
                self.listed.retain(|_, listing| at < listing.at.plus(LISTED_FOR));
                if self.listed.len() >= BoundedTable::ListedAddresses.limit(MAX_LISTED) {
                    return false;
                }
            }
            _ => {}
        }
        self.listed.insert(address.tag, Listing { address, at });
        true
    }

    /// The tags under which this network is limited for tenants.
    pub(super) fn tags_of_tenants(&self, network: IpNet) -> Vec<u64> {
        let listed = self.listed.values().map(|listing| listing.address);
        listed
            .filter(|one| one.is_of_tenant && one.network == network)
            .map(|one| one.tag)
            .collect()
    }

    pub(super) fn limited(&self, limit: u32, now: Timestamp) -> Vec<LimitedAddress> {
        let mut limited = Vec::new();
        for (&address, listing) in &self.listed {
            let wait = self.wait(address, limit, now);
            if wait.is_some() || now < listing.at.plus(LISTED_FOR) {
                limited.push(LimitedAddress {
                    network: listing.address.network,
                    last_limited_at: listing.at,
                    until: wait.map(|wait| now.plus(wait)),
                });
            }
        }
        limited.sort_by_key(|address| (address.network, Reverse(address.until)));
        limited.dedup_by_key(|address| address.network);
        limited
    }

    pub(super) fn copy(&self, now: Timestamp, events: &mut Vec<GuessEvent>) {
        for (&address, &refilled_at) in &self.refilled_at.by_tag {
            if now < refilled_at {
                events.push(GuessEvent::Address { address, refilled_at });
            }
        }
        for listing in self.listed.values() {
            events.push(listing.address.limited_event(listing.at));
        }
    }
}
