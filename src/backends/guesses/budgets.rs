//! The wrong passwords of the last 24 hours for each name, and the checks that are in progress.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::auth::{GuessEvent, GuessLimit, Timestamp};

const WINDOW: Duration = Duration::from_secs(24 * 3600);
/// After this many guesses, unknown clients wait 1, 2, 4 … seconds for each further one.
const WITHOUT_WAIT: usize = 5;
const MAX_WAIT: Duration = Duration::from_secs(60);
/// Of one shard: 24 MiB in all.
pub(super) const MAX_BYTES: usize = 384 << 10;
/// A budget in a half-empty node of the tree.
const BUDGET_BYTES: usize = 112;
/// The list of a budget grows by this many guesses.
const GROWTH: usize = 4;

/// The client of the budget that all unknown clients of a name share.
pub(super) const UNKNOWN: u64 = 0;

/// Identifies a budget.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct BudgetKey {
    pub(super) name: u64,
    pub(super) client: u64,
}

impl BudgetKey {
    const fn of_unknown(name: u64) -> Self {
        Self { name, client: UNKNOWN }
    }

    const fn limit(self, limits: GuessLimit) -> usize {
        (if self.client == UNKNOWN {
            limits.unknown
        } else {
            limits.known
        }) as usize
    }
}

/// What the limits do to the clients of one name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NameLock {
    /// Different wrong passwords in the last 24 hours, from all clients.
    pub wrong_passwords: u32,
    /// Set while clients that have not logged in with the name are refused.
    pub until: Option<Timestamp>,
    /// Clients that have logged in with the name, and are refused now.
    pub known_clients: u32,
}

