//! Admits an attempt to check a password, and counts its result.

use std::pin::pin;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use tokio::sync::Notify;
use tokio::time::timeout_at;

use super::addresses::Addresses;
use super::budgets::{Admission, BudgetKey, Budgets, NameLock, UNKNOWN};
use super::copies::EventLog;
use super::known::{KnownClients, needs_renewal};
use super::tables::{Shards, lock};
use super::tags::{Tags, is_token, parse_address};
use crate::auth::{Clock, GuessEvent, GuessLimit, GuessRefusal, KeyRing, LookupName, Reason, Timestamp};

/// A password or proof that a client has sent.
pub struct Attempt<'a> {
    /// The chain that decides; empty for the dashboard.
    pub chain: &'a str,
    pub secret: &'a [u8],
    /// With the network of `address`, it identifies the client.
    pub client_id: &'a str,
    /// Empty, or any other text, if it is not known.
    pub address: &'a str,
    /// A gateway has many clients, so their guesses do not count for its address.
    pub is_behind_gateway: bool,
    /// The client ID is a random secret, so it identifies the client in any network.
    pub has_secret_id: bool,
    /// The client has proved otherwise that it has logged in with the name.
    pub is_signed_in: bool,
    /// How long it may wait for other checks of the same name.
    pub deadline: Instant,
}

/// How an attempt has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AttemptResult {
    /// The position in the chain of the authenticator that allowed the client. `None`: the client does not become known.
    Right(Option<usize>),
    Wrong,
    /// There is no decision, but the client may have learned that the password is wrong. It counts for the name only.
    Inconclusive,
    /// The password was not checked.
    Unchecked,
}

/// For the metrics.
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
    released: Notify,
    /// Attempts that wait for `released`. Most shards have none, and then a release need not take its lock.
    waiting: AtomicUsize,
}

/// The limits of this node, with what it has copied from the others.
pub struct GuessLimiter {
    pub(super) names: Shards<NameShard>,
    pub(super) known: KnownClients,
    pub(super) addresses: Addresses,
    pub(super) log: Mutex<EventLog>,
    /// Random for each start, and never 0.
    pub(super) run: u64,
    pub(super) clock: Arc<dyn Clock>,
    guesses: AtomicU64,
    keys: Arc<dyn KeyRing>,
    tags: OnceLock<Tags>,
}

/// One name of an attempt.
struct Claim {
    link: usize,
    key: BudgetKey,
    secret: u64,
    client: Option<u64>,
    last_login: Option<Timestamp>,
    is_reserved: bool,
}

/// An attempt in progress. If it is dropped without a result, it is [`AttemptResult::Inconclusive`].
pub struct Ticket<'a> {
    /// Set if the password must not be checked.
    pub refusal: Option<GuessRefusal>,
    limiter: &'a GuessLimiter,
    claims: Vec<Claim>,
    /// The tag of the address that a wrong password counts for; 0: none.
    address: u64,
    started: Timestamp,
    result: AttemptResult,
}

impl GuessLimiter {
    pub fn new(keys: Arc<dyn KeyRing>, clock: Arc<dyn Clock>) -> Self {
        Self {
            names: Shards::default(),
            known: KnownClients::default(),
            addresses: Addresses::default(),
            log: Mutex::default(),
            run: uuid::Uuid::new_v4().as_u64_pair().1,
            guesses: AtomicU64::new(0),
            tags: OnceLock::new(),
            clock,
            keys,
        }
    }

