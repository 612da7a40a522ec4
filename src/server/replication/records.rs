//! Sends a site the records that it lacks: those that have changed lately, or the chunks that differ.

use std::time::Duration;

use portcullis_client::pb::v1 as pb;
use portcullis_client::pb::v1::SiteStanding;
use portcullis_model::tasks::run_blocking;
use portcullis_store::sites::{ChangesRequest, MAX_CHUNK_BITS, PageRequest, RecordPage, SentRevocations};

use super::callers::SiteCaller;
use super::feed::{Admitted, stored_run};
use super::services::FeedService;
use crate::admin::centre::machines::CallingMachine;
use crate::admin::error::AdminError;

pub(super) const MAX_PAGE_BYTES: usize = 1 << 20;
/// This takes half a second on 128 kbit/s.
pub(super) const MIN_PAGE_BYTES: usize = 8 << 10;
/// A site needs time to receive a page, and to switch to a large copy.
const NEXT_CALL_AFTER_PAGE: Duration = Duration::from_secs(60);
/// This leaves room for the longest key of a record, which has several names of up to 1 KiB.
const MAX_POSITION_BYTES: usize = 4 << 10;

impl FeedService {
    /// Returns the chunks of a site's scope whose digests differ from those that it sends.
    pub async fn answer_fetch(
        &self,
        caller: &SiteCaller,
        request: pb::FetchRecordsRequest,
    ) -> Result<pb::FetchRecordsResponse, AdminError> {
        if request.chunk_bits > MAX_CHUNK_BITS || request.digests.len() > 1 << request.chunk_bits {
            let why = format!("must be at most {MAX_CHUNK_BITS}, with at most one digest for each chunk");
            return Err(AdminError::invalid("chunk_bits", why));
        }
        let position = request.position.unwrap_or_default();
        let admitted = self.admit_fetch(caller, position, &request.from).await?;
        let _call = self.centre.site_feed().begin_call(&admitted.site.name)?;
        if admitted.standing != SiteStanding::Served {
            return Ok(self.page_response(&admitted, RecordPage::default()));
        }
        let wanted = PageRequest {
            chunk_bits: request.chunk_bits,
            from: request.from.to_vec(),
            digests: request.digests,
            max_bytes: MAX_PAGE_BYTES.min(request.max_bytes as usize),
        };
        let site = admitted.site.clone();
        let version = admitted.version;
        let page = self
            .centre
            .with_index(move |index| index.page(&site, version, &wanted))
            .await?;
        Ok(self.page_response(&admitted, page))
    }

    /// Returns the revocations in a site's scope, and its recently changed records.
    pub async fn answer_fetch_changes(
        &self,
        caller: &SiteCaller,
        request: pb::FetchChangesRequest,
    ) -> Result<pb::FetchChangesResponse, AdminError> {
        let position = request.position.unwrap_or_default();
        let admitted = self.admit_fetch(caller, position, &request.from).await?;
        let _call = self.centre.site_feed().begin_call(&admitted.site.name)?;
        if admitted.standing != SiteStanding::Served {
            return Ok(pb::FetchChangesResponse {
                page: Some(self.page_response(&admitted, RecordPage::default())),
                ..pb::FetchChangesResponse::default()
            });
        }
        let max_bytes = MAX_PAGE_BYTES.min(request.max_bytes as usize);
        let mut revoked = SentRevocations::default();
        if let Some(after) = request.revoked_after {
            let store = self.context.store.clone();
            let scope = admitted.site.terms.scope.clone();
            revoked = run_blocking(move || store.revocations_for_site(&scope, after, max_bytes)).await?;
        }
        let wanted = ChangesRequest {
            after: request.changed_after,
            until: request.changed_until.unwrap_or(u64::MAX),
            from: request.from.to_vec(),
            // A revocation must not wait for a long page.
            max_bytes: if revoked.bytes() > 0 {
                MIN_PAGE_BYTES.max(max_bytes / 4)
            } else {
                max_bytes
            },
        };
        let site = admitted.site.clone();
        let version = admitted.version;
        let page = self
            .centre
            .with_index(move |index| index.changes(&site, version, &wanted))
            .await?;
        Ok(pb::FetchChangesResponse {
            page: Some(self.page_response(&admitted, page)),
            bans: revoked.bans.into_iter().map(Into::into).collect(),
            revoked_users: revoked.users,
            revoked_until: revoked.until,
        })
    }

    async fn admit_fetch(
        &self,
        caller: &SiteCaller,
        position: pb::CopyPosition,
        from: &[u8],
    ) -> Result<Admitted, AdminError> {
        if from.len() > MAX_POSITION_BYTES {
            return Err(AdminError::invalid("from", "is no position"));
        }
        let admitted = self.admit_site(caller, position).await?;
        if admitted.standing == SiteStanding::Served {
            let now = self.context.clock.now();
            let machine = CallingMachine {
                run: position.run.map(stored_run),
                cluster_id: None,
            };
            self.centre
                .site_contacts()
                .begin(&admitted.site, machine, now, |contact| {
                    contact.expected_until = now.plus(NEXT_CALL_AFTER_PAGE);
                    contact.digest = None;
                    contact.is_up_to_date = false;
                    contact.is_held = false;
                });
        }
        Ok(admitted)
    }

    fn page_response(&self, admitted: &Admitted, page: RecordPage) -> pb::FetchRecordsResponse {
        let ranges = page.ranges.into_iter().map(|range| pb::fetch_records_response::Range {
            from: range.from.into(),
            to: range.to.map(Into::into),
            records: range.records.into_iter().map(Into::into).collect(),
        });
        pb::FetchRecordsResponse {
            scope: Some(self.scope_state(admitted, page.scope)),
            ranges: ranges.collect(),
            next: page.next.map(Into::into),
        }
    }
}
