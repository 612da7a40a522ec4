//! The pages in which releases up to 0.3.0 copy their caches.

use serde::{Deserialize, Serialize};

use super::grant::Grant;
use crate::auth::{CacheEntry, PageLimits, Relayed, SharedCache};

/// Entries for a node of release 0.3.0.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CachePage<V> {
    pub(crate) entries: Vec<CacheEntry<V>>,
    /// The position at which the next page begins.
    pub next: u64,
    pub has_more: bool,
}

impl<V> CachePage<V> {
    pub fn into_entries(self) -> Vec<Relayed<CacheEntry<V>>> {
        self.entries.into_iter().map(Relayed::of_unknown_origin).collect()
    }
}

/// Hides the tags, because they depend on passwords.
impl<V> std::fmt::Debug for CachePage<V> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CachePage")
            .field("next", &self.next)
            .finish_non_exhaustive()
    }
}

/// One page of each cache of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CachePages {
    /// Identifies the process. Positions begin at 0 again after a restart.
    pub run: u64,
    pub grants: CachePage<Grant>,
    /// `None` if the node does not share verified passwords.
    pub passwords: Option<CachePage<()>>,
}

impl<V: Clone> SharedCache<V> {
    /// Like [`Self::read`], in the form of release 0.3.0.
    pub fn page(&self, from: u64, with_copies: bool) -> CachePage<V> {
        let page = self.read(from, PageLimits::released(with_copies));
        CachePage {
            next: page.next,
            has_more: page.has_more,
            entries: page.into_entries(),
        }
    }
}
