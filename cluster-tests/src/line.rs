//! The distance and the capacity of a network path, which a proxy adds to its connections.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::Instant;

/// One megabit per second, in bytes.
pub const MEGABIT: u32 = 125_000;

/// One direction of the line of a node. All its connections share the capacity.
#[derive(Debug)]
pub struct Line {
    bytes_per_second: u32,
    free_at: Mutex<Instant>,
    bytes: AtomicU64,
}

impl Line {
    pub fn new(bytes_per_second: u32) -> Arc<Self> {
        Arc::new(Self {
            bytes_per_second,
            free_at: Mutex::new(Instant::now()),
            bytes: AtomicU64::new(0),
        })
    }

    /// The bytes that have passed, without the headers of TCP and IP.
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Queues some bytes, and returns when they will have passed.
    async fn reserve(&self, bytes: u64) -> Instant {
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        let mut free_at = self.free_at.lock().await;
        *free_at = Instant::now().max(*free_at) + Duration::from_secs(bytes) / self.bytes_per_second;
        *free_at
    }
}

/// The way of the data from one node to another.
#[derive(Clone, Debug, Default)]
pub struct NetworkPath {
    /// Half of the round trip.
    pub delay: Duration,
    pub lines: Vec<Arc<Line>>,
}

impl NetworkPath {
    /// Connections take turns on a line with chunks of this size.
    pub(crate) fn chunk_bytes(&self) -> usize {
        if self.lines.is_empty() { 64 << 10 } else { 4 << 10 }
    }

    /// Returns when the bytes have passed all lines.
    pub(crate) async fn pass(&self, bytes: usize) {
        let mut passed = None;
        for line in &self.lines {
            passed = passed.max(Some(line.reserve(bytes as u64).await));
        }
        if let Some(passed) = passed {
            tokio::time::sleep_until(passed).await;
        }
    }
}
