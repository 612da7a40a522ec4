//! The options of the plugin and the settings of the cluster in one run.

use std::time::Duration;

use fastrand::Rng;

/// This `stale_ms` outlasts each fault.
const LONG_STALE: Duration = Duration::from_secs(600);

#[derive(Clone, Debug)]
pub(super) struct Settings {
    pub(super) cache: Duration,
    pub(super) stale: Duration,
    pub(super) readmits: bool,
    pub(super) admits_during_outage: bool,
    /// The sources have `max_stale`.
    pub(super) keeps_old_answers: bool,
    /// The broker knows only nginx, which spreads its requests over the nodes.
    pub(super) has_load_balancer: bool,
    /// Half of the built-in users have a slow hash, and the first login of the others gives them one.
    pub(super) has_slow_hashes: bool,
    /// No check depends on these options, or on these flags of `settings set`.
    other_options: Vec<String>,
    other_flags: Vec<String>,
}

/// The defaults of the product.
impl Default for Settings {
    fn default() -> Self {
        Self {
            cache: Duration::from_secs(5),
            stale: Duration::from_secs(10),
            readmits: true,
            admits_during_outage: false,
            keeps_old_answers: false,
            has_load_balancer: false,
            has_slow_hashes: false,
            other_options: Vec::new(),
            other_flags: Vec::new(),
        }
    }
}

fn pick<T: Copy>(rng: &mut Rng, values: &[T]) -> T {
    values[rng.usize(..values.len())]
}

impl Settings {
    /// The manual says that lists of less than five seconds can lose messages, so no run has them.
    pub(super) fn draw(rng: &mut Rng) -> Self {
        let cache = pick(rng, &[1, 5, 5, 10]);
        let shortest_stale = Duration::from_secs(5_u64.saturating_sub(cache));
        Self {
            cache: Duration::from_secs(cache),
            stale: pick(
                rng,
                &[
                    shortest_stale,
                    Duration::from_secs(10),
                    LONG_STALE,
                    LONG_STALE,
                    LONG_STALE,
                ],
            ),
            readmits: rng.usize(..8) > 0,
            admits_during_outage: rng.usize(..4) > 0,
            keeps_old_answers: rng.usize(..3) == 0,
            has_load_balancer: rng.usize(..3) == 0,
            has_slow_hashes: rng.bool(),
            other_options: vec![
                format!("timeout_ms {}", pick(rng, &[100, 250, 250, 1000])),
                format!("pause_ms {}", pick(rng, &[0, 1000, 1000, 3000])),
                format!("login_ms_per_second {}", pick(rng, &[100, 250, 500])),
                format!("source_ms_per_second {}", pick(rng, &[100, 250, 1000])),
                format!("filter_subscriptions {}", rng.bool()),
                format!("shared_subscriptions {}", rng.bool()),
            ],
            other_flags: vec![
                format!("--detailed-reasons {}", rng.bool()),
                format!("--max-staleness {}", pick(rng, &["10s", "5m"])),
            ],
        }
    }

    pub(super) fn plugin_lines(&self) -> String {
        let checked = [
            format!("cache_ms {}", self.cache.as_millis()),
            format!("stale_ms {}", self.stale.as_millis()),
            format!("readmit {}", self.readmits),
        ];
        let options = checked.iter().chain(&self.other_options);
        options.map(|option| format!("plugin_opt_{option}\n")).collect()
    }

    pub(super) fn cluster_command(&self) -> String {
        let flags = self.other_flags.join(" ");
        format!(
            "settings set --yes --admit-during-outage {} {flags}",
            self.admits_during_outage
        )
    }

    /// Whether returning devices must get in during each outage of a run.
    pub(super) fn promises_returns(&self) -> bool {
        self.readmits && self.admits_during_outage && self.stale == LONG_STALE
    }
}
