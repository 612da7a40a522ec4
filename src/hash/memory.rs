//! Memory for Argon2, reused between hashes. Mapping and clearing new memory would take a quarter of a login.

use std::collections::VecDeque;

use ::argon2::Block;
use parking_lot::Mutex;

/// Memory that is in use or ready for reuse, up to a limit.
pub(super) struct MemoryCache {
    limit_kib: u32,
    state: Mutex<CacheState>,
}

#[derive(Default)]
struct CacheState {
    /// KiB of running hashes.
    used: u32,
    /// Unused memory, oldest first.
    idle: VecDeque<IdleMemory>,
}

struct IdleMemory {
    /// The size of the hash that has used the blocks.
    kib: u32,
    blocks: Vec<Block>,
}

impl CacheState {
    fn idle_kib(&self) -> u32 {
        self.idle.iter().map(|idle| idle.kib).sum()
    }
}

impl MemoryCache {
    pub(super) fn new(limit_kib: u32) -> Self {
        Self {
            limit_kib,
            state: Mutex::default(),
        }
    }

    /// Returns memory of an earlier hash of the same size, or none. Frees other memory if the hash would exceed the limit.
    pub(super) fn take(&self, kib: u32) -> HashMemory<'_> {
        // This memory is unmapped after the lock is released.
        let mut surplus = Vec::new();
        let mut state = self.state.lock();
        let same_size = state.idle.iter().position(|idle| idle.kib == kib);
        let reused = same_size.and_then(|index| state.idle.remove(index));
        state.used = state.used.saturating_add(kib);
        while state.used.saturating_add(state.idle_kib()) > self.limit_kib {
            let Some(oldest) = state.idle.pop_front() else { break };
            surplus.push(oldest);
        }
        drop(state);
        HashMemory {
            cache: self,
            kib,
            blocks: reused.map(|idle| idle.blocks).unwrap_or_default(),
        }
    }
}

/// The memory of one hash. Returns to the cache when it is dropped.
pub(super) struct HashMemory<'a> {
    cache: &'a MemoryCache,
    kib: u32,
    pub(super) blocks: Vec<Block>,
}

impl Drop for HashMemory<'_> {
    fn drop(&mut self) {
        let mut state = self.cache.state.lock();
        state.used = state.used.saturating_sub(self.kib);
        if !self.blocks.is_empty() {
            state.idle.push_back(IdleMemory {
                kib: self.kib,
                blocks: std::mem::take(&mut self.blocks),
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Block, MemoryCache};

    fn hash(cache: &MemoryCache, kib: u32) {
        cache.take(kib).blocks = vec![Block::new(); 10];
    }

    fn idle(cache: &MemoryCache) -> Vec<u32> {
        cache.state.lock().idle.iter().map(|idle| idle.kib).collect()
    }

    #[test]
    fn memory_is_reused_for_hashes_of_the_same_size() {
        let cache = MemoryCache::new(100);
        hash(&cache, 40);
        assert_eq!(idle(&cache), [40]);
        let memory = cache.take(40);
        assert_eq!((idle(&cache), memory.blocks.len()), (vec![], 10));
        drop(memory);
        assert_eq!((idle(&cache), cache.state.lock().used), (vec![40], 0));
    }

    #[test]
    fn idle_memory_is_freed_if_a_hash_needs_it() {
        let cache = MemoryCache::new(100);
        for kib in [30, 20, 10] {
            hash(&cache, kib);
        }
        assert_eq!(idle(&cache), [30, 20, 10]);
        let memory = cache.take(60);
        assert_eq!(idle(&cache), [20, 10]);
        drop(memory);
        drop(cache.take(100));
        assert_eq!(idle(&cache), [0; 0]);
    }

    #[test]
    fn a_hash_that_panics_returns_its_memory() {
        let cache = MemoryCache::new(100);
        let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            let _memory = cache.take(70);
            panic!("in a test");
        }));
        assert!(result.is_err());
        assert_eq!(cache.state.lock().used, 0);
    }
}