impl NameLock {
    pub const fn is_locked(&self) -> bool {
        self.until.is_some() || self.known_clients > 0
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Admission {
    /// The same password was wrong before. Checking it again is free.
    Repeat,
    /// To be ended with [`Budgets::release`].
    Reserved,
    /// The checks in progress would use up the budget if they fail.
    Busy,
    LockedUntil(Timestamp),
}

#[derive(Default)]
struct Budget {
    /// The time and the tag of each wrong password, oldest first.
    guesses: Vec<(Timestamp, u64)>,
    /// Guesses up to this time do not count, also if another node still reports them. Only in the budget of unknown clients.
    unlocked_at: Timestamp,
}

impl Budget {
    fn recent(&self, now: Timestamp) -> &[(Timestamp, u64)] {
        let expired = self.guesses.partition_point(|(at, _)| at.plus(WINDOW) <= now);
        self.guesses.get(expired..).unwrap_or_default()
    }

    fn bytes(&self) -> usize {
        BUDGET_BYTES + self.guesses.capacity() * size_of::<(Timestamp, u64)>()
    }

    fn locked_until(&self, key: BudgetKey, limits: GuessLimit, now: Timestamp) -> Option<Timestamp> {
        let (guesses, limit) = (self.recent(now), key.limit(limits));
        let (last, _) = guesses.last().filter(|_| limit > 0)?;
        let used_up = guesses.len().checked_sub(limit).and_then(|index| guesses.get(index));
        let doublings = guesses
            .len()
            .checked_sub(WITHOUT_WAIT)
            .filter(|_| key.client == UNKNOWN);
        let wait = doublings.map(|doublings| MAX_WAIT.min(Duration::from_secs(1 << doublings.min(6))));
        let ends = [used_up.map(|(at, _)| at.plus(WINDOW)), wait.map(|wait| last.plus(wait))];
        ends.into_iter().flatten().max().filter(|end| now < *end)
    }
}

/// One password that is being checked, and the number of logins that have sent it.
struct Check {
    key: BudgetKey,
    secret: u64,
    logins: u32,
}

/// The budgets of the names of one shard.
#[derive(Default)]
pub(super) struct Budgets {
    by_key: BTreeMap<BudgetKey, Budget>,
    pub(super) bytes: usize,
    /// Bounded by the requests that the ports admit.
    checks: Vec<Check>,
}

impl Budgets {
    pub(super) fn reserve(&mut self, key: BudgetKey, secret: u64, limits: GuessLimit, now: Timestamp) -> Admission {
        let budget = self.by_key.get(&key);
        let guesses = budget.map_or(&[][..], |budget| budget.recent(now));
        if guesses.iter().any(|(_, wrong)| *wrong == secret) {
            return Admission::Repeat;
        }
        if let Some(end) = budget.and_then(|budget| budget.locked_until(key, limits, now)) {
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
        let limit = key.limit(limits);
        let at_once = if key.client == UNKNOWN {
            limit.min(WITHOUT_WAIT)
        } else {
            limit
        };
        if limit > 0 && running > 0 && guesses.len() + running >= at_once {
            return Admission::Busy;
        }
        self.checks.push(Check { key, secret, logins: 1 });
        Admission::Reserved
    }

    pub(super) fn release(&mut self, key: BudgetKey, secret: u64) {
        self.checks.retain_mut(|check| {
            check.logins -= u32::from(check.key == key && check.secret == secret);
            check.logins > 0
        });
    }

    /// Returns whether the guess is new.
    pub(super) fn add(&mut self, key: BudgetKey, secret: u64, at: Timestamp, now: Timestamp) -> bool {
        let shared = self.by_key.get(&BudgetKey::of_unknown(key.name));
        if at.plus(WINDOW) <= now || shared.is_some_and(|shared| at < shared.unlocked_at) {
            return false;
        }
        self.change(key, now, |Budget { guesses, .. }| {
            guesses.retain(|(at, _)| now < at.plus(WINDOW));
            if guesses.iter().any(|(_, wrong)| *wrong == secret) {
                return false;
            }
            // Only without a limit, or if several nodes have admitted the last guess.
            if guesses.len() >= GuessLimit::MAX as usize {
                guesses.remove(0);
            }
            if guesses.len() == guesses.capacity() {
                guesses.reserve_exact(GROWTH);
            }
            guesses.insert(guesses.partition_point(|(other, _)| *other <= at), (at, secret));
            true
        })
    }

    /// Forgets the guesses of all clients of a name up to this time.
    pub(super) fn unlock(&mut self, name: u64, at: Timestamp) {
        for (_, budget) in self.by_key.range_mut(Self::keys_of(name)) {
            budget.guesses.retain(|(guessed, _)| at < *guessed);
        }
        self.change(BudgetKey::of_unknown(name), at, |shared| {
            shared.unlocked_at = at.max(shared.unlocked_at)
        });
    }

    pub(super) fn lock_of(&self, name: u64, limits: GuessLimit, now: Timestamp) -> NameLock {
        let mut lock = NameLock::default();
        for (key, budget) in self.by_key.range(Self::keys_of(name)) {
            lock.wrong_passwords += budget.recent(now).len() as u32;
            match (key.client, budget.locked_until(*key, limits, now)) {
                (UNKNOWN, end) => lock.until = end,
                (_, end) => lock.known_clients += u32::from(end.is_some()),
            }
        }
        lock
    }

    /// The number of names that refuse some clients now.
    pub(super) fn locked_names(&self, limits: GuessLimit, now: Timestamp) -> usize {
        let locked = self
            .by_key
            .iter()
            .filter(|(key, budget)| budget.locked_until(**key, limits, now).is_some());
        let mut last = None;
        locked
            .filter(|(key, _)| last.replace(key.name) != Some(key.name))
            .count()
    }

    pub(super) fn copy(&self, now: Timestamp, events: &mut Vec<GuessEvent>) {
        for (&BudgetKey { name, client }, budget) in &self.by_key {
            let at = budget.unlocked_at;
            events.extend((now < at.plus(WINDOW)).then_some(GuessEvent::Unlocked { name, at }));
            let wrong = |&(at, secret): &(Timestamp, u64)| GuessEvent::Wrong {
                name,
                client,
                secret,
                address: 0,
                at,
            };
            events.extend(budget.recent(now).iter().map(wrong));
        }
    }

    const fn keys_of(name: u64) -> std::ops::RangeInclusive<BudgetKey> {
        BudgetKey::of_unknown(name)..=BudgetKey { name, client: u64::MAX }
    }

    fn change<T>(&mut self, key: BudgetKey, now: Timestamp, change: impl FnOnce(&mut Budget) -> T) -> T {
        // Before the change, so that a new name survives its first guess.
        if self.bytes + BUDGET_BYTES + GROWTH * size_of::<(Timestamp, u64)>() > MAX_BYTES {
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
        let rank = |guesses: &[(Timestamp, u64)]| (guesses.len(), guesses.last().map(|(at, _)| *at));
        let mut ranked: Vec<_> = self
            .by_key
            .iter()
            .map(|(key, budget)| (rank(budget.recent(now)), *key))
            .collect();
        ranked.sort_unstable();
        for (_, key) in ranked {
            if self.bytes <= MAX_BYTES / 8 * 7 {
                break;
            }
            self.bytes -= self.by_key.remove(&key).map_or(0, |budget| budget.bytes());
        }
    }
}
