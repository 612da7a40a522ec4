//! How long a login may take: the deadline of its caller, and within that the time of the authenticator that is being asked.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// The time limits of one login. By default there are none.
#[derive(Debug, Default)]
pub struct Deadline {
    callers: Option<Instant>,
    given_up_at: Option<Instant>,
    /// The limit is behind a lock, because the authenticators of a chain share the credentials.
    step: Mutex<Option<StepLimit>>,
}

/// The time of one authenticator.
#[derive(Clone, Copy, Debug)]
pub struct StepLimit {
    pub started: Instant,
    /// Queues and hashes give up after this time.
    pub timeout: Duration,
    /// How many authenticators are asked if this one fails.
    pub followers: u32,
}

impl Deadline {
    pub const fn at(callers: Instant) -> Self {
        Self {
            callers: Some(callers),
            given_up_at: None,
            step: Mutex::new(None),
        }
    }

    #[must_use]
    pub const fn giving_up_at(mut self, time: Option<Instant>) -> Self {
        self.given_up_at = time;
        self
    }

    /// When the broker refuses its client, although the login goes on. A later answer can only serve the client's next attempt.
    pub const fn given_up_at(&self) -> Option<Instant> {
        self.given_up_at
    }

    /// When the caller stops waiting.
    pub const fn callers(&self) -> Option<Instant> {
        self.callers
    }

    /// Replaces the limit of the previous authenticator.
    pub fn begin_step(&self, limit: StepLimit) {
        *self.step.lock() = Some(limit);
    }

    pub fn step(&self) -> Option<StepLimit> {
        *self.step.lock()
    }

    /// When queues and hashes on this node give up: the earlier of both limits.
    pub fn of_work(&self) -> Option<Instant> {
        let step = self.step().map(|step| step.started + step.timeout);
        self.callers.into_iter().chain(step).min()
    }
}

impl Clone for Deadline {
    fn clone(&self) -> Self {
        Self {
            callers: self.callers,
            given_up_at: self.given_up_at,
            step: Mutex::new(self.step()),
        }
    }
}
