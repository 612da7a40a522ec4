//! Answers the calls of sites: polls, and reports of logins.

use std::time::Duration;

use portcullis_client::pb::v1 as pb;
use portcullis_client::pb::v1::SiteStanding;
use portcullis_cluster::ReadRequirement;
use portcullis_model::auth::{LastLogin, Timestamp, UserMatch, UserOwner};
use portcullis_model::text::{first_chars, non_empty, printable};
use portcullis_store::sites::{MAX_EARLIER_RUNS, ScopeSummary, SiteContact, SiteRecord, SiteRun};
use tokio::time::{Instant, timeout_at};

use super::callers::SiteCaller;
use super::services::FeedService;
use crate::admin::centre::machines::{CallingMachine, MAX_WAIT};
use crate::admin::centre::tokens::token_checksum;
use crate::admin::context::handle::ReadFor;
use crate::admin::error::{AdminError, UnavailableReason};
use crate::admin::sites::health::{clock_ahead_ms, kept_findings};

pub(super) const MAX_REPORTED_LOGINS: usize = 1000;
/// A site calls again within this time after a poll, unless its line is down.
const NEXT_CALL: Duration = Duration::from_secs(20);
const MAX_PROBLEM_CHARS: usize = 200;
const MAX_RELEASE_CHARS: usize = 32;
const MAX_CLUSTER_ID_CHARS: usize = 64;

/// A site with a valid token, at a node that is fresh enough to answer it.
pub(super) struct Admitted {
    pub(super) site: SiteRecord,
    pub(super) standing: SiteStanding,
    /// See `CentreService::version_with_site`.
    pub(super) version: u32,
    staleness: Duration,
}

/// Records the end of a poll, also if its connection closes.
struct RunningPoll<'a> {
    service: &'a FeedService,
    contact: SiteContact,
}

impl Drop for RunningPoll<'_> {
    fn drop(&mut self) {
        let mut contact = std::mem::take(&mut self.contact);
        contact.has_ended = true;
        if !contact.has_unfollowed {
            contact.expected_until = self.service.context.clock.now().plus(NEXT_CALL);
        }
        self.service.centre.site_contacts().merge([contact]);
    }
}

pub(super) const fn stored_run(run: pb::SiteRun) -> SiteRun {
    SiteRun {
        id: run.id,
        revision: run.revision,
    }
}

pub(super) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

impl FeedService {
    /// Returns when the scope of a site differs from its copy, or when its wait is over.
    pub async fn answer_poll(
        &self,
        caller: &SiteCaller,
        request: pb::PollSiteRequest,
    ) -> Result<pb::PollSiteResponse, AdminError> {
        let started = Instant::now();
        // The index can take a while, which must not count as a slow clock.
        let ahead_ms = clock_ahead_ms(request.time_ms, self.context.clock.now().0);
        let position = request.position.unwrap_or_default();
        let mut admitted = self.admit_site(caller, position).await?;
        let _call = self.centre.site_feed().begin_call(&admitted.site.name)?;
        let applied = self.context.store.applied().index;
        let mut scope = self.scope_of(&admitted).await?;
        if request.is_test {
            let scope = Some(self.scope_state(&admitted, scope));
            return Ok(pb::PollSiteResponse { scope, waited_ms: 0 });
        }

        let wait = Duration::from_millis(request.wait_ms).min(MAX_WAIT);
        let mut poll = self.begin_poll(caller, &request, &admitted, scope, wait, ahead_ms);
        let has_news = match admitted.standing {
            SiteStanding::Served => ![request.digest, request.refused_digest].contains(&Some(scope.digest)),
            SiteStanding::Held => false,
            SiteStanding::Deleted | SiteStanding::Unspecified => true,
        };
        if !has_news && !wait.is_zero() {
            self.wait_for_news(&admitted, scope, applied, started + wait).await?;
            let before = scope.digest;
            admitted = self.admit_site(caller, position).await?;
            scope = self.scope_of(&admitted).await?;
            poll.contact.is_up_to_date &= scope.digest == before;
        }
        Ok(pb::PollSiteResponse {
            scope: Some(self.scope_state(&admitted, scope)),
            waited_ms: millis(started.elapsed()),
        })
    }

