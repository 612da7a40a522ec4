//! The task on the leader of a site: it waits at the centre for a change, and records how old the copy is.

use std::time::Duration;

use portcullis_client::Connection;
use portcullis_client::pb::v1 as pb;
use portcullis_client::pb::v1::SiteStanding;
use portcullis_cluster::{CentreLine, LineError, request};
use portcullis_model::auth::{Feature, Instant, Timestamp};
use portcullis_model::tasks::run_blocking;
use portcullis_store::WriteOptions;
use portcullis_store::command::{BeginSiteRun, CopyStep, UpdateCopy};
use portcullis_store::sites::{CentreChange, CopyDraft, CopyState, Following, StagedChange};
use tokio::time::{MissedTickBehavior, interval};

use super::feed::millis;
use super::logins::LoginReports;
use super::own_report::OwnReport;
use super::pages::FIRST_PAGE_BYTES;
use super::recent::ChangeCursor;
use super::services::FollowerService;
use crate::admin::centre::machines::MAX_WAIT;
use crate::admin::error::AdminError;
use crate::admin::own_copy::follow::connection;
use crate::admin::sites::health::clock_ahead_ms;
use crate::admin::tokens::random_bytes;

pub(super) const MIN_BACKOFF: Duration = Duration::from_millis(500);
const MAX_BACKOFF: Duration = Duration::from_secs(10);
/// A centre that answers at once cannot make the site write more often than this.
const MIN_ROUND: Duration = Duration::from_millis(100);
/// While the line is down, the age is written this often. A restart with a lost clock forgets at most this time.
const AGE_INTERVAL: Duration = Duration::from_secs(300);
/// Another node of the centre can have newer data than one that is this stale.
const MAX_STALENESS: Duration = Duration::from_secs(10);
/// The wait of a poll while a node of the site has not confirmed the copy.
const PENDING_WAIT: Duration = Duration::from_secs(2);
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(3);
pub(super) const HELD: &str = "the centre was restored from a backup, and this site keeps its copy until an admin runs \
                               `portcullis site accept-restore` there";

/// Why a round has failed.
pub(super) enum RoundError {
    /// The next round uses another connection.
    Line(String),
    /// As `Line`. Each node of the centre can fail in its own words.
    Unreachable(String),
    /// As `Line`, but the line works, so the next poll tells the centre why.
    Stuck(String),
    /// The site cannot take the state with this digest, and waits for another.
    Refused { digest: u64, why: String },
    /// A write at the site has failed, so the follower must start again from the store.
    Write(AdminError),
}

impl From<LineError> for RoundError {
    fn from(error: LineError) -> Self {
        match error {
            LineError::Unreachable { .. } => Self::Unreachable(error.to_string()),
            _ => Self::Line(error.to_string()),
        }
    }
}

/// A state of the scope, and a moment at which it was current.
#[derive(Clone)]
pub(super) struct SeenScope {
    pub(super) state: pb::ScopeState,
    pub(super) sent_at: Instant,
    pub(super) waited: Duration,
}

/// An update that the site has refused.
struct RefusedUpdate {
    digest: u64,
    why: String,
}

pub(super) struct Follower<'a> {
    pub(super) service: &'a FollowerService,
    /// The record as this task has last written it.
    pub(super) following: Following,
    /// A blocking thread has the draft while it compares a page.
    pub(super) draft: Option<CopyDraft>,
    pub(super) page_bytes: usize,
    pub(super) cursor: ChangeCursor,
    refused: Option<RefusedUpdate>,
    /// Why the last attempt to update the copy has failed although the line has worked.
    stuck: Option<String>,
    /// The revision of a switch that some node or broker of the site can still lack.
    pub(super) pending: Option<u64>,
    /// The first poll of a connection does not wait, so that the age is right at once.
    is_new_line: bool,
    /// How long to wait after the next failure. Each round and each page that succeeds resets it.
    pub(super) backoff: Duration,
    written_at: Instant,
    /// The problem in the record, if there is one, is that the centre does not answer.
    is_outage: bool,
    logins: LoginReports,
    report: OwnReport,
    has_own_run: bool,
    /// How many answers in a row have come from a node of the centre that lacks a file.
    answers_without_files: usize,
}

