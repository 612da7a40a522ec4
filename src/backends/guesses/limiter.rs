//! The counts of one node, and the events that change them.

use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use portcullis_model::auth::{Clock, GuessEvent, GuessLimit, KeyRing, LookupName, Timestamp, UserPresence};
use tokio::sync::Notify;

use super::addresses::{Addresses, CountedAddress, LimitedAddress, limited_network};
use super::budget_key::{BudgetKey, GuessTarget};
use super::budgets::{Budgets, NameLock};
use super::claims::repeat_tag;
use super::copies::EventLog;
use super::known::KnownClients;
use super::steady_clock::SteadyClock;
use super::tables::Shards;
use super::tags::{NO_ADDRESS, Tags};

/// The numbers that the metrics show.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GuessCounts {
    /// Different wrong passwords that this node has checked.
    pub guesses: u64,
    pub locked_names: usize,
    pub known_clients: usize,
}

#[derive(Default)]
pub(super) struct NameShard {
    pub(super) budgets: Mutex<Budgets>,
    pub(super) released: Notify,
    /// Attempts that wait for `released`. Most shards have none, and then a release need not take its lock.
    pub(super) waiting: AtomicUsize,
}

/// The limits of this node, with what it has copied from the others.
pub struct GuessLimiter {
    pub(super) names: Shards<NameShard>,
    pub(super) known: KnownClients,
    pub(super) addresses: Mutex<Addresses>,
    pub(super) log: Mutex<EventLog>,
    /// A random number that identifies this start of the node, and is never 0.
    pub(super) run: u64,
    pub(super) clock: SteadyClock,
    pub(super) guesses: AtomicU64,
    keys: Arc<dyn KeyRing>,
    tags: OnceLock<Tags>,
}

impl GuessLimiter {
    pub fn new(keys: Arc<dyn KeyRing>, clock: Arc<dyn Clock>) -> Self {
        // The lower half of a UUID has a bit that is always set.
        let (_, run) = uuid::Uuid::new_v4().as_u64_pair();
        Self {
            names: Shards::default(),
            known: KnownClients::default(),
            addresses: Mutex::default(),
            log: Mutex::default(),
            run,
            guesses: AtomicU64::new(0),
            tags: OnceLock::new(),
            clock: SteadyClock::new(clock),
            keys,
        }
    }

    /// The lock that ends a login with this name at an authenticator.
    pub fn lock_of(&self, name: &LookupName<'_>, presence: UserPresence, limits: GuessLimit) -> NameLock {
        let target = match presence {
            UserPresence::Stored => GuessTarget::StoredUser,
            UserPresence::Absent => GuessTarget::NoUser,
            UserPresence::Remote => GuessTarget::BackendUser,
        };
        let name = self.name_tag(name, presence);
        self.in_wall_time(self.budgets(name).lock_of(name, target, limits, self.clock.now()))
    }

    fn in_wall_time(&self, mut lock: NameLock) -> NameLock {
        lock.until = lock.until.map(|end| self.clock.to_wall_time().time(end));
        lock
    }

    /// Combines all locks of the name with this tag. An unlock lifts all of them.
    pub fn all_locks_of(&self, name: u64, limits: GuessLimit) -> NameLock {
        let budgets = self.budgets(name);
        let targets = [
            GuessTarget::StoredUser,
            GuessTarget::BackendUser,
            GuessTarget::BackendMiss,
            GuessTarget::NoUser,
        ];
        let locks = targets.map(|target| budgets.lock_of(name, target, limits, self.clock.now()));
        self.in_wall_time(locks.into_iter().fold(NameLock::default(), NameLock::and))
    }

    /// Identifies a name between nodes.
    pub fn name_tag(&self, name: &LookupName<'_>, presence: UserPresence) -> u64 {
        self.tags().name(name, presence)
    }

    /// Identifies an address between nodes.
    pub fn address_tag(&self, address: IpAddr) -> u64 {
        self.tags().address(address)
    }

    /// All tags under which an address can be limited.
    pub fn tags_of_address(&self, address: IpAddr) -> Vec<u64> {
        let mut tags = self.addresses.lock().tags_of_tenants(limited_network(address));
        tags.push(self.address_tag(address));
        tags
    }

    pub(super) fn counted_address(&self, address: IpAddr, tenant: &str) -> CountedAddress {
        let is_of_tenant = !tenant.is_empty();
        CountedAddress {
            tag: if is_of_tenant {
                self.tags().address_of_tenant(address, tenant)
            } else {
                self.address_tag(address)
            },
            network: limited_network(address),
            is_of_tenant,
        }
    }

