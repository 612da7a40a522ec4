//! The wrong passwords in one budget, and how long they make its clients wait.

use std::time::Duration;

use portcullis_model::auth::{GuessLimit, Timestamp};

use super::budget_key::Holder;

pub(super) const WINDOW: Duration = Duration::from_secs(24 * 3600);
/// After this many guesses, strangers and SCRAM clients wait for each further one.
pub(super) const WITHOUT_WAIT: usize = 5;
/// The waits of strangers, in seconds. The last one repeats.
const STRANGER_WAITS: [u64; 7] = [1, 2, 4, 8, 16, 32, 60];
/// The waits of one SCRAM client. Without them, an outdated device would use up its day in seconds, and stay out after its update.
const PROVER_WAITS: [u64; 5] = [4, 30, 240, 1800, 14_400];
/// The waits of a known client that its backend passes on. They allow about 50 passwords a day.
const RETURNING_WAITS: [u64; 20] = [
    0, 0, 0, 0, 0, 0, 0, 0, 1, 2, 4, 8, 16, 32, 60, 120, 300, 600, 1800, 3600,
];
/// One unknown SCRAM client gets this many of the strangers' guesses.
const PROOFS_OF_NEW_CLIENT: u32 = 10;
/// These bits mark the tag of a proof as that of a client which has failed before.
const RETRY_MARK: u64 = 0xff_ffff << 40;

/// Marks the tag of a proof as a retry. Retries never make a first attempt wait, and get at most half of the strangers' budget.
pub(super) const fn as_retry(secret: u64) -> u64 {
    secret | RETRY_MARK
}

pub(super) const fn is_retry(secret: u64) -> bool {
    secret & RETRY_MARK == RETRY_MARK
}

#[derive(Clone, Copy)]
pub(super) struct Guess {
    pub(super) at: Timestamp,
    /// The tag of the password.
    pub(super) secret: u64,
}

/// A budget as it applies to the next attempt.
#[derive(Clone, Copy)]
pub(super) struct Allowance<'a> {
    /// The guesses of the last 24 hours, oldest first.
    pub(super) guesses: &'a [Guess],
    pub(super) holder: Holder,
    pub(super) limits: GuessLimit,
    pub(super) is_retry: bool,
}

impl Allowance<'_> {
    pub(super) fn locked_until(self, now: Timestamp) -> Option<Timestamp> {
        let limit = self.limit()?;
        let mut end = used_up_until(self.guesses.iter(), limit).max(self.wait_until());
        if self.is_retry {
            let retries = self.guesses.iter().filter(|guess| is_retry(guess.secret));
            end = end.max(used_up_until(retries, limit.div_ceil(2)));
        }
        end.filter(|end| now < *end)
    }

    /// Whether the attempt would be locked if this many running checks fail.
    pub(super) fn is_taken_by(self, running: usize) -> bool {
        let Some(limit) = self.limit() else {
            return false;
        };
        if running == 0 {
            return false;
        }
        let would_wait = !self.waits().is_empty() && self.delaying().count() + running >= WITHOUT_WAIT;
        would_wait || self.guesses.len() + running >= limit
    }

    fn limit(self) -> Option<usize> {
        let limit = match self.holder {
            Holder::Strangers => self.limits.unknown,
            Holder::Client | Holder::Network | Holder::Prover => self.limits.known,
            Holder::NewProver => self.limits.unknown.min(PROOFS_OF_NEW_CLIENT),
            Holder::Returning if self.limits.known > 0 => u32::MAX,
            Holder::Origin | Holder::Returning => return None,
        };
        // The setting 0 turns the limit off.
        (limit > 0).then_some(limit as usize)
    }

    const fn waits(self) -> &'static [u64] {
        match self.holder {
            Holder::Strangers => &STRANGER_WAITS,
            Holder::Prover | Holder::NewProver => &PROVER_WAITS,
            Holder::Returning => &RETURNING_WAITS,
            Holder::Client | Holder::Network | Holder::Origin => &[],
        }
    }

    /// The guesses that make the attempt wait.
    fn delaying(&self) -> impl DoubleEndedIterator<Item = &Guess> {
        self.guesses
            .iter()
            .filter(|guess| self.is_retry || !is_retry(guess.secret))
    }

    fn wait_until(self) -> Option<Timestamp> {
        let step = self.delaying().count().checked_sub(WITHOUT_WAIT)?;
        let seconds = self.waits().get(step).or(self.waits().last())?;
        let last = self.delaying().next_back()?;
        Some(last.at.plus(Duration::from_secs(*seconds)))
    }
}

/// When fewer than `limit` of these guesses will be left in the window. `None` if there are fewer now.
fn used_up_until<'a>(mut guesses: impl DoubleEndedIterator<Item = &'a Guess>, limit: usize) -> Option<Timestamp> {
    let oldest = guesses.nth_back(limit - 1)?;
    Some(oldest.at.plus(WINDOW))
}
