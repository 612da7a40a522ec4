//! Lists the tables that fill while a node ages, and then drop or refuse entries.
//!
//! Each table keeps its limit next to its code. The test of three years makes them all small, and fails if one never fills.
//! Queues that empty within minutes, and the limits of what operators create, are in `docs/limits.md`.

use std::sync::OnceLock;

/// Only the program of the tests sets this.
static OBSERVER: OnceLock<fn(BoundedTable)> = OnceLock::new();

macro_rules! bounded_tables {
    ($($(#[$comment:meta])* $name:ident: $small:expr,)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum BoundedTable {
            $($(#[$comment])* $name,)*
        }

        impl BoundedTable {
            pub const ALL: &[Self] = &[$(Self::$name,)*];

            const fn limit_in_test(self) -> usize {
                match self {
                    $(Self::$name => $small,)*
                }
            }
        }
    };
}

bounded_tables! {
    // These are in the store.
    Changes: 60,
    RequestIds: 30,
    Revocations: 60,
    VersionsOfObject: 3,
    VersionBytes: 8 << 10,
    RestorableUsers: 4,
    SessionsOfAccount: 2,

    // These are in the memory or the files of each node.
    RememberedLoginBytes: 1 << 20,
    LoginsWithEqualNames: 2,
    /// This index is built from the revocations, so it must be larger than they are.
    RemovedNames: 150,
    /// Each cache of verified passwords or of a backend's answers has this limit.
    CacheEntries: 20,
    UnwrittenLastLogins: 10,
    KnownClientsOfShard: 8,
    GuessBytesOfShard: 1 << 10,
    GuessingAddresses: 32,
    ListedAddresses: 2,
    GuessEvents: 64,
    GuessOrigins: 4,
    Denials: 20,
    DeniedTopics: 10,
    CountedChains: 2,
    KnownBrokers: 2,
    ImportJobs: 1,
    BulkJobs: 1,
    /// The limit is that of one file. The table is full when the oldest file is deleted.
    AuditBytes: 2 << 10,
}

impl BoundedTable {
    /// Makes all tables of this process small, and reports each overflow. Call it first, and on all nodes, because apply reads limits.
    pub fn shrink_for_test(on_full: fn(Self)) {
        OBSERVER.get_or_init(|| on_full);
    }

    #[inline]
    pub fn limit(self, usual: usize) -> usize {
        if OBSERVER.get().is_some() {
            usual.min(self.limit_in_test())
        } else {
            usual
        }
    }

    /// Whether the table would be beyond its limit with this size. The caller must then drop or refuse an entry.
    #[inline]
    pub fn overflows(self, size: usize, usual_limit: usize) -> bool {
        let overflows = size > self.limit(usual_limit);
        if overflows {
            self.note_full();
        }
        overflows
    }

    pub fn note_full(self) {
        if let Some(on_full) = OBSERVER.get() {
            on_full(self);
        }
    }
}