    /// Forgets the wrong passwords of the name or the address with this tag. The other nodes copy that.
    pub fn unlock(&self, tag: u64) {
        let at = self.clock.now();
        self.record(GuessEvent::Unlocked { name: tag, at });
    }

    /// The addresses that have been over their limit lately, in ascending order.
    pub fn limited_addresses(&self, limits: GuessLimit) -> Vec<LimitedAddress> {
        let mut limited = self.addresses.lock().limited(limits.address, self.clock.now());
        let shift = self.clock.to_wall_time();
        for address in &mut limited {
            address.last_limited_at = shift.time(address.last_limited_at);
            address.until = address.until.map(|end| shift.time(end));
        }
        limited
    }

    pub fn counts(&self, limits: GuessLimit) -> GuessCounts {
        let now = self.clock.now();
        GuessCounts {
            guesses: self.guesses.load(Ordering::Relaxed),
            locked_names: self
                .names
                .iter()
                .map(|shard| shard.budgets.lock().locked_names(limits, now))
                .sum(),
            known_clients: self.known.count(),
        }
    }

    /// Locks the shard of the name with this tag.
    pub(super) fn budgets(&self, name: u64) -> MutexGuard<'_, Budgets> {
        self.names.of(name).budgets.lock()
    }

    /// Ends a reservation, and wakes the attempts that wait for one.
    pub(super) fn release(&self, key: BudgetKey, secret: u64) {
        let shard = self.names.of(key.name);
        shard.budgets.lock().release(key, secret);
        if shard.waiting.load(Ordering::SeqCst) > 0 {
            shard.released.notify_waiters();
        }
    }

    /// Takes back a guess on all nodes.
    pub(super) fn withdraw(&self, key: BudgetKey, secret: u64) {
        let BudgetKey { name, client } = key;
        self.record(GuessEvent::Withdrawn { name, client, secret });
    }

    /// If the address is over its limit, lists it for operators and returns how long it must wait.
    pub(super) fn check_address(&self, address: CountedAddress, limits: GuessLimit) -> Option<Duration> {
        let at = self.clock.now();
        let wait = self.addresses.lock().wait(address.tag, limits.address, at)?;
        self.record(address.limited_event(at));
        Some(wait)
    }

    /// Applies an event of this node, and offers it to the others. Returns whether it is news.
    pub(super) fn record(&self, event: GuessEvent) -> bool {
        let is_new = self.apply(event, self.clock.now());
        if is_new {
            self.log.lock().push_own(event);
        }
        is_new
    }

    /// Returns whether the event is news. Times from a node with a fast clock count as now, so that they lock nothing for longer.
    pub(super) fn apply(&self, event: GuessEvent, now: Timestamp) -> bool {
        match event {
            GuessEvent::Known { client, at } => self.known.add(client, at.min(now)),
            GuessEvent::Wrong {
                name,
                client,
                secret,
                address,
                at,
            } => {
                let key = BudgetKey { name, client };
                let at = at.min(now);
                let is_new = self.budgets(name).add(key, secret, at, now);
                if is_new && address != NO_ADDRESS {
                    self.addresses.lock().add_guess(address, repeat_tag(key, secret), at);
                }
                return is_new;
            }
            GuessEvent::Address { address, refilled_at } => self.addresses.lock().merge(address, refilled_at, now),
            GuessEvent::Unlocked { name: tag, at } => {
                self.budgets(tag).unlock(tag, at.min(now));
                self.addresses.lock().unlock(tag, at.min(now));
            }
            GuessEvent::Withdrawn { name, client, secret } => {
                return self.budgets(name).withdraw(BudgetKey { name, client }, secret);
            }
            GuessEvent::Repeated { address, guess, at } => {
                return self.addresses.lock().refund(address, guess, at.min(now));
            }
            GuessEvent::Limited { network, at } => {
                let address = self.counted_address(network.addr(), "");
                return self.addresses.lock().list(address, at.min(now));
            }
            GuessEvent::LimitedForTenant {
                address: tag,
                network,
                at,
            } => {
                let address = CountedAddress {
                    tag,
                    network,
                    is_of_tenant: true,
                };
                return self.addresses.lock().list(address, at.min(now));
            }
        }
        true
    }

    /// A node without keys is not ready, and checks no password.
    pub(super) fn tags(&self) -> Tags {
        if let Some(tags) = self.tags.get() {
            return *tags;
        }
        match self.keys.shared_keys() {
            Some(keys) => *self.tags.get_or_init(|| Tags::new(&keys)),
            None => Tags::default(),
        }
    }
}
