//! Fetches the chunks that differ, stages their changes, and switches when the draft is a state of the centre.

use std::time::Duration;

use portcullis_client::pb::v1 as pb;
use portcullis_cluster::CentreLine;
use portcullis_model::auth::Instant;
use portcullis_model::tasks::run_blocking;
use portcullis_model::text::{first_chars, printable};
use portcullis_store::command::CopyStep;
use portcullis_store::sites::{
    CopiedRecord, CopyDraft, CopyError, CopyState, RecordPage, RecordRange, ScopeSummary, StagedChange,
};
use prost::Message as _;

use super::follower::{Follower, MIN_BACKOFF, RoundError, SeenScope};
use super::records::{MAX_PAGE_BYTES, MIN_PAGE_BYTES};
use crate::admin::error::AdminError;
use crate::admin::own_copy::follow::own_chain_error;

pub(super) const FIRST_PAGE_BYTES: usize = 32 << 10;
/// Pages grow or shrink to about this time. A break then loses little, and a revocation does not wait long behind a page.
const PAGE_TIME: Duration = Duration::from_secs(3);
/// Encryption adds a third, and one further record can have half a MiB. An entry of the log has at most one.
const WRITE_BYTES: usize = 256 << 10;
const MAX_ERROR_CHARS: usize = 300;

/// A page whose changes the draft has taken.
struct TakenPage {
    changes: Vec<StagedChange>,
    next: Option<Vec<u8>>,
    draft_digest: u64,
    draft_records: u64,
}

/// A request for a page that is on its way.
pub(super) struct PageCall {
    bytes: usize,
    sent_at: Instant,
}

impl PageCall {
    pub(super) fn max_bytes(&self) -> u32 {
        u32::try_from(self.bytes).unwrap_or(u32::MAX)
    }
}

pub(super) enum PageOutcome {
    /// The site has switched, or the centre no longer serves it.
    Ended,
    Staged {
        has_changes: bool,
        next: Option<Vec<u8>>,
    },
}

pub(super) fn misleading_pages() -> RoundError {
    let why = "its pages do not lead to its digest".to_owned();
    RoundError::Stuck(CopyError::Invalid(why).to_string())
}