impl<'a> Follower<'a> {
    /// Returns only if a write at the site fails.
    pub(super) async fn run(service: &'a FollowerService, following: Following, report_interval: Duration) {
        let mut centre = connection(
            &following.endpoints,
            &service.context.store.centre_credentials(&following),
        );
        // The sites spread over the nodes of the centre.
        let spread = random_below(centre.endpoints.len() as u64) as usize;
        centre.endpoints.rotate_left(spread);
        let store = service.context.store.clone();
        let mut follower = Self {
            service,
            draft: Some(run_blocking(move || CopyDraft::load(&store)).await),
            page_bytes: FIRST_PAGE_BYTES,
            cursor: ChangeCursor::default(),
            refused: None,
            stuck: None,
            pending: Some(following.revision),
            is_new_line: true,
            is_outage: false,
            backoff: MIN_BACKOFF,
            written_at: service.context.clock.instant(),
            logins: LoginReports::new(report_interval),
            report: OwnReport::new(),
            has_own_run: false,
            answers_without_files: 0,
            following,
        };

        while !centre.endpoints.is_empty() {
            let noted = match follower.use_node(&centre).await {
                Ok(()) => Ok(()),
                Err(RoundError::Line(why) | RoundError::Refused { why, .. }) => follower.note_problem(why).await,
                Err(RoundError::Unreachable(why)) => follower.note_outage(why).await,
                Err(RoundError::Stuck(why)) => {
                    follower.stuck = Some(why.clone());
                    follower.note_problem(why).await
                }
                Err(error @ RoundError::Write(_)) => Err(error),
            };
            // A node with a quorum can fail too, so another one comes first now.
            centre.endpoints.rotate_left(1);
            back_off(follower.backoff).await;
            follower.backoff = MAX_BACKOFF.min(follower.backoff * 2);
            if let Err(RoundError::Write(error)) = noted {
                return tracing::warn!(%error, "copy of the centre not written");
            }
        }
    }