    /// Reserves one guess for each name that the chain looks up. Each name comes with its authenticator's position in the chain.
    pub async fn admit<'n>(
        &self,
        attempt: &Attempt<'_>,
        names: impl Iterator<Item = (usize, LookupName<'n>)>,
        limits: GuessLimit,
    ) -> Ticket<'_> {
        let mut ticket = self.ticket(attempt, names, limits);
        let (now, is_known) = (ticket.started, ticket.is_known());
        let first_link = ticket.claims.first().map_or(0, |claim| claim.link);
        for claim in &mut ticket.claims {
            let mut admission =
                lock(&self.names.of(claim.key.name).budgets).reserve(claim.key, claim.secret, limits, now);
            if admission == Admission::Busy {
                // Boxed, so that the future of a login stays small.
                admission = Box::pin(self.wait_for_turn(claim, limits, attempt.deadline)).await;
            }
            claim.is_reserved = admission == Admission::Reserved;
            let (reason, end) = match admission {
                Admission::Repeat | Admission::Reserved => continue,
                Admission::Busy => (Reason::Overloaded, now),
                Admission::LockedUntil(end) => (Reason::Locked, end),
            };
            ticket.refusal = Some(GuessRefusal {
                // A stranger must not learn from a lock that the links before it do not know the user.
                link: if is_known { claim.link } else { first_link },
                reason,
                retry_after: Duration::from_millis(end.0.saturating_sub(self.clock.now().0).max(1)),
            });
            break;
        }
        if ticket.refusal.is_none() && ticket.address != 0 && ticket.claims.iter().any(|claim| claim.is_reserved) {
            let wait = self.addresses.wait(ticket.address, limits.address, now);
            ticket.refusal = wait.map(|retry_after| GuessRefusal {
                link: first_link,
                reason: Reason::RateLimited,
                retry_after,
            });
        }
        ticket.result = AttemptResult::Inconclusive;
        ticket
    }

    fn ticket<'n>(
        &self,
        attempt: &Attempt<'_>,
        names: impl Iterator<Item = (usize, LookupName<'n>)>,
        limits: GuessLimit,
    ) -> Ticket<'_> {
        let (tags, now, address) = (self.tags(), self.clock.now(), parse_address(attempt.address));
        let claim = |(link, name): (usize, LookupName<'_>)| {
            let network = address.filter(|_| !attempt.has_secret_id);
            let client = tags.client(attempt.chain, &name, attempt.client_id, network);
            let last_login = client.and_then(|client| self.known.last_login(client, now));
            let own_budget = client.filter(|_| last_login.is_some() || attempt.is_signed_in);
            let key = BudgetKey {
                name: tags.name(&name),
                client: own_budget.unwrap_or(UNKNOWN),
            };
            let secret = tags.secret(key.name, attempt.secret);
            Claim {
                link,
                key,
                secret,
                client,
                last_login,
                is_reserved: false,
            }
        };
        let claims = if is_token(attempt.secret) {
            Vec::new()
        } else {
            names.map(claim).collect()
        };
        let mut ticket = Ticket {
            refusal: None,
            limiter: self,
            claims,
            address: 0,
            started: now,
            result: AttemptResult::Unchecked,
        };
        if !ticket.is_known() && !attempt.is_behind_gateway && limits.address > 0 {
            ticket.address = address.map_or(0, |address| tags.address(address));
        }
        ticket
    }

    /// Waits while other checks hold the rest of the budget. Denying would punish a fleet that shares a name for its speed.
    async fn wait_for_turn(&self, claim: &Claim, limits: GuessLimit, deadline: Instant) -> Admission {
        struct Waiting<'a>(&'a AtomicUsize);
        impl Drop for Waiting<'_> {
            fn drop(&mut self) {
                self.0.fetch_sub(1, Ordering::SeqCst);
            }
        }
        let shard = self.names.of(claim.key.name);
        shard.waiting.fetch_add(1, Ordering::SeqCst);
        let _waiting = Waiting(&shard.waiting);
        loop {
            let released = pin!(shard.released.notified());
            let admission = lock(&shard.budgets).reserve(claim.key, claim.secret, limits, self.clock.now());
            if admission != Admission::Busy || timeout_at(deadline.into(), released).await.is_err() {
                return admission;
            }
        }
    }

    pub fn lock_of(&self, name: &LookupName<'_>, limits: GuessLimit) -> NameLock {
        let name = self.name_tag(name);
        lock(&self.names.of(name).budgets).lock_of(name, limits, self.clock.now())
    }

    /// Identifies a name between nodes.
    pub fn name_tag(&self, name: &LookupName<'_>) -> u64 {
        self.tags().name(name)
    }

    /// Forgets the wrong passwords for the name with this tag. The other nodes copy that.
    pub fn unlock(&self, name: u64) {
        let at = self.clock.now();
        self.record(GuessEvent::Unlocked { name, at }, at);
    }

    pub fn counts(&self, limits: GuessLimit) -> GuessCounts {
        let now = self.clock.now();
        GuessCounts {
            guesses: self.guesses.load(Ordering::Relaxed),
            locked_names: self
                .names
                .0
                .iter()
                .map(|shard| lock(&shard.budgets).locked_names(limits, now))
                .sum(),
            known_clients: self.known.count(),
        }
    }

    /// Applies an event of this node, and offers it to the others. Returns whether it is news.
    fn record(&self, event: GuessEvent, now: Timestamp) -> bool {
        let is_new = self.apply(event, now);
        if is_new {
            lock(&self.log).push(event);
        }
        is_new
    }

    /// Times from a node with a fast clock count as now, so that they lock nothing for longer.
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
                let (key, at) = (BudgetKey { name, client }, at.min(now));
                let is_new = lock(&self.names.of(name).budgets).add(key, secret, at, now);
                if is_new && address != 0 {
                    self.addresses.add_guess(address, at);
                }
                return is_new;
            }
            GuessEvent::Address { address, refilled_at } => self.addresses.merge(address, refilled_at, now),
            GuessEvent::Unlocked { name, at } => lock(&self.names.of(name).budgets).unlock(name, at.min(now)),
        }
        true
    }

    /// A node without keys is not ready, and checks no password.
    fn tags(&self) -> Tags {
        let first = || {
            let keys = self.keys.shared_keys()?;
            Some(self.tags.get_or_init(|| Tags::new(&keys)))
        };
        self.tags.get().or_else(first).copied().unwrap_or_default()
    }
}

