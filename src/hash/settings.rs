//! Limits of password hashing: threads, memory and queue.

use std::num::NonZero;
use std::thread;

use serde::{Deserialize, Serialize};

use super::machine;

/// Without a setting, hashing may use a quarter of the memory, within these limits. The minimum is one hash of the `hardened` preset.
const MIN_MIB: u64 = 64;
const MAX_MIB: u64 = 4096;

/// Limits of hashing.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Settings {
    /// Number of threads. 0: one less than there are processor cores.
    pub threads: usize,
    /// Memory for all hashes together, in MiB. 0: a quarter of the memory of the machine or container, between 64 MiB and 4 GiB.
    pub memory_mib: u32,
    /// Limit of passwords in the queue. More are refused.
    pub queue: usize,
    /// Limit of the time in the queue, in milliseconds. The deadline of a login can end it earlier.
    pub queue_timeout_ms: u64,
    /// Stored hashes that are replaced by stronger ones per second after a login. 0: none.
    pub rehash_per_second: u32,
    /// How long a verified password is remembered, in seconds (± 10 %). 0: no cache.
    pub cache_ttl_s: u64,
    /// Limit of remembered passwords.
    pub cache_entries: usize,
    /// Whether the nodes exchange their remembered passwords.
    pub cache_shared: bool,
    /// Whether the remembered passwords of built-in users are saved, so that they outlast a restart of all nodes.
    pub cache_saved: bool,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            threads: 0,
            memory_mib: 0,
            queue: 4096,
            queue_timeout_ms: 30_000,
            rehash_per_second: 20,
            cache_ttl_s: 86_400,
            cache_entries: 1_000_000,
            cache_shared: true,
            cache_saved: false,
        }
    }
}

impl Settings {
    /// One core remains for Raft and the network.
    pub(super) fn thread_count(&self) -> usize {
        match self.threads {
            0 => cores().saturating_sub(1).max(1),
            threads => threads,
        }
    }

    /// Imports may use the remaining core too, unless the operator has set the number of threads.
    pub(super) fn spare_threads(&self) -> usize {
        usize::from(self.threads == 0 && cores() > 1)
    }

    /// The memory for all hashes together.
    pub(super) fn memory_kib(&self) -> u32 {
        let mib = match self.memory_mib {
            0 => default_mib(machine::memory()),
            mib => mib,
        };
        mib.saturating_mul(1024)
    }
}

fn cores() -> usize {
    thread::available_parallelism().map_or(1, NonZero::get)
}

/// A quarter of the machine's memory, if it is known.
fn default_mib(bytes: Option<u64>) -> u32 {
    let mib = bytes.map_or(MIN_MIB, |bytes| (bytes >> 20) / 4);
    u32::try_from(mib.clamp(MIN_MIB, MAX_MIB)).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::{Settings, default_mib};

    #[test]
    fn hashing_uses_a_quarter_of_the_memory_within_limits() {
        assert_eq!(default_mib(Some(8 << 30)), 2048);
        assert_eq!(default_mib(Some(128 << 20)), 64);
        assert_eq!(default_mib(Some(1 << 40)), 4096);
        assert_eq!(default_mib(None), 64);
    }

    #[test]
    fn configured_limits_apply() {
        let settings = Settings {
            memory_mib: 3,
            threads: 7,
            ..Settings::default()
        };
        assert_eq!((settings.memory_kib(), settings.thread_count()), (3072, 7));
        assert!(Settings::default().memory_kib() >= 64 << 10);
    }
}
