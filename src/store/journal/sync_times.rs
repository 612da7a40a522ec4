//! How long the disk of the journal takes for a sync.

use std::collections::VecDeque;
use std::time::Duration;

/// The buckets of the histogram, from an SSD to a throttled volume.
const BOUNDS_MS: [u64; 11] = [1, 2, 5, 10, 25, 50, 100, 250, 500, 1000, 5000];
/// The median of this many syncs follows a change of the disk soon, and ignores a single stall.
const RECENT_SYNCS: usize = 5;

/// The syncs since the start of the node.
#[derive(Clone, Debug, Default)]
pub struct SyncTimes {
    recent: VecDeque<Duration>,
    /// The syncs that have taken at most the time of each bound.
    counts: [u64; BOUNDS_MS.len()],
    pub count: u64,
    pub sum: Duration,
}

impl SyncTimes {
    pub(super) fn record(&mut self, time: Duration) {
        self.recent.push_front(time);
        self.recent.truncate(RECENT_SYNCS);
        for (count, bound) in self.counts.iter_mut().zip(BOUNDS_MS) {
            *count += u64::from(time <= Duration::from_millis(bound));
        }
        self.count += 1;
        self.sum += time;
    }

    /// The median of the last syncs. `None` before the first one.
    pub fn usual(&self) -> Option<Duration> {
        let mut sorted = Vec::from(self.recent.clone());
        sorted.sort_unstable();
        sorted.get(sorted.len() / 2).copied()
    }

    /// Each bound with the number of syncs that have taken at most that time.
    pub fn buckets(&self) -> impl Iterator<Item = (Duration, u64)> + use<> {
        BOUNDS_MS.map(Duration::from_millis).into_iter().zip(self.counts)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_stall_is_counted_but_only_three_make_a_slow_disk() {
        let mut times = SyncTimes::default();
        assert_eq!(times.usual(), None);
        let mut usual_after = |syncs: &[u64]| {
            syncs
                .iter()
                .for_each(|millis| times.record(Duration::from_millis(*millis)));
            times.usual().unwrap().as_millis()
        };
        assert_eq!(usual_after(&[2, 2, 2, 2, 9000]), 2);
        assert_eq!(usual_after(&[400, 400]), 400);
        assert_eq!(usual_after(&[3, 3, 3]), 3);

        let counts: Vec<_> = times.buckets().map(|(_, count)| count).collect();
        assert_eq!(counts, [0, 4, 7, 7, 7, 7, 7, 7, 9, 9, 9]);
        assert_eq!((times.count, times.sum.as_millis()), (10, 9817));
    }
}
