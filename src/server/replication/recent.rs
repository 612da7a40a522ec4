//! Fetches the records that have changed lately, and puts the revocations in force if the update takes longer.

use std::ops::ControlFlow;

use portcullis_client::pb::v1 as pb;
use portcullis_cluster::CentreLine;
use portcullis_model::auth::Feature;
use portcullis_model::tasks::run_blocking;
use portcullis_store::command::{CopyStep, UpdateCopy};
use portcullis_store::sites::{CHANGED_EARLY, CopyState, SentRevocations};

use super::follower::{Follower, RoundError, SeenScope};
use super::pages::{PageOutcome, misleading_pages};

/// This many revocations fit into one entry of the log, even with the longest names and reasons.
const REVOCATIONS_IN_WRITE: usize = 100;

/// The revisions of the centre up to which the site has asked.
#[derive(Default)]
pub(super) struct ChangeCursor {
    epoch: u64,
    changes: u64,
    revocations: u64,
}

impl Follower<'_> {
    /// Breaks if the round is over. Otherwise the draft differs from the scope in more than its recent changes.
    pub(super) async fn copy_recent_changes(
        &mut self,
        line: &CentreLine,
        scope: &mut SeenScope,
    ) -> Result<ControlFlow<()>, RoundError> {
        if !Feature::UnattendedSites.is_in(scope.state.cluster_version) {
            return Ok(ControlFlow::Continue(()));
        }
        self.advance_cursor(scope.state.epoch);
        let mut from = Vec::new();
        let mut until = None;
        loop {
            let PageOutcome::Staged { next, .. } = self.copy_page_of_changes(line, scope, &from, until).await? else {
                return Ok(ControlFlow::Break(()));
            };
            let start_of_pass = *until.get_or_insert(scope.state.revision);
            match next {
                Some(next) if next > from => from = next,
                Some(_) => return Err(misleading_pages()),
                None => {
                    self.cursor.changes = start_of_pass;
                    if start_of_pass == scope.state.revision {
                        return Ok(ControlFlow::Continue(()));
                    }
                    from.clear();
                    until = None;
                }
            }
        }
    }

    /// Skips what the copy already has.
    fn advance_cursor(&mut self, epoch: u64) {
        if self.cursor.epoch != epoch {
            self.cursor = ChangeCursor {
                epoch,
                ..ChangeCursor::default()
            };
        }
        let copy = &self.following.state;
        if copy.epoch == epoch {
            self.cursor.changes = self.cursor.changes.max(copy.centre_revision);
            self.cursor.revocations = self.cursor.revocations.max(copy.centre_revision);
        }
    }

    async fn copy_page_of_changes(
        &mut self,
        line: &CentreLine,
        scope: &mut SeenScope,
        from: &[u8],
        until: Option<u64>,
    ) -> Result<PageOutcome, RoundError> {
        let can_revoke =
            self.following.state.digest.is_some() && self.service.context.store.has(Feature::UnattendedSites);
        let call = self.begin_page();
        let request = pb::FetchChangesRequest {
            position: Some(self.position()),
            changed_after: self.cursor.changes,
            changed_until: until,
            from: from.to_vec().into(),
            max_bytes: call.max_bytes(),
            revoked_after: can_revoke.then_some(self.cursor.revocations),
        };
        let response = line.fetch_changes(request).await?;
        let page = response.page.unwrap_or_default();
        *scope = self.end_page(&call, &page);
        let outcome = self.use_page(page, scope).await;
        // A site that cannot take an update still takes its revocations.
        if can_revoke
            && matches!(
                outcome,
                Ok(PageOutcome::Staged { .. }) | Err(RoundError::Refused { .. } | RoundError::Stuck(_))
            )
        {
            let sent = SentRevocations {
                bans: response.bans.iter().map(|ban| ban.to_vec()).collect(),
                users: response.revoked_users,
                until: response.revoked_until,
            };
            self.revoke_early(sent).await?;
        }
        outcome
    }

    async fn revoke_early(&mut self, sent: SentRevocations) -> Result<(), RoundError> {
        self.cursor.revocations = sent.until;
        let store = self.service.context.store.clone();
        let all = run_blocking(move || store.early_revocations(&sent)).await;
        for revocations in all.chunks(REVOCATIONS_IN_WRITE) {
            let command = UpdateCopy {
                changes: Vec::new(),
                step: CopyStep::Keep,
                state: CopyState {
                    digest: Some(CHANGED_EARLY),
                    ..self.aged()
                },
                revocations: revocations.to_vec(),
            };
            self.write_command(command).await?;
        }
        if !all.is_empty() {
            self.load_draft().await;
        }
        Ok(())
    }
}
