//! The wall time of a node. It is that of its machine, unless a majority of the voters contradicts it.
//!
//! Clocks are compared by their *origin*: the time that each showed when this process started, going back by the monotonic clock.
//! An origin changes only if its clock is set. So a node notices a jump at its very next reading, without a new report.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use parking_lot::Mutex;
use portcullis_model::auth::{Clock, Instant, Timestamp};

use crate::status::reports::millis;

/// Clocks agree if they differ by at most this much. A report can take a part of that to arrive.
const TOLERANCE_MS: u64 = 10_000;
/// A late report looks like a slow clock. So an earlier origin counts only when it has lasted this long.
const LATE_REPORTS: Duration = Duration::from_secs(5);
/// If a report has a time this far before that of an earlier one, it is not late: the clock was set back.
const MAX_REORDERING: Duration = Duration::from_secs(600);
/// A node that has heard no voter for this long follows its machine, which can have been frozen with its monotonic clock.
const ALONE_AFTER: Duration = Duration::from_secs(60);
/// Without a majority that agrees, the time is doubtful for this long after the start, when NTP may not have set it yet.
const DOUBT_AFTER_START: Duration = Duration::from_secs(3600);
const DOUBT_AFTER_JUMP: Duration = Duration::from_secs(24 * 3600);

/// Milliseconds since 1970. An origin is negative if its clock was set back to about that year.
type Origin = i64;

pub struct NodeClock {
    machine: Arc<dyn Clock>,
    started: Instant,
    /// This is unset while too few other voters have reported to outvote this node.
    bounds: ArcSwapOption<Bounds>,
    state: Mutex<ClockState>,
}

/// A majority of the voters contradicts each origin outside of these.
struct Bounds {
    earliest: Origin,
    latest: Origin,
}

#[derive(Default)]
struct ClockState {
    other_voters: BTreeMap<u64, ReportedClock>,
    is_voter: bool,
    voters: usize,
    /// The origin of the machine's clock at the last check.
    last_origin: Origin,
    /// The uptime at which the last start or jump is long enough ago.
    doubtful_until: Duration,
    /// The log has said that the machine is outvoted.
    is_outvoted: bool,
}

struct ReportedClock {
    time: Timestamp,
    origin: Origin,
    /// The reporting voter has found that most voters agree with its clock.
    is_confirmed: bool,
    reported_at: Instant,
    /// Since this instant, all reports have had an earlier origin.
    earlier_since: Option<Instant>,
}

const fn agree(one: Origin, other: Origin) -> bool {
    one.abs_diff(other) <= TOLERANCE_MS
}

impl NodeClock {
    pub fn new(machine: Arc<dyn Clock>) -> Self {
        let state = ClockState {
            last_origin: machine.now().0.cast_signed(),
            doubtful_until: DOUBT_AFTER_START,
            ..ClockState::default()
        };
        Self {
            started: machine.instant(),
            machine,
            bounds: ArcSwapOption::empty(),
            state: Mutex::new(state),
        }
    }

    pub(super) fn machine_time(&self) -> Timestamp {
        self.machine.now()
    }

    /// Returns what this node adds to the time that its machine has just shown.
    pub(super) fn correction_ms(&self, machine_time: Timestamp) -> i64 {
        let bounds = self.bounds.load();
        let Some(bounds) = bounds.as_deref() else {
            return 0;
        };
        let own = self.origin_of(machine_time);
        let median = own.max(bounds.earliest).min(bounds.latest);
        if agree(own, median) {
            0
        } else {
            median.saturating_sub(own)
        }
    }

    pub(super) fn contradicts(&self, time: Timestamp) -> bool {
        time.0.abs_diff(self.now().0) > TOLERANCE_MS
    }

    /// Whether a majority of the voters agrees with the time that this machine has just shown.
    pub(super) fn is_confirmed(&self, machine_time: Timestamp) -> bool {
        let mut state = self.state.lock();
        self.check_for_jump(&mut state, machine_time);
        state.is_confirmed(state.last_origin)
    }