    /// Returns when another node of the centre should be tried.
    async fn use_node(&mut self, centre: &Connection) -> Result<(), RoundError> {
        let line = CentreLine::connect(centre).await?;
        self.is_new_line = true;
        let mut ticks = interval(MIN_ROUND);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            let scope = self.poll(&line).await?;
            if self.begin_run(&scope).await? {
                continue;
            }
            if self.should_seek_files(&scope) {
                return Ok(());
            }
            let staleness = Duration::from_millis(scope.state.staleness_ms);
            match self.take_news(&line, scope).await {
                Err(RoundError::Refused { digest, why }) => {
                    self.note_problem(why.clone()).await?;
                    self.refused = Some(RefusedUpdate { digest, why });
                }
                other => other?,
            }
            self.backoff = MIN_BACKOFF;
            if staleness > MAX_STALENESS && self.following.endpoints.len() > 1 {
                return Ok(());
            }
        }
    }

    /// If a node of the centre lacks a file, each other one is tried once before the site takes that state.
    fn should_seek_files(&mut self, scope: &SeenScope) -> bool {
        if !scope.state.lacks_files {
            self.answers_without_files = 0;
            return false;
        }
        self.answers_without_files += 1;
        self.answers_without_files < self.following.endpoints.len()
    }

    /// Returns whether a run has begun now. It waits for an answer, so that restarts without the line displace no known run.
    async fn begin_run(&mut self, scope: &SeenScope) -> Result<bool, RoundError> {
        let version = scope
            .state
            .cluster_version
            .min(self.service.context.store.cluster_version());
        if self.has_own_run || !Feature::UnattendedSites.is_in(version) {
            return Ok(false);
        }
        let id = u32::from_le_bytes(*random_bytes().map_err(RoundError::Write)?);
        let written = self
            .service
            .context
            .write(&WriteOptions::system(), BeginSiteRun(id))
            .await;
        written.map_err(RoundError::Write)?;
        self.has_own_run = true;
        self.is_new_line = true;
        Ok(true)
    }

    pub(super) fn position(&self) -> pb::CopyPosition {
        let state = &self.following.state;
        pb::CopyPosition {
            epoch: state.epoch,
            revision: state.centre_revision,
            is_held: state.is_held,
            cluster_version: self.service.context.store.cluster_version(),
            last_change: state.last_change.map(|change| pb::LastChange {
                number: change.number,
                time_ms: change.at.0,
            }),
            run: self.service.own_copy.own_run(self.following.revision),
        }
    }

    async fn poll(&mut self, line: &CentreLine) -> Result<SeenScope, RoundError> {
        if let Some(revision) = self.pending
            && self.service.is_in_force_here(revision).await
        {
            self.pending = None;
        }
        let findings = self.report.findings(self.service).await;
        let copy = self.service.context.store.copied_chain();
        let max_offline_ms = copy.map_or(0, |copy| copy.max_offline_ms);
        let state = &self.following.state;
        let refusal = self.refused.as_ref().map(|refused| refused.why.clone());
        let request = pb::PollSiteRequest {
            position: Some(self.position()),
            digest: state.digest,
            refused_digest: self.refused.as_ref().map(|refused| refused.digest),
            wait_ms: millis(self.next_wait(Duration::from_millis(max_offline_ms))),
            age_ms: millis(self.service.own_copy.age_of_copy().unwrap_or_default()),
            max_offline_ms,
            is_pending: self.pending.is_some(),
            has_erased_copy: state.is_deleted && self.pending.is_none(),
            problem: refusal.or_else(|| self.stuck.take()).unwrap_or_default(),
            findings,
            ..self.service.own_copy.poll_of_this_machine()
        };
        let sent_at = self.service.context.clock.instant();
        let response = line.poll(request).await?;
        self.is_new_line = false;
        Ok(SeenScope {
            state: response.scope.unwrap_or_default(),
            sent_at,
            waited: Duration::from_millis(response.waited_ms),
        })
    }

    fn next_wait(&self, max_offline: Duration) -> Duration {
        if self.is_new_line {
            return Duration::ZERO;
        }
        let mut wait = self.report.time_to_next().unwrap_or(MAX_WAIT);
        if !max_offline.is_zero() {
            wait = wait.min(max_offline / 4);
        }
        if self.pending.is_some() {
            wait = wait.min(PENDING_WAIT);
        }
        if self.following.state.problem.is_none() {
            wait = wait.min(self.logins.time_to_next());
        }
        wait
    }

    async fn take_news(&mut self, line: &CentreLine, scope: SeenScope) -> Result<(), RoundError> {
        if !self.is_served(&scope).await? {
            return Ok(());
        }
        let digest = scope.state.digest;
        if let Some(refused) = self.refused.as_ref().filter(|refused| refused.digest == digest) {
            return self.note_problem(refused.why.clone()).await;
        }
        self.refused = None;
        if self.following.state.digest != Some(digest) {
            return self.copy_pages(line, scope).await;
        }
        self.write(Vec::new(), CopyStep::Keep, self.confirmed(&scope)).await?;
        let position = self.position();
        Ok(self.logins.report(self.service, line, position).await?)
    }

    /// Acts on an answer that has no state for this site.
    pub(super) async fn is_served(&mut self, scope: &SeenScope) -> Result<bool, RoundError> {
        let own = &self.following.state;
        let theirs = &scope.state;
        match theirs.standing() {
            SiteStanding::Served if (theirs.epoch, theirs.revision) < (own.epoch, own.centre_revision) => Err(
                RoundError::Stuck("the centre answers with an older state than the copy has".to_owned()),
            ),
            SiteStanding::Served => Ok(true),
            SiteStanding::Held => {
                if !own.is_held {
                    let state = CopyState {
                        is_held: true,
                        ..self.aged()
                    };
                    self.write(Vec::new(), CopyStep::Keep, state).await?;
                }
                self.note_problem(HELD.to_owned()).await?;
                Ok(false)
            }
            // The centre has just been told that the copy is erased, and there is nothing left to ask.
            SiteStanding::Deleted if own.is_deleted && self.pending.is_none() => std::future::pending().await,
            SiteStanding::Deleted if own.is_deleted => Ok(false),
            SiteStanding::Deleted => {
                let state = CopyState {
                    is_deleted: true,
                    ..CopyState::default()
                };
                self.write(Vec::new(), CopyStep::Erase, state).await?;
                tracing::warn!("centre has deleted this site; copy erased");
                Ok(false)
            }
            SiteStanding::Unspecified => Err(RoundError::Line(
                "the answer of the centre has no state that this release knows".to_owned(),
            )),
        }
    }

    /// The state of a copy that is equal to this scope.
    pub(super) fn confirmed(&self, scope: &SeenScope) -> CopyState {
        let clock = &self.service.context.clock;
        let since_answer = clock.instant().since(scope.sent_at).saturating_sub(scope.waited);
        let age_ms = millis(since_answer).saturating_add(scope.state.staleness_ms);
        let answered_at = clock.now().0.saturating_sub(millis(since_answer));
        let ahead_ms = clock_ahead_ms(answered_at, scope.state.time_ms);
        let mut state = CopyState {
            digest: Some(scope.state.digest),
            confirmed_at: Timestamp(answered_at.saturating_sub(scope.state.staleness_ms)),
            age_ms,
            epoch: scope.state.epoch,
            centre_revision: scope.state.revision,
            ..CopyState::default()
        };
        if self.service.context.store.has(Feature::UnattendedSites) {
            state.clock_ahead_ms = ahead_ms;
            state.last_change = scope.state.last_change.map(|change| CentreChange {
                number: change.number,
                at: Timestamp(change.time_ms),
            });
        }
        state
    }

    /// The present state with the present age.
    pub(super) fn aged(&self) -> CopyState {
        CopyState {
            age_ms: millis(self.service.own_copy.age_of_copy().unwrap_or_default()),
            ..self.following.state.clone()
        }
    }

    async fn note_outage(&mut self, why: String) -> Result<(), RoundError> {
        let goes_on = self.is_outage && self.following.state.problem.is_some();
        self.is_outage = true;
        self.write_problem(why, goes_on).await
    }

    async fn note_problem(&mut self, why: String) -> Result<(), RoundError> {
        let goes_on = self.following.state.problem.as_ref() == Some(&why);
        self.is_outage = false;
        self.write_problem(why, goes_on).await
    }

    /// Writes a problem when it begins, and then only as often as the age.
    async fn write_problem(&mut self, why: String, goes_on: bool) -> Result<(), RoundError> {
        let known = self.following.state.problem.as_ref();
        let since_write = self.service.context.clock.instant().since(self.written_at);
        let limit = self
            .service
            .context
            .store
            .copied_chain()
            .map_or(0, |copy| copy.max_offline_ms);
        let age_interval = Duration::from_millis(limit / 10).clamp(Duration::from_secs(1), AGE_INTERVAL);
        if goes_on {
            if since_write < age_interval || self.following.state.digest.is_none() && known == Some(&why) {
                return Ok(());
            }
        } else {
            tracing::warn!(error = why, "copy of the centre not updated");
        }
        let state = CopyState {
            problem: Some(why),
            ..self.aged()
        };
        self.write(Vec::new(), CopyStep::Keep, state).await
    }

    pub(super) async fn write(
        &mut self,
        changes: Vec<StagedChange>,
        step: CopyStep,
        state: CopyState,
    ) -> Result<(), RoundError> {
        let command = UpdateCopy {
            changes,
            step,
            state,
            revocations: Vec::new(),
        };
        self.write_command(command).await
    }

    pub(super) async fn write_command(&mut self, command: UpdateCopy) -> Result<(), RoundError> {
        let options = WriteOptions {
            if_revision: Some(self.following.revision),
            ..WriteOptions::system()
        };
        let step = command.step;
        let state = command.state.clone();
        let written = self.service.context.write(&options, command).await;
        let revision = written.map_err(RoundError::Write)?.revision;
        if self.following.state.problem.is_some() && state.problem.is_none() {
            tracing::info!("centre answers again");
        }
        self.following.revision = revision;
        self.following.state = state;
        self.written_at = self.service.context.clock.instant();
        if step != CopyStep::Keep {
            self.pending = Some(revision);
            self.report.expect_change();
        }
        Ok(())
    }
}

impl FollowerService {
    /// Whether no node of this cluster, and no broker that polls one, still decides without a revision.
    async fn is_in_force_here(&self, revision: u64) -> bool {
        let answers = self
            .context
            .ask_nodes(None, request::AwaitRevision { revision }, CONFIRM_TIMEOUT)
            .await;
        let silent: Vec<_> = answers.iter().filter(|answer| answer.result.is_err()).collect();
        if silent.is_empty() {
            return true;
        }
        let silences = self.context.cluster.silences().await.unwrap_or_default();
        silent
            .iter()
            .all(|answer| self.context.cluster.time_left(answer.node, &silences).is_zero())
    }
}

fn random_below(limit: u64) -> u64 {
    getrandom::u64().unwrap_or(0) % limit.max(1)
}

/// Waits between half of a time and all of it, so that the sites of a centre do not come back together.
#[expect(clippy::disallowed_methods, reason = "a backoff")]
async fn back_off(time: Duration) {
    let half = millis(time) / 2;
    tokio::time::sleep(Duration::from_millis(half + random_below(half))).await;
}
