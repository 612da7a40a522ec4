//! How old the copy of a site is, and whether the site may still decide with it.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use portcullis_cluster::{Freshness, ReadRequirement};
use portcullis_model::auth::{Clock, Instant, Reason};
use portcullis_model::fields::exact_duration;
use portcullis_store::Store;
use portcullis_store::sites::Following;

use super::service::LoginError;

/// A site with a working line confirms its copy well within this time.
const MAX_AGE_IN_CONTACT: Duration = Duration::from_secs(60);

/// Measures the age with both clocks. The wall clock knows how long the site was off, but it can be set back or lost in a power cut.
#[derive(Default)]
pub struct CopyAge {
    /// The configuration names a centre, so the cluster is a site before it has stored that.
    expects_centre: AtomicBool,
    seen: Mutex<Option<SeenState>>,
}

/// When this process first saw the state with a revision.
#[derive(Clone, Copy)]
struct SeenState {
    revision: u64,
    at: Instant,
}

impl CopyAge {
    pub fn expect_centre(&self) {
        self.expects_centre.store(true, Ordering::Release);
    }

    pub(crate) fn is_centre_configured(&self) -> bool {
        self.expects_centre.load(Ordering::Acquire)
    }

    /// The time since the copy was last known to be equal to its scope. `None` without a copy.
    pub(crate) fn of(&self, following: &Following, clock: &dyn Clock) -> Option<Duration> {
        let state = &following.state;
        state.digest?;
        let now = clock.instant();
        let mut seen = self.seen.lock();
        seen.take_if(|seen| seen.revision < following.revision);
        let revision = following.revision;
        let seen_at = seen.get_or_insert(SeenState { revision, at: now }).at;

        let while_running = Duration::from_millis(state.age_ms).saturating_add(now.since(seen_at));
        let by_wall_clock = Duration::from_millis(state.age_ms_by_clock(clock.now()));
        Some(while_running.max(by_wall_clock))
    }

    /// Adds the age of the copy to the staleness of a decision with it. Without its centre, a site has no linearizable answer.
    pub(super) fn add_to(
        &self,
        freshness: &mut Freshness,
        requirement: ReadRequirement,
        following: &Following,
        clock: &dyn Clock,
    ) -> Result<(), LoginError> {
        let age = self.of(following, clock).unwrap_or_default();
        if requirement.linearizable && (age > MAX_AGE_IN_CONTACT || following.state.problem.is_some()) {
            return Err(LoginError::Undecided {
                reason: Reason::Stale,
                message:
                    "this site can lack changes of its centre: ask the centre, or do not demand a linearizable answer"
                        .to_owned(),
            });
        }
        freshness.staleness = freshness.staleness.map(|own| own.saturating_add(age));
        Ok(())
    }

    /// Fails at a site that has no copy yet, or one that is older than its `max_offline`.
    pub fn check(&self, store: &Store, clock: &dyn Clock) -> Result<(), LoginError> {
        let undecided = |reason, message: String| Err(LoginError::Undecided { reason, message });
        let following = store.following();
        let is_site = following.is_some() || self.is_centre_configured();
        // A deleted site has nothing left to allow, and its brokers must learn that their clients are revoked.
        if !is_site || following.as_ref().is_some_and(|following| following.state.is_deleted) {
            return Ok(());
        }
        let age = following.and_then(|following| self.of(&following, clock));
        let (Some(age), Some(copy)) = (age, store.copied_chain()) else {
            let why = "this site has no complete copy from its centre yet: see `portcullis status`";
            return undecided(Reason::NotReady, why.to_owned());
        };
        let limit = Duration::from_millis(copy.max_offline_ms);
        if age > limit {
            let limit = exact_duration(limit);
            let why = format!("the copy of this site is older than its limit of {limit}: see `portcullis status`");
            return undecided(Reason::Stale, why);
        }
        Ok(())
    }
}