    /// Records the time of another voter's machine. It counts from the next call of [`Self::compare`].
    pub(super) fn record(&self, voter: u64, time: Timestamp, is_confirmed: bool) {
        let now = self.instant();
        let origin = self.origin_of(time);
        let mut state = self.state.lock();
        if let Some(known) = state.other_voters.get_mut(&voter)
            && origin < known.origin
            && known.time <= time.plus(MAX_REORDERING)
            && now.since(*known.earlier_since.get_or_insert(now)) < LATE_REPORTS
        {
            known.reported_at = now;
            known.is_confirmed &= is_confirmed;
            return;
        }
        let clock = ReportedClock {
            time,
            origin,
            is_confirmed,
            reported_at: now,
            earlier_since: None,
        };
        state.other_voters.insert(voter, clock);
    }

    /// Compares the clocks of the voters. A silent one counts with its last report, because a majority has no other way to form then.
    pub(super) fn compare(&self, own_id: u64, voters: &BTreeSet<u64>) {
        let now = self.instant();
        let mut state = self.state.lock();
        state.other_voters.retain(|id, _| voters.contains(id));
        if state
            .other_voters
            .values()
            .all(|clock| now.since(clock.reported_at) > ALONE_AFTER)
        {
            state.other_voters.clear();
        }
        state.is_voter = voters.contains(&own_id);
        state.voters = voters.len();
        self.bounds.store(state.bounds().map(Arc::new));

        let machine_time = self.machine.now();
        self.check_for_jump(&mut state, machine_time);
        let correction_ms = self.correction_ms(machine_time);
        let was_outvoted = std::mem::replace(&mut state.is_outvoted, correction_ms != 0);
        if state.is_outvoted && !was_outvoted {
            tracing::warn!(correction_ms, "clock is wrong, using the time of the other voters");
        } else if was_outvoted && !state.is_outvoted {
            tracing::info!("clock of this machine in use again");
        }
    }

    fn uptime(&self) -> Duration {
        self.instant().since(self.started)
    }

    fn origin_of(&self, time: Timestamp) -> Origin {
        time.0.cast_signed().saturating_sub_unsigned(millis(self.uptime()))
    }

    fn check_for_jump(&self, state: &mut ClockState, machine_time: Timestamp) {
        let origin = self.origin_of(machine_time);
        if !agree(origin, state.last_origin) {
            tracing::warn!(
                seconds = origin.saturating_sub(state.last_origin) / 1000,
                "clock has jumped"
            );
            state.doubtful_until = self.uptime() + DOUBT_AFTER_JUMP;
        }
        state.last_origin = origin;
    }
}

impl ClockState {
    /// One clock proves nothing, even if it belongs to the only voter.
    fn needed_clocks(&self) -> usize {
        (self.voters / 2 + 1).max(2)
    }

    fn bounds(&self) -> Option<Bounds> {
        let mut origins: Vec<_> = self.other_voters.values().map(|clock| clock.origin).collect();
        origins.sort_unstable();
        let last_needed = self.needed_clocks() - 1;
        let has_unheard_voter = origins.len() + usize::from(self.is_voter) < self.voters;
        // A node that has started while a voter is silent lacks that clock, but another voter can still have it.
        if origins.len() <= last_needed && has_unheard_voter {
            let witness = self.other_voters.values().find(|clock| clock.is_confirmed)?;
            return Some(Bounds {
                earliest: witness.origin,
                latest: witness.origin,
            });
        }
        Some(Bounds {
            earliest: *origins.iter().nth_back(last_needed)?,
            latest: *origins.get(last_needed)?,
        })
    }

    fn is_confirmed(&self, origin: Origin) -> bool {
        let others = self.other_voters.values().map(|clock| clock.origin);
        let all = others.chain(self.is_voter.then_some(self.last_origin));
        all.filter(|one| agree(*one, origin)).count() >= self.needed_clocks()
    }
}

impl Clock for NodeClock {
    fn now(&self) -> Timestamp {
        let time = self.machine.now();
        Timestamp(time.0.saturating_add_signed(self.correction_ms(time)))
    }

    fn instant(&self) -> Instant {
        self.machine.instant()
    }