impl Follower<'_> {
    /// Returns after a switch, or after one pass over all chunks. The scope can have changed meanwhile.
    pub(super) async fn copy_pages(&mut self, line: &CentreLine, mut scope: SeenScope) -> Result<(), RoundError> {
        let chain = &scope.state.chain;
        let replaces_chain = self
            .service
            .context
            .store
            .following()
            .is_some_and(|stored| stored.replaces_chain);
        if !replaces_chain && self.service.own_copy.has_own_chain(chain) {
            // The operator of the site can mend this, so it must not wait for another state of the centre.
            return Err(RoundError::Stuck(own_chain_error(chain)));
        }
        let mut from = Vec::new();
        let mut has_any_change = false;
        loop {
            if self.copy_recent_changes(line, &mut scope).await?.is_break() {
                return Ok(());
            }
            let response = self.fetch(line, &mut scope, from.clone()).await?;
            let PageOutcome::Staged { has_changes, next } = self.use_page(response, &scope).await? else {
                return Ok(());
            };
            has_any_change |= has_changes;
            match next {
                Some(next) if next > from => from = next,
                None if has_any_change => return Ok(()),
                _ => return Err(misleading_pages()),
            }
        }
    }

    /// Stages the changes of a page, and switches if the draft is then equal to the scope.
    pub(super) async fn use_page(
        &mut self,
        response: pb::FetchRecordsResponse,
        scope: &SeenScope,
    ) -> Result<PageOutcome, RoundError> {
        if !self.is_served(scope).await? {
            return Ok(PageOutcome::Ended);
        }
        let page = self.take_page(response, scope).await?;
        let has_changes = !page.changes.is_empty();
        if has_changes {
            self.backoff = MIN_BACKOFF;
        }
        let progress = CopyState {
            progress: Some((page.draft_records, scope.state.records)),
            problem: None,
            ..self.aged()
        };
        if page.draft_digest == scope.state.digest {
            self.switch(page.changes, scope, progress).await?;
            return Ok(PageOutcome::Ended);
        }
        self.stage(page.changes, &progress).await?;
        Ok(PageOutcome::Staged {
            has_changes,
            next: page.next,
        })
    }

    /// Replaces `scope` by the one of the page.
    async fn fetch(
        &mut self,
        line: &CentreLine,
        scope: &mut SeenScope,
        from: Vec<u8>,
    ) -> Result<pb::FetchRecordsResponse, RoundError> {
        let call = self.begin_page();
        let wanted = self
            .draft
            .as_ref()
            .map(|draft| draft.request(scope.state.records, from, call.bytes));
        let wanted = wanted.unwrap_or_default();
        let request = pb::FetchRecordsRequest {
            position: Some(self.position()),
            chunk_bits: wanted.chunk_bits,
            from: wanted.from.into(),
            digests: wanted.digests,
            max_bytes: call.max_bytes(),
        };
        let response = line.fetch(request).await?;
        *scope = self.end_page(&call, &response);
        Ok(response)
    }

    /// The size of pages stays halved if the call fails.
    pub(super) fn begin_page(&mut self) -> PageCall {
        let bytes = self.page_bytes;
        self.page_bytes = MIN_PAGE_BYTES.max(bytes / 2);
        PageCall {
            bytes,
            sent_at: self.service.context.clock.instant(),
        }
    }

    /// Chooses the size of the next page, and returns the scope of this one.
    pub(super) fn end_page(&mut self, call: &PageCall, response: &pb::FetchRecordsResponse) -> SeenScope {
        let took = self.service.context.clock.instant().since(call.sent_at);
        let is_full = response.next.is_some() && response.encoded_len() > call.bytes * 3 / 4;
        if took < PAGE_TIME / 2 && is_full {
            self.page_bytes = MAX_PAGE_BYTES.min(call.bytes * 2);
        } else if took < PAGE_TIME {
            self.page_bytes = call.bytes;
        }
        SeenScope {
            state: response.scope.clone().unwrap_or_default(),
            sent_at: call.sent_at,
            waited: Duration::ZERO,
        }
    }

    /// The draft must be loaded again when the store has other changes than it has taken.
    pub(super) async fn load_draft(&mut self) {
        let store = self.service.context.store.clone();
        self.draft = Some(run_blocking(move || CopyDraft::load(&store)).await);
    }

    async fn take_page(
        &mut self,
        response: pb::FetchRecordsResponse,
        scope: &SeenScope,
    ) -> Result<TakenPage, RoundError> {
        let ranges = response.ranges.into_iter().map(|range| RecordRange {
            from: range.from.to_vec(),
            to: range.to.map(|to| to.to_vec()),
            records: range.records.iter().map(|record| record.to_vec()).collect(),
        });
        let page = RecordPage {
            ranges: ranges.collect(),
            next: response.next.map(|next| next.to_vec()),
            scope: ScopeSummary {
                records: scope.state.records,
                ..ScopeSummary::default()
            },
        };
        let store = self.service.context.store.clone();
        let draft = self.draft.take();
        let (draft, taken) = run_blocking(move || {
            let mut draft = draft.unwrap_or_else(|| CopyDraft::load(&store));
            let taken = draft.take_page(&page, is_understood).map(|changes| TakenPage {
                changes,
                next: page.next,
                draft_digest: draft.digest(),
                draft_records: draft.records(),
            });
            (draft, taken)
        })
        .await;
        self.draft = Some(draft);
        taken.map_err(|error| {
            let advice = match error {
                CopyError::Unknown(_) => ": upgrade this site",
                CopyError::Invalid(_) => "",
            };
            refused(scope, &format!("{error}{advice}"))
        })
    }

    async fn stage(&mut self, changes: Vec<StagedChange>, state: &CopyState) -> Result<(), RoundError> {
        let mut batch = Vec::new();
        let mut bytes = 0;
        for change in changes {
            bytes += change.bytes();
            batch.push(change);
            if bytes >= WRITE_BYTES {
                self.write(std::mem::take(&mut batch), CopyStep::Keep, state.clone())
                    .await?;
                bytes = 0;
            }
        }
        if batch.is_empty() {
            return Ok(());
        }
        self.write(batch, CopyStep::Keep, state.clone()).await
    }

    async fn switch(
        &mut self,
        mut changes: Vec<StagedChange>,
        scope: &SeenScope,
        progress: CopyState,
    ) -> Result<(), RoundError> {
        // The usual small update takes one write.
        if scope.state.lacks_files || changes.iter().map(StagedChange::bytes).sum::<usize>() > WRITE_BYTES {
            self.stage(std::mem::take(&mut changes), &progress).await?;
        }
        // A fault at the centre must not close this site.
        let step = if scope.state.lacks_files && self.service.context.store.file_lost_by_switch().is_some() {
            CopyStep::SwitchButKeepFiles
        } else {
            CopyStep::Switch
        };
        // The line can be thinner when the next large update comes.
        self.page_bytes = self.page_bytes.min(FIRST_PAGE_BYTES);
        let is_first = self.following.state.digest.is_none();
        match self.write(changes, step, self.confirmed(scope)).await {
            Err(RoundError::Write(error @ (AdminError::Invalid(_) | AdminError::AlreadyExists { .. }))) => {
                // The store has not taken the changes that came with the switch.
                self.load_draft().await;
                Err(refused(scope, &CopyError::Invalid(error.to_string()).to_string()))
            }
            Ok(()) if is_first => {
                tracing::info!(records = scope.state.records, "first copy of the centre complete");
                Ok(())
            }
            other => other,
        }
    }
}

/// The store checks all fields of a record, except what only the backends can read.
fn is_understood(record: &CopiedRecord) -> bool {
    match record {
        CopiedRecord::Authenticator(authenticator, _) => portcullis_backends::is_understood(authenticator),
        _ => true,
    }
}

/// The text can have names that the centre has chosen.
fn refused(scope: &SeenScope, why: &str) -> RoundError {
    RoundError::Refused {
        digest: scope.state.digest,
        why: first_chars(&printable(why), MAX_ERROR_CHARS),
    }
}
