//! The time of the limits. It follows the monotonic clock, so setting the wall clock neither ends a lock nor extends it.

use std::sync::Arc;

use portcullis_model::auth::{Clock, GuessEvent, Instant, Timestamp};

/// A smaller difference comes from reading two clocks one after the other, and must not reorder events.
const MIN_SHIFT_MS: u64 = 500;

pub(super) struct SteadyClock {
    clock: Arc<dyn Clock>,
    started: Instant,
    started_at: Timestamp,
}

/// Converts between steady time and wall time, which other nodes, the disk and operators use.
#[derive(Clone, Copy)]
pub(super) struct TimeShift {
    millis: i64,
}

impl SteadyClock {
    pub(super) fn new(clock: Arc<dyn Clock>) -> Self {
        Self {
            started: clock.instant(),
            started_at: clock.now(),
            clock,
        }
    }

    pub(super) fn now(&self) -> Timestamp {
        self.started_at.plus(self.clock.instant().since(self.started))
    }

    pub(super) fn to_wall_time(&self) -> TimeShift {
        let millis = self.clock.now().0.cast_signed().saturating_sub_unsigned(self.now().0);
        if millis.unsigned_abs() < MIN_SHIFT_MS {
            return TimeShift { millis: 0 };
        }
        TimeShift { millis }
    }

    pub(super) fn to_steady_time(&self) -> TimeShift {
        TimeShift {
            millis: self.to_wall_time().millis.saturating_neg(),
        }
    }
}

impl TimeShift {
    pub(super) const fn time(self, time: Timestamp) -> Timestamp {
        Timestamp(time.0.saturating_add_signed(self.millis))
    }

    pub(super) const fn event(self, mut event: GuessEvent) -> GuessEvent {
        match &mut event {
            GuessEvent::Known { at, .. }
            | GuessEvent::Wrong { at, .. }
            | GuessEvent::Address { refilled_at: at, .. }
            | GuessEvent::Unlocked { at, .. }
            | GuessEvent::Repeated { at, .. }
            | GuessEvent::Limited { at, .. }
            | GuessEvent::LimitedForTenant { at, .. } => *at = self.time(*at),
            GuessEvent::Withdrawn { .. } => {}
        }
        event
    }
}
