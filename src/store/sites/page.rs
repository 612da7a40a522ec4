//! Answers the digests of a site with the chunks that differ.

use std::collections::{BTreeMap, BTreeSet};

use super::audience::Audience;
use super::copied::{CopiedRecord, Position};
use super::index::{ScopeIndex, ScopeSummary, require_keys};
use super::record::SiteRecord;
use super::selection::Selection;
use crate::error::StoreError;

/// A request has at most 8,192 digests, which are 64 KiB.
pub const MAX_CHUNK_BITS: u32 = 13;
/// Each range counts with this size, and no record is smaller.
const MIN_BYTES: usize = 16;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PageRequest {
    /// The copy is divided into two to the power of this many chunks.
    pub chunk_bits: u32,
    /// The position at which the page begins.
    pub from: Vec<u8>,
    /// The digests of the chunks from that of `from` on. Zeros at the end can be left out.
    pub digests: Vec<u64>,
    /// The page ends with the record with which it reaches this size.
    pub max_bytes: usize,
}

/// All records between two positions.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct RecordRange {
    pub from: Vec<u8>,
    /// The first position behind the range. `None` if it reaches the end.
    pub to: Option<Vec<u8>>,
    /// The encoded records in their order. They have the hashes and secrets in plain text.
    pub records: Vec<Vec<u8>>,
}

#[derive(Clone, Default, PartialEq, Eq)]
pub struct RecordPage {
    pub ranges: Vec<RecordRange>,
    /// Where the next page begins. `None` if no later chunk differs.
    pub next: Option<Vec<u8>>,
    pub scope: ScopeSummary,
}

/// A division of the buckets.
#[derive(Clone, Copy)]
pub(super) struct Chunks {
    shift: u32,
}

impl Chunks {
    pub(super) fn new(bits: u32) -> Self {
        Self {
            shift: u16::BITS - bits.min(MAX_CHUNK_BITS),
        }
    }

    pub(super) const fn buckets_in_each(self) -> usize {
        1 << self.shift
    }

    const fn count(self) -> usize {
        (1 << u16::BITS) >> self.shift
    }

    pub(super) fn of(self, position: &Position) -> usize {
        usize::from(position.bucket) >> self.shift
    }

    /// `None` behind the last chunk.
    fn start(self, chunk: usize) -> Option<Vec<u8>> {
        let bucket = u16::try_from(chunk << self.shift).ok()?;
        Some(bucket.to_be_bytes().to_vec())
    }
}

/// What the centre has in one chunk.
#[derive(Clone, Copy, Default)]
struct ChunkContent {
    digest: u64,
    records: usize,
}

/// The chunks that differ, as far as a page can hold them.
struct WantedChunks {
    positions: BTreeMap<usize, BTreeSet<Position>>,
    /// The next one that differs.
    next: Option<usize>,
}

impl ScopeIndex {
    /// A record that has changed since the last refresh is sent as it is now. The site then misses the digest, and asks again.
    pub fn page(&mut self, site: &SiteRecord, version: u32, request: &PageRequest) -> Result<RecordPage, StoreError> {
        let selection = self.selection(site, version)?;
        let chunks = Chunks::new(request.chunk_bits);
        let wanted = self.wanted_chunks(&selection, request);
        let mut page = RecordPage {
            ranges: Vec::new(),
            next: wanted.next.and_then(|chunk| chunks.start(chunk)),
            scope: self.summary(site, version)?,
        };
        let mut made_for_site = Vec::new();
        let mut bytes = 0;
        for (chunk, positions) in wanted.positions {
            let mut range = RecordRange {
                from: chunks.start(chunk).unwrap_or_default().max(request.from.clone()),
                to: chunks.start(chunk + 1),
                records: Vec::new(),
            };
            for position in positions {
                if bytes >= request.max_bytes.max(1) {
                    range.to = Some(position.to_bytes());
                    page.next.clone_from(&range.to);
                    page.ranges.push(range);
                    return Ok(page);
                }
                let record = if selection.own.contains_key(&position) {
                    if made_for_site.is_empty() {
                        made_for_site = self.records_made_for(&site.terms, version);
                    }
                    made_for_site.iter().find(|one| *one.key() == *position.key).cloned()
                } else if let Some(piece) = selection.files.records.get(&position) {
                    Some(piece.clone())
                } else {
                    self.stored_record(site, &position.key)?
                };
                if let Some(record) = record {
                    let encoded = record.encode()?;
                    bytes += encoded.len();
                    range.records.push(encoded);
                }
            }
            page.ranges.push(range);
        }
        Ok(page)
    }

    fn wanted_chunks(&self, selection: &Selection, request: &PageRequest) -> WantedChunks {
        let chunks = Chunks::new(request.chunk_bits);
        let from = Position::from_bytes(&request.from);
        let first = chunks.of(&from);
        let start = Position::from_bytes(&chunks.start(first).unwrap_or_default());
        let entries = || {
            let lists = self.shelves_of(selection).map(|shelf| &shelf.fingerprints);
            lists
                .chain([&selection.own, &selection.files.fingerprints])
                .flat_map(|list| list.range(&start..))
        };

        let mut contents = vec![ChunkContent::default(); chunks.count()];
        for (position, fingerprint) in entries() {
            if let Some(content) = contents.get_mut(chunks.of(position)) {
                content.digest = content.digest.wrapping_add(*fingerprint);
                content.records += 1;
            }
        }
        let mut wanted = WantedChunks {
            positions: BTreeMap::new(),
            next: None,
        };
        let mut least_bytes = 0;
        for (chunk, content) in contents.iter().enumerate().skip(first) {
            if content.digest == request.digests.get(chunk - first).copied().unwrap_or(0) {
                continue;
            }
            if least_bytes > request.max_bytes {
                wanted.next = Some(chunk);
                break;
            }
            least_bytes += MIN_BYTES * (1 + content.records);
            wanted.positions.insert(chunk, BTreeSet::new());
        }
        for (position, _) in entries() {
            if let Some(positions) = wanted.positions.get_mut(&chunks.of(position))
                && *position >= from
            {
                positions.insert(position.clone());
            }
        }
        wanted
    }

    /// `None` if the record was deleted since the last refresh, or has left the scope.
    pub(super) fn stored_record(&self, site: &SiteRecord, key: &[u8]) -> Result<Option<CopiedRecord>, StoreError> {
        let view = self.store.view();
        let Some(bytes) = view.read(key, |bytes| bytes.map(<[u8]>::to_vec)) else {
            return Ok(None);
        };
        let decoded = view.decoded.load();
        require_keys(&decoded)?;
        let record = CopiedRecord::of_stored(key, &bytes, &decoded)?;
        let is_in_scope = Audience::of(&record, &decoded).is_some_and(|audience| audience.has(&site.terms.scope));
        Ok(is_in_scope.then_some(record))
    }
}
