//! The state that a site would have after a switch: its copy with the staged changes.

use std::collections::BTreeMap;

use super::copied::{CopiedRecord, CopyError, MAX_COPIED_RECORDS, Position, fingerprint};
use super::following::{CopyMark, StagedChange, StagedRecord};
use super::page::{Chunks, MAX_CHUNK_BITS, PageRequest, RecordPage, RecordRange};
use crate::handle::Store;
use crate::state::{key, value};

/// A digest has 8 bytes, and a user about 16 times as many. One change costs the least if the digests take as much as a chunk.
const RECORD_TO_DIGEST: u64 = 16;

/// Fingerprints by the bytes of their positions.
type Fingerprints = BTreeMap<Vec<u8>, u64>;

/// Holds only the digest of each bucket. The caller must load it again if a write of its changes fails.
pub struct CopyDraft {
    store: Store,
    by_bucket: Vec<u64>,
    records: u64,
}

impl CopyDraft {
    /// Blocking.
    pub fn load(store: &Store) -> Self {
        let mut draft = Self {
            store: store.clone(),
            by_bucket: vec![0; 1 << u16::BITS],
            records: 0,
        };
        // Only a part of the positions is in memory at once.
        for first_byte in 0..=u8::MAX {
            let to = first_byte.checked_add(1).map(|next| [next]);
            for (position, fingerprint) in draft.between(&[first_byte], to.as_ref().map(|to| &to[..])) {
                draft.replace(&position, None, Some(fingerprint));
            }
        }
        draft
    }

    pub fn digest(&self) -> u64 {
        sum(&self.by_bucket)
    }

    pub const fn records(&self) -> u64 {
        self.records
    }

    /// Asks for the chunks from a position on. The scope has about `records` records.
    pub fn request(&self, records: u64, from: Vec<u8>, max_bytes: usize) -> PageRequest {
        let best_count = records.saturating_mul(RECORD_TO_DIGEST).isqrt().next_power_of_two();
        let chunk_bits = best_count.ilog2().min(MAX_CHUNK_BITS);
        let chunks = Chunks::new(chunk_bits);
        let all = self.by_bucket.chunks(chunks.buckets_in_each());
        let mut digests: Vec<_> = all.skip(chunks.of(&Position::from_bytes(&from))).map(sum).collect();
        while digests.last() == Some(&0) {
            digests.pop();
        }
        PageRequest {
            chunk_bits,
            from,
            digests,
            max_bytes,
        }
    }

    /// Checks a page, and returns what it changes. An invalid page changes nothing. Blocking.
    ///
    /// `is_understood` checks what the store cannot read, such as the settings of an authenticator.
    pub fn take_page(
        &mut self,
        page: &RecordPage,
        is_understood: fn(&CopiedRecord) -> bool,
    ) -> Result<Vec<StagedChange>, CopyError> {
        let mut differences = Vec::new();
        let mut end_of_last = Some(&[][..]);
        for range in &page.ranges {
            let is_in_order = end_of_last.is_some_and(|end| end <= range.from.as_slice());
            if !is_in_order || range.to.as_ref().is_some_and(|to| *to < range.from) {
                return Err(CopyError::Invalid("its ranges overlap".to_owned()));
            }
            end_of_last = range.to.as_deref();
            self.compare(range, &mut differences)?;
        }
        let mut records = differences.iter().filter_map(|one| Some(&one.new.as_ref()?.record));
        if let Some(unknown) = records.find(|record| !is_understood(record)) {
            return Err(CopyError::Unknown(unknown.description()));
        }
        let added = differences.iter().filter(|one| one.old.is_none()).count() as u64;
        // While a scope is replaced, the draft has records of the old one and of the new one.
        if page.scope.records > MAX_COPIED_RECORDS || self.records + added > 2 * MAX_COPIED_RECORDS {
            let why = format!("the scope has more than {MAX_COPIED_RECORDS} users, rule sets and bans");
            return Err(CopyError::Invalid(why));
        }

        let mut changes = Vec::with_capacity(differences.len());
        for Difference { position, old, new } in differences {
            self.replace(&position, old, new.as_ref().map(|new| new.fingerprint));
            let key = Position::from_bytes(&position).key.to_vec();
            changes.push(StagedChange { key, new });
        }
        Ok(changes)
    }

    fn compare(&self, range: &RecordRange, differences: &mut Vec<Difference>) -> Result<(), CopyError> {
        let mut present = self.between(&range.from, range.to.as_deref());
        let mut last = None;
        for bytes in &range.records {
            let record = CopiedRecord::decode(bytes)?;
            let position = Position::of(&record.key()).to_bytes();
            let is_inside = range.from <= position && range.to.as_ref().is_none_or(|to| position < *to);
            if !is_inside || last.is_some_and(|last| last >= position) {
                return Err(CopyError::Invalid(format!("{} is out of order", record.description())));
            }
            last = Some(position.clone());

            let old = present.remove(&position);
            let new = StagedRecord {
                fingerprint: fingerprint(bytes),
                record,
                bytes: bytes.len(),
            };
            if old != Some(new.fingerprint) {
                let new = Some(new);
                differences.push(Difference { position, old, new });
            }
        }
        differences.extend(present.into_iter().map(|(position, old)| Difference {
            position,
            old: Some(old),
            new: None,
        }));
        Ok(())
    }

    fn replace(&mut self, position: &[u8], old: Option<u64>, new: Option<u64>) {
        let bucket = Position::from_bytes(position).bucket;
        if let Some(digest) = self.by_bucket.get_mut(usize::from(bucket)) {
            *digest = digest.wrapping_sub(old.unwrap_or(0)).wrapping_add(new.unwrap_or(0));
        }
        self.records = (self.records + u64::from(new.is_some())).saturating_sub(old.is_some().into());
    }

    /// A record that cannot be decoded counts as missing, so the centre sends it again.
    fn between(&self, from: &[u8], to: Option<&[u8]>) -> Fingerprints {
        let mut found = Fingerprints::new();
        self.visit(key::COPY_MARKS, from, to, |position, bytes| {
            let mark = value::decode::<CopyMark>(bytes).ok();
            found.extend(mark.map(|mark| (position, mark.fingerprint)));
        });
        self.visit(key::STAGED, from, to, |position, bytes| {
            match value::decode::<StagedChange>(bytes).ok().and_then(|change| change.new) {
                Some(new) => found.insert(position, new.fingerprint),
                None => found.remove(&position),
            };
        });
        found
    }

    fn visit(&self, table: u8, from: &[u8], to: Option<&[u8]>, mut visit: impl FnMut(Vec<u8>, &[u8])) {
        let view = self.store.view_for_long();
        let prefix = [table];
        for (key, bytes) in view.blocks.records_from(&prefix, &[&prefix, from].concat()) {
            let position = key.get(1..).unwrap_or_default();
            if to.is_some_and(|to| position >= to) {
                return;
            }
            visit(position.to_vec(), &bytes);
        }
    }
}

struct Difference {
    position: Vec<u8>,
    old: Option<u64>,
    new: Option<StagedRecord>,
}

fn sum(digests: &[u64]) -> u64 {
    digests.iter().fold(0, |sum, digest| sum.wrapping_add(*digest))
}
