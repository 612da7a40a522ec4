//! The wrong passwords of the last 24 hours for each name, and the checks that are in progress.

use std::collections::{BTreeMap, BTreeSet};

use portcullis_model::auth::{BoundedTable, GuessEvent, GuessLimit, Timestamp};

use super::budget::{Allowance, Guess, WINDOW, as_retry, is_retry};
use super::budget_key::{BudgetKey, GuessTarget, Holder};
use super::tags::NO_ADDRESS;

/// The memory of one shard. All shards together have 24 MiB.
pub(super) const MAX_BYTES: usize = 384 << 10;
/// The size of a budget in a half-empty node of the tree.
const BUDGET_BYTES: usize = 112;
/// The list of a budget grows by this many guesses.
const GROWTH: usize = 4;

/// What the limits do to the clients of one name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NameLock {
    /// Different wrong passwords in the last 24 hours, from all clients.
    pub wrong_passwords: u32,
    /// Until when clients that have not logged in with the name are refused.
    pub until: Option<Timestamp>,
    /// Clients that are refused now because of their own wrong passwords.
    pub known_clients: u32,
}

impl NameLock {
    pub const fn is_locked(&self) -> bool {
        self.until.is_some() || self.known_clients > 0
    }

    /// What applies to a client that must pass both locks. They can have counted the same passwords and clients.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        Self {
            wrong_passwords: self.wrong_passwords.max(other.wrong_passwords),
            until: self.until.max(other.until),
            known_clients: self.known_clients.max(other.known_clients),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Admission {
    /// The same password was wrong before. Checking it again is free.
    Repeat,
    /// The caller must end the reservation with [`Budgets::release`].
    Reserved,
    /// The checks in progress would use up the budget if they fail.
    Busy,
    LockedUntil(Timestamp),
}

#[derive(Default)]
struct Budget {
    /// The oldest comes first.
    guesses: Vec<Guess>,
    /// Guesses up to this time do not count, also if another node still reports them. Only the first budget of a name has it.
    unlocked_at: Timestamp,
}

impl Budget {
    fn recent(&self, now: Timestamp) -> &[Guess] {
        let expired = self.guesses.partition_point(|guess| guess.at.plus(WINDOW) <= now);
        self.guesses.get(expired..).unwrap_or_default()
    }

    fn bytes(&self) -> usize {
        BUDGET_BYTES + self.guesses.capacity() * size_of::<Guess>()
    }

    /// What this budget alone does to the clients of its name.
    fn lock(&self, holder: Holder, limits: GuessLimit, now: Timestamp) -> NameLock {
        let guesses = self.recent(now);
        let first_attempt = Allowance {
            guesses,
            holder,
            limits,
            is_retry: false,
        };
        let mut lock = NameLock::default();
        match holder {
            Holder::Strangers => {
                lock.until = first_attempt.locked_until(now);
                let retry = Allowance {
                    is_retry: true,
                    ..first_attempt
                };
                let has_retries = guesses.iter().any(|guess| is_retry(guess.secret));
                lock.known_clients = u32::from(has_retries && retry.locked_until(now).is_some());
            }
            Holder::Client | Holder::Prover | Holder::NewProver | Holder::Returning => {
                lock.known_clients = u32::from(first_attempt.locked_until(now).is_some())
            }
            // The clients of these budgets go on as strangers.
            Holder::Network | Holder::Origin => {}
        }
        lock
    }
}

/// One password that is being checked, and the number of logins that have sent it.
struct RunningCheck {
    key: BudgetKey,
    secret: u64,
    logins: u32,
}

/// The budgets of the names of one shard.
#[derive(Default)]
pub(super) struct Budgets {
    by_key: BTreeMap<BudgetKey, Budget>,
    pub(super) bytes: usize,
    /// The ports limit the number of requests, and so the length of this list.
    checks: Vec<RunningCheck>,
}

impl Budgets {
    pub(super) fn reserve(&mut self, key: BudgetKey, secret: u64, limits: GuessLimit, now: Timestamp) -> Admission {
        let guesses = self.by_key.get(&key).map_or(&[][..], |budget| budget.recent(now));
        if guesses.iter().any(|guess| guess.secret == secret) {
            return Admission::Repeat;
        }
        let allowance = Allowance {
            guesses,
            holder: key.holder(),
            limits,
            is_retry: is_retry(secret),
        };
        if let Some(end) = allowance.locked_until(now) {
            return Admission::LockedUntil(end);
        }

        let mut running = 0;
        for check in self.checks.iter_mut().filter(|check| check.key == key) {
            if check.secret == secret {
                check.logins += 1;
                return Admission::Reserved;
            }
            running += 1;
        }
        if allowance.is_taken_by(running) {
            return Admission::Busy;
        }
        self.checks.push(RunningCheck { key, secret, logins: 1 });
        Admission::Reserved
    }

    pub(super) fn release(&mut self, key: BudgetKey, secret: u64) {
        self.checks.retain_mut(|check| {
            if check.key == key && check.secret == secret {
                check.logins -= 1;
            }
            check.logins > 0
        });
    }