impl Ticket<'_> {
    /// Whether the client has logged in with one of its names before.
    pub fn is_known(&self) -> bool {
        self.claims.iter().any(|claim| claim.key.client != UNKNOWN)
    }

    /// Equal for all attempts with the same first name.
    pub fn name(&self) -> Option<u64> {
        self.claims.first().map(|claim| claim.key.name)
    }

    pub fn end(mut self, result: AttemptResult) {
        self.result = result;
    }
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        let limiter = self.limiter;
        let mut address = if self.result == AttemptResult::Wrong {
            self.address
        } else {
            0
        };
        for claim in &self.claims {
            let BudgetKey { name, client } = claim.key;
            match (self.result, claim.client) {
                (AttemptResult::Right(link), Some(client))
                    if link == Some(claim.link) && needs_renewal(claim.last_login, self.started) =>
                {
                    limiter.record(
                        GuessEvent::Known {
                            client,
                            at: self.started,
                        },
                        self.started,
                    );
                }
                (AttemptResult::Wrong | AttemptResult::Inconclusive, _) if claim.is_reserved => {
                    let (secret, at) = (claim.secret, limiter.clock.now());
                    if limiter.record(
                        GuessEvent::Wrong {
                            name,
                            client,
                            secret,
                            address,
                            at,
                        },
                        at,
                    ) {
                        limiter.guesses.fetch_add(1, Ordering::Relaxed);
                        address = 0;
                    }
                }
                _ => {}
            }
            // After the guess is counted, so that no attempt finds it in neither place.
            if claim.is_reserved {
                let shard = limiter.names.of(name);
                lock(&shard.budgets).release(claim.key, claim.secret);
                if shard.waiting.load(Ordering::SeqCst) > 0 {
                    shard.released.notify_waiters();
                }
            }
        }
    }
}