    fn since_epoch(&self) -> Duration {
        let time = self.machine.since_epoch();
        match self.correction_ms(Timestamp(millis(time))) {
            0 => time,
            correction => Duration::from_millis(millis(time).saturating_add_signed(correction)),
        }
    }

    fn is_doubtful(&self) -> bool {
        let mut state = self.state.lock();
        let machine_time = self.machine.now();
        self.check_for_jump(&mut state, machine_time);
        let correction = self.correction_ms(machine_time);
        if state.is_confirmed(state.last_origin.saturating_add(correction)) {
            return false;
        }
        correction != 0 || self.uptime() < state.doubtful_until
    }
}

#[cfg(test)]
mod tests {
    use portcullis_model::auth::TestClock;

    use super::*;

    const NOW: Timestamp = Timestamp(1_800_000_000_000);
    const HOUR: Duration = Duration::from_secs(3600);

    fn start() -> (Arc<TestClock>, NodeClock) {
        let machine = Arc::new(TestClock::at(NOW.0));
        (machine.clone(), NodeClock::new(machine))
    }

    fn in_hours(hours: i64) -> Timestamp {
        Timestamp(NOW.0.saturating_add_signed(hours * 3_600_000))
    }

    /// This node is voter 1. The others report clocks that are so many hours ahead.
    fn report(clock: &NodeClock, voters: u64, hours: &[i64]) {
        for (id, hours) in (2..).zip(hours) {
            clock.record(id, in_hours(*hours), false);
        }
        clock.compare(1, &(1..=voters).collect());
    }

    #[test]
    fn only_a_majority_changes_or_confirms_the_time_of_a_node() {
        let cases: [(u64, &[i64], i64, bool); 9] = [
            (2, &[9], 0, true),
            (3, &[9], 0, true),
            (3, &[0, 9], 0, false),
            (3, &[9, 9], 9, false),
            (3, &[-9, -9], -9, false),
            (3, &[-9, 9], 0, true),
            (3, &[5, 9], 5, true),
            (5, &[9, 9, 0, 0], 0, false),
            (5, &[9, 9, 9, 0], 9, false),
        ];
        for (voters, others, hours, is_doubtful) in cases {
            let (_, clock) = start();
            report(&clock, voters, others);
            assert_eq!(
                (clock.now(), clock.is_doubtful()),
                (in_hours(hours), is_doubtful),
                "{others:?}"
            );
        }
    }

    #[test]
    fn a_voter_that_has_heard_a_majority_stands_in_for_a_silent_one() {
        for (voters, hours) in [(3, 9), (2, 0)] {
            let (_, clock) = start();
            clock.record(2, in_hours(9), true);
            report(&clock, voters, &[]);
            assert_eq!(clock.now(), in_hours(hours));
            assert!(clock.is_doubtful() && !clock.is_confirmed(NOW));
        }
    }

    #[test]
    fn a_jump_has_no_effect_until_the_node_is_alone() {
        let (machine, clock) = start();
        report(&clock, 3, &[0, 0]);
        machine.correct_wall_clock(9 * HOUR);
        assert_eq!(clock.now(), NOW);
        machine.advance(HOUR);
        report(&clock, 3, &[]);
        assert_eq!((clock.now(), clock.is_doubtful()), (in_hours(10), true));
    }

    #[test]
    fn reports_that_have_waited_during_a_pause_do_not_set_the_time_back() {
        let (machine, clock) = start();
        report(&clock, 3, &[0, 0]);
        machine.advance(HOUR);
        report(&clock, 3, &[0, 0]);
        assert_eq!(clock.now(), in_hours(1));
        machine.advance(LATE_REPORTS);
        report(&clock, 3, &[0, 0]);
        assert_eq!(clock.now(), NOW);
    }

    #[test]
    fn a_single_node_doubts_its_time_after_its_start_and_after_a_jump() {
        let (machine, clock) = start();
        report(&clock, 1, &[]);
        for hours in [1, 24] {
            for _ in 0..hours {
                assert!(clock.is_doubtful());
                machine.advance(HOUR);
            }
            assert!(!clock.is_doubtful());
            machine.correct_wall_clock(HOUR);
        }
    }
}
