//! Reports the last logins of a site to its centre. A restarted site reports all of them once more.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use portcullis_client::pb::v1::report_logins_request::{Login, Owner};
use portcullis_client::pb::v1::{CopyPosition, ReportLoginsRequest};
use portcullis_cluster::{CentreLine, LineError};
use portcullis_model::auth::LastLogin;
use portcullis_model::tasks::run_blocking;
use portcullis_store::sites::UserLogin;
use tokio::time::Instant;

use super::feed::MAX_REPORTED_LOGINS;
use super::services::FollowerService;

/// With long names, a request still fits the limit of the centre.
const MAX_NAME_BYTES: usize = 64 << 10;

pub(super) struct LoginReports {
    interval: Duration,
    next_search: Instant,
    hasher: RandomState,
    /// The reported login of each user, by its [`tag`].
    reported: HashMap<u64, LastLogin>,
    waiting: Vec<UserLogin>,
}

impl LoginReports {
    pub(super) fn new(interval: Duration) -> Self {
        Self {
            interval,
            next_search: Instant::now(),
            hasher: RandomState::new(),
            reported: HashMap::new(),
            waiting: Vec::new(),
        }
    }

    pub(super) fn time_to_next(&self) -> Duration {
        if self.waiting.is_empty() {
            self.next_search.saturating_duration_since(Instant::now())
        } else {
            Duration::ZERO
        }
    }

    /// Sends at most one request, so that a ban does not wait behind many.
    pub(super) async fn report(
        &mut self,
        service: &FollowerService,
        line: &CentreLine,
        position: CopyPosition,
    ) -> Result<(), LineError> {
        if self.waiting.is_empty() && Instant::now() >= self.next_search {
            self.search(service).await;
        }
        let mut bytes = 0;
        let last_ones = self.waiting.iter().rev().take(MAX_REPORTED_LOGINS);
        let fitting = last_ones.take_while(|UserLogin { user, .. }| {
            bytes += user.user_id.len();
            bytes <= MAX_NAME_BYTES
        });
        let first = self.waiting.len() - fitting.count();
        let Some(batch) = self.waiting.get(first..).filter(|batch| !batch.is_empty()) else {
            return Ok(());
        };

        let by_owner = batch.chunk_by(|one, other| one.user.authenticator == other.user.authenticator);
        let request = ReportLoginsRequest {
            position: Some(position),
            owners: by_owner.filter_map(of_one_owner).collect(),
        };
        line.report_logins(request).await?;
        for sent in self.waiting.drain(first..) {
            self.reported.insert(tag(&self.hasher, &sent), sent.login);
        }
        Ok(())
    }

    async fn search(&mut self, service: &FollowerService) {
        self.next_search = Instant::now() + self.interval;
        let Some(copy) = service.context.store.copied_chain() else {
            return;
        };
        let store = service.context.store.clone();
        let hasher = self.hasher.clone();
        let before = std::mem::take(&mut self.reported);
        (self.reported, self.waiting) = run_blocking(move || {
            // Users that have left the copy are forgotten.
            let mut reported = HashMap::new();
            let mut logins = store.last_logins_in(&copy.scope.chain);
            logins.retain(|found| {
                let tag = tag(&hasher, found);
                let is_reported = before.get(&tag) == Some(&found.login);
                if is_reported {
                    reported.insert(tag, found.login);
                }
                !is_reported
            });
            (reported, logins)
        })
        .await;
    }
}

/// After a rotation the centre assumes the old password, so it must hear of the next login even if that looks like the last.
fn tag(hasher: &RandomState, login: &UserLogin) -> u64 {
    hasher.hash_one((&login.user, login.rotated_at))
}

fn of_one_owner(logins: &[UserLogin]) -> Option<Owner> {
    let owner = logins.first()?.user.owner();
    let logins = logins.iter().map(|UserLogin { user, login, .. }| Login {
        user_id: user.user_id.clone(),
        day: login.day,
        is_old_password: login.is_old_password,
    });
    Some(Owner {
        authenticator: owner.authenticator_id().to_owned(),
        namespace: owner.namespace().to_owned(),
        logins: logins.collect(),
    })
}