    /// Returns whether the guess is new.
    pub(super) fn add(&mut self, key: BudgetKey, secret: u64, at: Timestamp, now: Timestamp) -> bool {
        let shared = self.by_key.get(&BudgetKey::first_of(key.name));
        if at.plus(WINDOW) <= now || shared.is_some_and(|shared| at < shared.unlocked_at) {
            return false;
        }
        self.change(key, now, |Budget { guesses, .. }| {
            guesses.retain(|guess| now < guess.at.plus(WINDOW));
            if guesses.iter().any(|guess| guess.secret == secret) {
                return false;
            }
            // The list is full only without a limit, or if several nodes have admitted the last guess.
            if guesses.len() >= GuessLimit::MAX as usize {
                guesses.remove(0);
            }
            if guesses.len() == guesses.capacity() {
                guesses.reserve_exact(GROWTH);
            }
            guesses.insert(guesses.partition_point(|other| other.at <= at), Guess { at, secret });
            true
        })
    }

    /// Returns whether the budget had the guess.
    pub(super) fn withdraw(&mut self, key: BudgetKey, secret: u64) -> bool {
        let Some(budget) = self.by_key.get_mut(&key) else {
            return false;
        };
        let count = budget.guesses.len();
        budget.guesses.retain(|guess| guess.secret != secret);
        budget.guesses.len() < count
    }

    /// The number of guesses in the last 24 hours.
    pub(super) fn count(&self, key: BudgetKey, now: Timestamp) -> usize {
        self.by_key.get(&key).map_or(0, |budget| budget.recent(now).len())
    }

    /// Forgets the guesses of all clients of a name up to this time.
    pub(super) fn unlock(&mut self, name: u64, at: Timestamp) {
        for (_, budget) in self.by_key.range_mut(BudgetKey::all_of(name)) {
            budget.guesses.retain(|guess| at < guess.at);
        }
        self.change(BudgetKey::first_of(name), at, |shared| {
            shared.unlocked_at = at.max(shared.unlocked_at)
        });
    }

    pub(super) fn lock_of(&self, name: u64, target: GuessTarget, limits: GuessLimit, now: Timestamp) -> NameLock {
        let mut shared = NameLock::default();
        let mut known_clients = 0;
        let mut passwords = BTreeSet::new();
        for (key, budget) in self.by_key.range(BudgetKey::all_of(name)) {
            if key.target() != target || key.holder() == Holder::Origin {
                continue;
            }
            // A proof can stand in one budget with the mark of a retry, and in another without it.
            passwords.extend(budget.recent(now).iter().map(|guess| as_retry(guess.secret)));
            let lock = budget.lock(key.holder(), limits, now);
            if key.holder() == Holder::Strangers {
                shared = shared.and(lock);
            } else {
                known_clients += lock.known_clients;
            }
        }
        shared.and(NameLock {
            wrong_passwords: passwords.len() as u32,
            until: None,
            known_clients,
        })
    }

    /// The number of names that refuse some clients now.
    pub(super) fn locked_names(&self, limits: GuessLimit, now: Timestamp) -> usize {
        let mut count = 0;
        let mut last_counted = None;
        // The budgets of one name follow each other.
        for (key, budget) in &self.by_key {
            if last_counted != Some(key.name) && budget.lock(key.holder(), limits, now).is_locked() {
                count += 1;
                last_counted = Some(key.name);
            }
        }
        count
    }

    pub(super) fn copy(&self, now: Timestamp, events: &mut Vec<GuessEvent>) {
        for (&BudgetKey { name, client }, budget) in &self.by_key {
            let at = budget.unlocked_at;
            if now < at.plus(WINDOW) {
                events.push(GuessEvent::Unlocked { name, at });
            }
            let wrong = |&Guess { at, secret }: &Guess| GuessEvent::Wrong {
                name,
                client,
                secret,
                address: NO_ADDRESS,
                at,
            };
            events.extend(budget.recent(now).iter().map(wrong));
        }
    }

    fn change<T>(&mut self, key: BudgetKey, now: Timestamp, change: impl FnOnce(&mut Budget) -> T) -> T {
        // Room is made before the change, so that a new name survives its first guess.
        let needed = self.bytes + BUDGET_BYTES + GROWTH * size_of::<Guess>();
        if BoundedTable::GuessBytesOfShard.overflows(needed, MAX_BYTES) {
            self.make_room(now);
        }
        self.bytes -= self.by_key.get(&key).map_or(0, Budget::bytes);
        let budget = self.by_key.entry(key).or_default();
        let result = change(budget);
        self.bytes += budget.bytes();
        result
    }

    /// Frees an eighth of the memory: the budgets with the fewest guesses, and of these the oldest.
    fn make_room(&mut self, now: Timestamp) {
        let rank = |guesses: &[Guess]| (guesses.len(), guesses.last().map(|guess| guess.at));
        let mut ranked: Vec<_> = self
            .by_key
            .iter()
            .map(|(key, budget)| (rank(budget.recent(now)), *key))
            .collect();
        ranked.sort_unstable();
        for (_, key) in ranked {
            if self.bytes <= BoundedTable::GuessBytesOfShard.limit(MAX_BYTES) / 8 * 7 {
                break;
            }
            self.bytes -= self.by_key.remove(&key).map_or(0, |budget| budget.bytes());
        }
    }
}