    /// `applied` is a revision from before `admitted` was compared with the index.
    async fn wait_for_news(
        &self,
        admitted: &Admitted,
        scope: ScopeSummary,
        applied: u64,
        deadline: Instant,
    ) -> Result<(), AdminError> {
        let changed = self
            .centre
            .site_feed()
            .wait_for_change(admitted.site.clone(), admitted.version, scope.digest);
        // The task that wakes sites can have handled a change before this site was among them.
        let has_missed_change = self.context.store.site(&admitted.site.name).as_ref() != Some(&admitted.site)
            || self.context.store.applied().index != applied && self.scope_of(admitted).await?.digest != scope.digest;
        if has_missed_change {
            return Ok(());
        }
        let mut ready = self.context.cluster.watch_ready();
        tokio::select! {
            _ = timeout_at(deadline, changed) => Ok(()),
            // A node that stops must not wait for its polls.
            _ = ready.wait_for(|is_ready| !is_ready) => {
                Err(AdminError::unavailable(UnavailableReason::NotReady, "this node is not ready"))
            }
        }
    }

    fn begin_poll(
        &self,
        caller: &SiteCaller,
        request: &pb::PollSiteRequest,
        admitted: &Admitted,
        scope: ScopeSummary,
        wait: Duration,
        ahead_ms: i64,
    ) -> RunningPoll<'_> {
        let now = self.context.clock.now();
        let site = &admitted.site;
        let position = request.position.unwrap_or_default();
        let is_served = admitted.standing == SiteStanding::Served;
        let digest = if request.is_pending { None } else { request.digest };
        let has_comparable_revision = is_served && digest.is_some() && position.epoch == site.epoch;
        let shown = |text: &str, limit| first_chars(&printable(text), limit);
        let cluster_id = shown(&request.cluster_id, MAX_CLUSTER_ID_CHARS);
        let machine = CallingMachine {
            run: position.run.map(stored_run),
            cluster_id: Some(&cluster_id),
        };
        let earlier_runs = request.earlier_runs.iter().copied().take(MAX_EARLIER_RUNS);
        let contact = self.centre.site_contacts().begin(site, machine, now, |contact| {
            contact.expected_until = if request.has_unfollowed {
                Timestamp::default()
            } else {
                now.plus(wait + NEXT_CALL)
            };
            contact.digest = digest;
            contact.revision = if has_comparable_revision { position.revision } else { 0 };
            contact.is_up_to_date = is_served && request.digest == Some(scope.digest);
            let age = if contact.is_up_to_date { 0 } else { request.age_ms };
            contact.confirmed_at = request.digest.map(|_| Timestamp(now.0.saturating_sub(age)));
            contact.max_offline_ms = request.max_offline_ms;
            contact.is_held = admitted.standing == SiteStanding::Held;
            contact.has_erased_copy = site.is_deleted && request.has_erased_copy;
            contact.problem = non_empty(shown(&request.problem, MAX_PROBLEM_CHARS));
            contact.address = caller.address.to_canonical().to_string();
            contact.release = shown(&request.release, MAX_RELEASE_CHARS);
            contact.cluster_id.clone_from(&cluster_id);
            contact.earlier_runs = earlier_runs.map(stored_run).collect();
            contact.cluster_version = position.cluster_version;
            contact.token = Some(token_checksum(&caller.secret_hash));
            contact.clock_ahead_ms = ahead_ms;
            contact.findings = kept_findings(&request.findings);
            contact.has_unfollowed = request.has_unfollowed;
        });
        RunningPoll { service: self, contact }
    }

    /// Treats the logins of a site like those of this node. Users outside its scope are ignored.
    pub async fn take_logins(&self, caller: &SiteCaller, request: pb::ReportLoginsRequest) -> Result<(), AdminError> {
        if request.owners.iter().map(|owner| owner.logins.len()).sum::<usize>() > MAX_REPORTED_LOGINS {
            let why = format!("must have at most {MAX_REPORTED_LOGINS} logins");
            return Err(AdminError::invalid("owners", why));
        }
        let position = request.position.unwrap_or_default();
        let Admitted { site, standing, .. } = self.admit_site(caller, position).await?;
        if standing != SiteStanding::Served {
            return Err(AdminError::Precondition("the site is not served".to_owned()));
        }
        let caches = &self.context.login_caches;
        let scope = &site.terms.scope;
        let today = LastLogin::at(self.context.clock.now(), false).day;
        for reported in request.owners {
            let owner = UserOwner::from_stored(&scope.chain, &reported.authenticator).in_namespace(&reported.namespace);
            for login in reported.logins {
                let new_login = LastLogin {
                    day: login.day.min(today),
                    is_old_password: login.is_old_password,
                };
                let stored = self
                    .context
                    .store
                    .connected_user(owner.chain(), owner.stored_id(), &login.user_id);
                let Some(user) = stored.filter(|user| scope.has_user(&owner, &user.groups)) else {
                    continue;
                };
                if new_login.day < user.last_login.day || new_login == user.last_login {
                    continue;
                }
                let user = UserMatch {
                    namespace: owner.namespace().to_owned(),
                    user_id: login.user_id,
                    groups: Vec::new(),
                    revision: user.revision.min(position.revision),
                    new_login: Some(new_login),
                };
                caches.last_logins.add(owner.chain(), owner.authenticator_id(), &user);
            }
        }
        Ok(())
    }

    pub(super) fn scope_state(&self, admitted: &Admitted, scope: ScopeSummary) -> pb::ScopeState {
        let mut state = pb::ScopeState {
            standing: admitted.standing.into(),
            epoch: admitted.site.epoch,
            cluster_version: self.context.store.cluster_version(),
            time_ms: self.context.clock.now().0,
            ..pb::ScopeState::default()
        };
        if admitted.standing == SiteStanding::Served {
            state.revision = scope.revision;
            state.digest = scope.digest;
            state.lacks_files = scope.lacks_files;
            state.last_change = self.change_numbered(self.context.store.change_count());
            state.records = scope.records;
            state.staleness_ms = millis(admitted.staleness);
            state.chain.clone_from(&admitted.site.terms.scope.chain);
        }
        state
    }

    fn change_numbered(&self, number: u64) -> Option<pb::LastChange> {
        let time_ms = self.context.store.change(number)?.at.0;
        Some(pb::LastChange { number, time_ms })
    }

    /// A change that is too old to be kept counts as present.
    fn lacks_change(&self, change: pb::LastChange) -> bool {
        change.number > self.context.store.change_count()
            || self.change_numbered(change.number).is_some_and(|own| own != change)
    }

    pub(super) async fn admit_site(
        &self,
        caller: &SiteCaller,
        position: pb::CopyPosition,
    ) -> Result<Admitted, AdminError> {
        let is_ahead = |site: &SiteRecord| {
            let has_lost_change = position.last_change.is_some_and(|change| self.lacks_change(change));
            let has_later_state = position.revision > self.context.revision() || has_lost_change;
            position.epoch > site.epoch || position.epoch == site.epoch && has_later_state
        };
        let fresh = self
            .context
            .cluster
            .before_read(ReadRequirement::default(), Duration::ZERO);
        let staleness = fresh.await?.staleness.unwrap_or(Duration::MAX);
        let mut site = self.site_of(caller)?;
        // This node lags, or all nodes were put back to an older state. A quorum tells which.
        if is_ahead(&site) {
            self.context.ensure_linearizable(ReadFor::Response).await?;
            site = self.site_of(caller)?;
        }

        let was_ahead = position.is_held && position.epoch == site.epoch;
        let standing = if site.is_deleted {
            SiteStanding::Deleted
        } else if site.cluster_id != self.context.own_cluster_id() || was_ahead || is_ahead(&site) {
            SiteStanding::Held
        } else {
            SiteStanding::Served
        };
        Ok(Admitted {
            site,
            standing,
            version: self.centre.version_with_site(position.cluster_version),
            staleness,
        })
    }

    async fn scope_of(&self, admitted: &Admitted) -> Result<ScopeSummary, AdminError> {
        if admitted.standing == SiteStanding::Deleted {
            return Ok(ScopeSummary::default());
        }
        let site = admitted.site.clone();
        let version = admitted.version;
        self.centre.with_index(move |index| index.summary(&site, version)).await
    }
}
