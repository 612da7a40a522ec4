//! The records that have changed lately, so that a change costs a site one record and not a chunk.
//!
//! The list is only a short cut. If it lacks something, the site misses the digest, and compares chunks.

use std::collections::{BTreeSet, VecDeque};

use super::copied::Position;
use super::index::ScopeIndex;
use super::page::{RecordPage, RecordRange};
use super::record::SiteRecord;
use crate::error::StoreError;

const MAX_RECENT_CHANGES: usize = 100_000;

/// A record that has come to a shelf, has changed there, or has left it.
struct RecentChange {
    /// The revision at which the index has noticed the change.
    revision: u64,
    position: Position,
    shelf: usize,
}

#[derive(Default)]
pub(super) struct RecentChanges {
    /// The list has all changes after this revision. It is unset while the index is built.
    complete_after: Option<u64>,
    oldest_first: VecDeque<RecentChange>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ChangesRequest {
    /// The site has the changes up to this revision.
    pub after: u64,
    /// It will ask for the changes after this revision later.
    pub until: u64,
    /// The position at which the page begins.
    pub from: Vec<u8>,
    pub max_bytes: usize,
}

impl RecentChanges {
    /// A change has this revision until [`Self::date`].
    const UNDATED: u64 = u64::MAX;

    pub(super) fn add(&mut self, position: &Position, shelf: usize) {
        if self.complete_after.is_some() {
            self.oldest_first.push_back(RecentChange {
                revision: Self::UNDATED,
                position: position.clone(),
                shelf,
            });
        }
    }

    /// Gives the new changes the revision that the index has reached, and forgets the oldest ones.
    pub(super) fn date(&mut self, revision: u64) {
        let newest_first = self.oldest_first.iter_mut().rev();
        for change in newest_first.take_while(|change| change.revision == Self::UNDATED) {
            change.revision = revision;
        }
        self.complete_after.get_or_insert(revision);
        while self.oldest_first.len() > MAX_RECENT_CHANGES {
            self.complete_after = self.oldest_first.pop_front().map(|change| change.revision);
        }
    }

    /// Returns nothing if the list does not reach back so far.
    fn after(&self, revision: u64) -> impl Iterator<Item = &RecentChange> {
        let is_known = self.complete_after.is_some_and(|start| start <= revision);
        let newest_first = self.oldest_first.iter().rev();
        newest_first.take_while(move |change| is_known && change.revision > revision)
    }
}

impl ScopeIndex {
    /// A page with one range for each record that has changed in the scope of a site, or has left it.
    pub fn changes(
        &mut self,
        site: &SiteRecord,
        version: u32,
        request: &ChangesRequest,
    ) -> Result<RecordPage, StoreError> {
        let mut page = RecordPage {
            scope: self.summary(site, version)?,
            ..RecordPage::default()
        };
        let from = Position::from_bytes(&request.from);
        let mut positions = BTreeSet::new();
        for change in self.recent.after(request.after) {
            let shelf = self.shelves.get(change.shelf);
            let is_due = change.revision <= request.until && change.position >= from;
            if is_due && shelf.is_some_and(|shelf| shelf.audience.has(&site.terms.scope)) {
                positions.insert(&change.position);
            }
        }

        let mut bytes = 0;
        for position in positions {
            let from = position.to_bytes();
            if bytes >= request.max_bytes.max(1) {
                page.next = Some(from);
                break;
            }
            let record = self.stored_record(site, &position.key)?;
            let encoded = record.map(|record| record.encode()).transpose()?;
            bytes += 2 * from.len() + encoded.as_ref().map_or(0, Vec::len);
            page.ranges.push(RecordRange {
                to: Some([&from[..], &[0]].concat()),
                from,
                records: Vec::from_iter(encoded),
            });
        }
        Ok(page)
    }
}
