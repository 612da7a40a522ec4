//! By when a change must have reached the broker. That depends on its options, and on the outages of the run.

use std::time::{Duration, Instant};

use super::changes::Measure;
use super::settings::Settings;
use super::site::SOURCE_TTL;

/// The time for elections, new connections and the requests that a busy machine fails to answer.
const MARGIN: Duration = Duration::from_secs(4);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Missing {
    Nodes,
    Source,
}

#[derive(Clone, Copy)]
pub(super) struct Outage {
    pub(super) missing: Missing,
    pub(super) begun_at: Instant,
    pub(super) ended_at: Instant,
}

pub(super) struct Deadlines {
    pub(super) settings: Settings,
    /// In the order of their times.
    pub(super) outages: Vec<Outage>,
}

impl Deadlines {
    /// From this time on, the broker must obey a measure that was imposed or lifted at `changed_at`.
    pub(super) fn of(&self, measure: Measure, changed_at: Instant) -> Instant {
        let is_in_source = measure == Measure::DenialOfSource;
        let in_cache = if is_in_source { SOURCE_TTL } else { Duration::ZERO };
        let fresh_until = changed_at + in_cache + self.settings.cache;
        let mut deadline = fresh_until + MARGIN;
        for outage in &self.outages {
            let hides_change = is_in_source || outage.missing == Missing::Nodes;
            if hides_change && outage.begun_at < deadline {
                deadline = deadline.max(outage.ended_at + in_cache + self.settings.cache + MARGIN);
            }
        }
        if is_in_source && self.settings.keeps_old_answers {
            return deadline;
        }
        deadline.min(fresh_until + self.settings.stale)
    }

    /// A receipt excepts a broker that reaches no node, if that admits devices then.
    pub(super) fn is_excepted_from_receipts(&self, time: Instant) -> bool {
        let is_cut_off = |outage: &Outage| {
            outage.missing == Missing::Nodes && (outage.begun_at..outage.ended_at + MARGIN).contains(&time)
        };
        self.settings.admits_during_outage && self.outages.iter().any(is_cut_off)
    }
}
