//! Limits the log lines that other nodes can cause, so that no peer floods the log.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tracing::callsite::Identifier;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;

/// The code that serves and calls other nodes.
const TARGETS: [&str; 5] = ["portcullis_cluster", "openraft", "h2", "hyper", "rustls"];
/// Each place in that code logs at most this many lines in a period. Every member can have one.
const MAX_LINES: u32 = 32;
const PERIOD: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct PeerLogLimit {
    periods: Mutex<HashMap<Identifier, LogPeriod>>,
}

struct LogPeriod {
    began: Instant,
    lines: u32,
}

impl LogPeriod {
    fn admit(&mut self, now: Instant) -> bool {
        if now.duration_since(self.began) >= PERIOD {
            *self = Self { began: now, lines: 0 };
        }
        self.lines = self.lines.saturating_add(1);
        self.lines <= MAX_LINES
    }
}

impl<S: Subscriber> Layer<S> for PeerLogLimit {
    fn event_enabled(&self, event: &Event<'_>, _: Context<'_, S>) -> bool {
        let place = event.metadata();
        // An operator who has asked for details gets all of them.
        let is_detail = *place.level() > Level::INFO;
        if is_detail || !TARGETS.iter().any(|target| place.target().starts_with(target)) {
            return true;
        }
        let now = Instant::now();
        let mut periods = self.periods.lock();
        let first = LogPeriod { began: now, lines: 0 };
        periods.entry(place.callsite()).or_insert(first).admit(now)
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Seek as _};

    use tracing_subscriber::layer::SubscriberExt as _;

    use super::*;

    #[test]
    fn a_flood_of_one_line_hides_no_other_line() {
        let mut file = tempfile::tempfile().unwrap();
        let log = tracing_subscriber::fmt().with_writer(file.try_clone().unwrap());
        tracing::subscriber::with_default(log.finish().with(PeerLogLimit::default()), || {
            for _ in 0..100 {
                tracing::warn!(target: "openraft::core", "vote failed");
                tracing::info!(target: "portcullis_server::login", "login denied");
            }
            tracing::warn!(target: "openraft::core", "storage failed");
        });
        let mut text = String::new();
        file.rewind().unwrap();
        file.read_to_string(&mut text).unwrap();
        let counts = ["vote failed", "login denied", "storage failed"].map(|line| text.matches(line).count());
        assert_eq!(counts, [32, 100, 1]);
    }

    #[test]
    fn a_place_logs_again_in_the_next_period() {
        let began = Instant::now();
        let mut period = LogPeriod {
            began,
            lines: MAX_LINES,
        };
        assert!(!period.admit(began + PERIOD / 2));
        assert!(period.admit(began + PERIOD));
    }
}
