//! The pages in which nodes copy their state outside Raft from each other.
//!
//! Each kind of state lists its entries in the order in which this node has got them, each with the process that has written it.

use serde::{Deserialize, Serialize};

use super::remembered::LoginEntry;
use super::shared_cache::CacheEntry;
use crate::auth::blocking::guess::{GuessCursor, GuessEvent};
use crate::legacy::grant::Grant;

/// A page looks at no more entries, so that it holds its lock for a short time.
pub const PAGE_ENTRIES: usize = 8192;
/// The size of the pages for the disk, and for nodes of release 0.3.0.
pub const LARGE_PAGE_BYTES: usize = 1 << 20;

/// The process that has written an entry: a random number that a node draws at each start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Origin(pub u64);

impl Origin {
    /// The node that has the entry has written it. In a page, that is the sender.
    pub const OWN: Self = Self(0);
    /// The entry has come in a message of release 0.3.0, which names no origin.
    pub const UNKNOWN: Self = Self(1);
}

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Relayed<T> {
    pub origin: Origin,
    pub entry: T,
}

impl<T> Relayed<T> {
    pub const fn of_unknown_origin(entry: T) -> Self {
        Self {
            origin: Origin::UNKNOWN,
            entry,
        }
    }
}

/// Whose entries a page has.
#[derive(Clone, Copy)]
pub enum WantedOrigins<'a> {
    Own,
    AllExcept(&'a [Origin]),
}

impl WantedOrigins<'_> {
    /// The choice in the requests of release 0.3.0.
    pub const fn released(with_copies: bool) -> Self {
        if with_copies { Self::AllExcept(&[]) } else { Self::Own }
    }

    fn has(self, origin: Origin) -> bool {
        match self {
            Self::Own => origin == Origin::OWN,
            Self::AllExcept(skipped) => !skipped.contains(&origin),
        }
    }
}

#[derive(Clone, Copy)]
pub struct PageLimits<'a> {
    pub origins: WantedOrigins<'a>,
    /// A page ends with the entry that reaches this size.
    pub max_bytes: usize,
}

pub struct Page<T> {
    pub entries: Vec<Relayed<T>>,
    /// The position at which the next page begins.
    pub next: u64,
    pub has_more: bool,
}

/// An entry that a page can get. `T` is a reference, so that a skipped entry is not copied.
pub struct ListedEntry<T> {
    pub position: u64,
    pub origin: Origin,
    /// About the size of the encoded entry.
    pub bytes: usize,
    pub entry: T,
}

impl PageLimits<'_> {
    pub const fn released(with_copies: bool) -> Self {
        Self {
            origins: WantedOrigins::released(with_copies),
            max_bytes: LARGE_PAGE_BYTES,
        }
    }

    /// Makes a page of the first of these entries. `end` is the position behind the last one.
    pub fn page_of<L, T>(
        self,
        listed: impl Iterator<Item = ListedEntry<L>>,
        end: u64,
        copy: impl Fn(L) -> T,
    ) -> Page<T> {
        let mut page = Page {
            entries: Vec::new(),
            next: end,
            has_more: false,
        };
        let mut bytes = 0;
        for (count, listed) in listed.enumerate() {
            if count == PAGE_ENTRIES || bytes >= self.max_bytes {
                page.next = listed.position;
                page.has_more = true;
                break;
            }
            if self.origins.has(listed.origin) {
                bytes += listed.bytes;
                page.entries.push(Relayed {
                    origin: listed.origin,
                    entry: copy(listed.entry),
                });
            }
        }
        page
    }
}

impl<T> Page<T> {
    pub fn into_entries(self) -> Vec<T> {
        self.entries.into_iter().map(|relayed| relayed.entry).collect()
    }
}

/// An event with its number at its origin. An event can undo an earlier one, so a node must not apply either of them twice.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct NumberedEvent {
    pub number: u64,
    pub event: GuessEvent,
}

/// How far a node has copied the state of another.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyCursor {
    /// The process that the positions belong to. They begin at 0 again after a restart.
    pub run: Origin,
    pub logins: u64,
    pub grants: u64,
    pub passwords: u64,
    pub guesses: GuessCursor,
}

impl CopyCursor {
    /// This cursor if it belongs to that process, and otherwise its start.
    #[must_use]
    pub fn of_run(self, run: Origin) -> Self {
        if self.run == run {
            return self;
        }
        Self { run, ..Self::default() }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyRequest {
    /// The asking node, and its process.
    pub node: u64,
    pub run: Origin,
    /// The key of the tickets that the asking node has. A node with another key sends no logins.
    pub key_id: String,
    pub cursor: CopyCursor,
    /// The asking node gets the entries of these processes from them.
    pub skipped: Vec<Origin>,
    /// The limit for each kind of state. With 0, the request only finds out who answers.
    pub max_bytes: usize,
}

/// A page of each kind of state. It has no `Debug`, because its tags depend on passwords.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct CopyPage {
    pub next: CopyCursor,
    pub has_more: bool,
    pub has_same_key: bool,
    pub logins: Vec<Relayed<LoginEntry>>,
    pub grants: Vec<Relayed<CacheEntry<Grant>>>,
    pub passwords: Vec<Relayed<CacheEntry<()>>>,
    /// A part of all that the node knows of guesses, or events without numbers.
    pub guess_state: Vec<GuessEvent>,
    pub guess_events: Vec<Relayed<NumberedEvent>>,
}

impl CopyPage {
    /// Names the sender as the origin of its own entries.
    pub fn name_sender(&mut self) {
        fn name<T>(entries: &mut [Relayed<T>], sender: Origin) {
            for relayed in entries.iter_mut().filter(|relayed| relayed.origin == Origin::OWN) {
                relayed.origin = sender;
            }
        }
        name(&mut self.logins, self.next.run);
        name(&mut self.grants, self.next.run);
        name(&mut self.passwords, self.next.run);
        name(&mut self.guess_events, self.next.run);
    }
}
