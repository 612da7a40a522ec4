//! Hides in the duration of a denied login whether its user exists.
//!
//! An allowed login computes only its own hash. A denied one costs one slow hash in all: its own, or a dummy at the end of the chain.
//!
//! Stored hashes keep the algorithm that made them, so users differ in cost. An unknown name costs as much as one real user, whom a keyed
//! hash of the name picks from a sample. So each cost is as frequent among unknown names as among users, a name keeps its cost, and one
//! expensive record affects only its share of the names. Fast digests count as no work: with those, a denial computes the algorithm of new
//! passwords.
//!
//! Limits: other systems cannot list their users, so their sample holds the users that this node has seen in the last day. An unknown
//! user also takes the time of the later authenticators of the chain.

use std::cell::RefCell;
use std::collections::HashMap;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use portcullis_hash::{Algorithm, StoredHash};
use portcullis_model::auth::{
    AuthenticatorKey, Clock, Credentials, Deadline, Decision, Instant, KeyRing, LoginOutcome, ProviderError, Reason,
    StepVerdict, UserDirectory,
};
use tokio::task::spawn_blocking;

use super::check::{CachingHasher, PasswordAttempt};
use crate::backend::Context;

/// Users in the sample of one authenticator.
const SAMPLE_SIZE: usize = 256;
const FORGOTTEN_AFTER: Duration = Duration::from_secs(24 * 60 * 60);
/// A sample of stored users is kept this many times as long as it took to read, but at most for [`MAX_SAMPLE_AGE`].
const SAMPLE_AGE_FACTOR: u32 = 100;
const MAX_SAMPLE_AGE: Duration = Duration::from_secs(60);

tokio::task_local! {
    static PLAN: RefCell<DummyPlan>;
}

/// Waits for the decision of a chain. If that is a denial without a slow hash, computes a dummy hash.
pub async fn with_dummy_hash(
    credentials: &Credentials,
    clock: &dyn Clock,
    decision: impl Future<Output = Decision>,
) -> Decision {
    let with_plan = async { (decision.await, PLAN.with(RefCell::take)) };
    let (mut decision, plan) = PLAN.scope(RefCell::default(), with_plan).await;
    let is_denied =
        matches!(decision.outcome, LoginOutcome::Deny(reason) if !reason.is_failure() && !reason.is_guess_limit());
    if !is_denied || credentials.password.is_none() || plan.asked.is_empty() {
        return decision;
    }

    let started = clock.instant();
    let hashed = Box::pin(plan.run(PasswordAttempt::new(&plan.user, credentials))).await;
    // The hash counts for the first authenticator that could have known the user, and fails as that of a real user would.
    let mut steps = decision.steps.iter_mut();
    let Some(step) = steps.find(|step| step.reason.map(Reason::coarse) == Some(Reason::BadUsernameOrPassword)) else {
        return decision;
    };
    let (_, times) = credentials.trace.finish_step(String::new());
    step.took += clock.instant().since(started);
    step.times.queued += times.queued;
    step.times.hashing += times.hashing;
    if let Err(error) = hashed {
        step.verdict = StepVerdict::Failed;
        step.reason = Some(error.reason);
        step.detail = error.detail;
        decision.authenticator.clone_from(&step.authenticator);
        decision.outcome = LoginOutcome::Deny(error.reason);
    }
    decision
}

/// What the password authenticators of a chain have done for one login.
#[derive(Default)]
struct DummyPlan {
    /// The authenticators that have not allowed the login, in order.
    asked: Vec<Arc<DummyHashes>>,
    /// The name that the first authenticator has looked up.
    user: Vec<u8>,
    /// The time that the first authenticator had for a hash.
    time_limit: Option<Duration>,
    knows_user: bool,
    has_slow_hash: bool,
}

impl DummyPlan {
    fn add(&mut self, dummies: &Arc<DummyHashes>, stored: Option<&StoredHash>, attempt: PasswordAttempt<'_>) {
        if self.asked.is_empty() {
            self.user = attempt.user.to_vec();
            self.time_limit = attempt
                .deadline
                .of_work()
                .map(|end| end.saturating_duration_since(now()));
        }
        self.asked.push(Arc::clone(dummies));
        self.knows_user |= stored.is_some();
        self.has_slow_hash |= stored.is_some_and(|own| !own.is_cheap());
    }

    async fn run(&self, attempt: PasswordAttempt<'_>) -> Result<(), ProviderError> {
        // Reading a sample takes time, so every denied login does it, even one that needs no dummy.
        for dummies in &self.asked {
            dummies.read_sample().await;
        }
        let Some(first) = self.asked.first() else {
            return Ok(());
        };
        let Some(dummy) = self.dummy() else {
            return Ok(());
        };
        let own_end = self.time_limit.map(|limit| now() + limit);
        let end = own_end.into_iter().chain(attempt.deadline.callers()).min();
        let deadline = &end.map_or_else(Deadline::default, Deadline::at);
        let attempt = PasswordAttempt { deadline, ..attempt };
        first.hasher.check(&dummy, "dummy", attempt).await.map(drop)
    }

    /// The slow hash that the login still needs.
    fn dummy(&self) -> Option<StoredHash> {
        if self.has_slow_hash {
            return None;
        }
        let seed = self.asked.first()?.seed(&self.user);
        let mut reached = self.asked.len();
        if !self.knows_user
            && let Some(imitated) = self.imitated_user(seed)
        {
            if !imitated.dummy.is_cheap() {
                return Some(imitated.dummy);
            }
            // A login of that user would have ended at its authenticator.
            reached = imitated.position + 1;
        }
        let mut current = self.asked.iter().take(reached).map(|dummies| &dummies.current);
        current.find(|dummy| !dummy.is_cheap()).cloned()
    }

    fn imitated_user(&self, seed: u64) -> Option<ImitatedUser> {
        self.asked
            .iter()
            .enumerate()
            .filter_map(|(position, dummies)| dummies.imitated_user(seed, position))
            .max_by_key(|user| user.score)
    }
}

/// The real user whose cost an unknown name gets.
struct ImitatedUser {
    score: u64,
    dummy: StoredHash,
    /// The index of the user's authenticator in [`DummyPlan::asked`].
    position: usize,
}

/// The dummy hashes of one authenticator on this node.
pub(crate) struct DummyHashes {
    /// The dummy for the algorithm of new passwords.
    current: StoredHash,
    /// Some real users, by the digest of their ID.
    sample: Mutex<HashMap<u64, SampledUser>>,
    /// The authenticator, if the cluster stores its users.
    owner: Option<AuthenticatorKey>,
    last_read: tokio::sync::Mutex<Option<SampleRead>>,
    hasher: CachingHasher,
    users: Arc<dyn UserDirectory>,
    keys: Arc<dyn KeyRing>,
    clock: Arc<dyn Clock>,
}

/// When the stored users were read, and how long that sample is kept.
#[derive(Clone, Copy)]
struct SampleRead {
    at: Instant,
    kept_for: Duration,
}

struct SampledUser {
    dummy: StoredHash,
    seen: Instant,
}

impl DummyHashes {
    pub(crate) fn new(
        algorithm: &Algorithm,
        owner: Option<AuthenticatorKey>,
        hasher: CachingHasher,
        context: &Context,
    ) -> Self {
        Self {
            current: algorithm.dummy(),
            sample: Mutex::default(),
            owner,
            last_read: tokio::sync::Mutex::default(),
            hasher,
            users: Arc::clone(&context.users),
            keys: Arc::clone(&context.keys),
            clock: Arc::clone(&context.clock),
        }
    }

    /// Records that a login has checked the hash of this user.
    pub(crate) fn note(&self, user: &[u8], stored: &StoredHash) {
        if !stored.is_cheap() {
            // A check outside of `with_dummy_hash` has no plan to update.
            let _ = PLAN.try_with(|plan| plan.borrow_mut().has_slow_hash = true);
        }
        if self.owner.is_some() {
            return;
        }
        let dummy = stored.dummy();
        let seen = self.clock.instant();
        let mut sample = self.sample.lock();
        sample.insert(digest(user), SampledUser { dummy, seen });
        if sample.len() > 2 * SAMPLE_SIZE {
            let mut users: Vec<_> = sample.drain().collect();
            users.select_nth_unstable_by_key(SAMPLE_SIZE, |(_, user)| std::cmp::Reverse(user.seen));
            sample.extend(users.into_iter().take(SAMPLE_SIZE));
        }
    }

    /// Leaves the dummy hash to [`with_dummy_hash`]. Outside of a chain, computes it at once.
    pub(crate) async fn request(
        self: &Arc<Self>,
        stored: Option<&StoredHash>,
        attempt: PasswordAttempt<'_>,
    ) -> Result<(), ProviderError> {
        let planned = PLAN.try_with(|plan| plan.borrow_mut().add(self, stored, attempt));
        if planned.is_ok() {
            return Ok(());
        }
        let mut plan = DummyPlan::default();
        plan.add(self, stored, attempt);
        Box::pin(plan.run(attempt)).await
    }

    /// A number for a name that is the same on all nodes, and unknown to clients.
    fn seed(&self, user: &[u8]) -> u64 {
        match self.keys.shared_keys() {
            Some(keys) => digest(keys.decoy.derive(b"dummy hashes").derive(user).expose()),
            None => digest(user),
        }
    }

    /// Picks the user with the highest score (rendezvous hashing), so that a name keeps its user while others come and go.
    /// `position` is the index of this authenticator in [`DummyPlan::asked`].
    fn imitated_user(&self, seed: u64, position: usize) -> Option<ImitatedUser> {
        let now = self.clock.instant();
        let sample = self.sample.lock();
        let users = sample.iter().filter(|(_, user)| now.since(user.seen) < FORGOTTEN_AFTER);
        let scores = users.map(|(id, user)| (digest((seed, id)), user));
        let (score, user) = scores.max_by_key(|(score, _)| *score)?;
        Some(ImitatedUser {
            score,
            dummy: user.dummy.clone(),
            position,
        })
    }

    /// Renews the sample from the stored users, if it is old.
    async fn read_sample(&self) {
        let Some(AuthenticatorKey { chain, id }) = self.owner.clone() else {
            return;
        };
        let mut last_read = self.last_read.lock().await;
        let seen = self.clock.instant();
        if last_read.is_some_and(|read| seen.since(read.at) < read.kept_for) {
            return;
        }
        let users = Arc::clone(&self.users);
        let read = spawn_blocking(move || {
            let read_user = |user_id: String| {
                let stored = StoredHash::parse(users.user(&chain, &id, &user_id)?.password.expose()).ok()?;
                let dummy = stored.dummy();
                Some((digest(user_id), SampledUser { dummy, seen }))
            };
            let user_ids = users.sample(&chain, &id, SAMPLE_SIZE);
            user_ids.into_iter().filter_map(read_user).collect::<HashMap<_, _>>()
        });
        if let Ok(sample) = read.await {
            *self.sample.lock() = sample;
        }
        let took = self.clock.instant().since(seen);
        *last_read = Some(SampleRead {
            at: seen,
            kept_for: MAX_SAMPLE_AGE.min(took * SAMPLE_AGE_FACTOR),
        });
    }
}

/// The time by which deadlines are measured.
fn now() -> std::time::Instant {
    tokio::time::Instant::now().into_std()
}

/// A hash that is the same in every process.
fn digest(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use portcullis_model::auth::TestClock;
    use serde_json::{Value, json};

    use super::*;
    use crate::testing::context;

    const NAMES: u32 = 1000;

    fn kind(json: &Value) -> StoredHash {
        Algorithm::parse(json).unwrap().dummy()
    }

    fn bcrypt(cost: u32) -> Value {
        json!({"name": "bcrypt", "salt_rounds": cost})
    }

    /// An authenticator that has seen so many users of each kind.
    fn seen(current: &Value, users: &[(u32, Value)], clock: &Arc<TestClock>) -> Arc<DummyHashes> {
        let algorithm = Algorithm::parse(current).unwrap();
        let context = context(clock, Path::new(""));
        let dummies = DummyHashes::new(&algorithm, None, CachingHasher::new(&context), &context);
        for (count, json) in users {
            (0..*count).for_each(|number| dummies.note(format!("{json}{number}").as_bytes(), &kind(json)));
        }
        Arc::new(dummies)
    }

    fn dummy(chain: &[&Arc<DummyHashes>], own: Option<&StoredHash>, name: u32) -> Option<StoredHash> {
        let mut plan = DummyPlan::default();
        for dummies in chain {
            plan.add(
                dummies,
                own,
                PasswordAttempt::new(&name.to_le_bytes(), &Credentials::default()),
            );
        }
        plan.dummy()
    }

    /// How many unknown names cost as much as this kind.
    fn share(chain: &[&Arc<DummyHashes>], json: &Value) -> usize {
        let expected = Some(kind(json));
        (0..NAMES).filter(|name| dummy(chain, None, *name) == expected).count()
    }

    #[test]
    fn each_cost_is_as_frequent_among_unknown_names_as_among_the_users_of_the_chain() {
        let clock = Arc::new(TestClock::at(1000));
        let first = seen(
            &bcrypt(4),
            &[(10, bcrypt(4)), (20, json!("sha256")), (1, bcrypt(14))],
            &clock,
        );
        let second = seen(&bcrypt(4), &[(19, bcrypt(5))], &clock);
        for (cost, expected) in [(4, 530..670), (5, 310..450), (14, 5..45)] {
            let share = share(&[&first, &second], &bcrypt(cost));
            assert!(expected.contains(&share), "{cost}: {share}");
        }
    }

    #[test]
    fn a_user_needs_a_dummy_only_if_its_own_hash_is_fast() {
        let dummies = seen(&bcrypt(4), &[(1, bcrypt(14))], &Arc::new(TestClock::at(1000)));
        assert!(dummy(&[&dummies], Some(&kind(&bcrypt(5))), 0).is_none());
        assert!(dummy(&[&dummies], Some(&kind(&json!("sha256"))), 0) == Some(kind(&bcrypt(4))));
    }

    #[test]
    fn a_new_user_changes_the_cost_of_few_names() {
        let dummies = seen(
            &bcrypt(4),
            &[(20, bcrypt(4)), (20, bcrypt(5))],
            &Arc::new(TestClock::at(1000)),
        );
        let costs = || {
            (0..NAMES)
                .map(|name| dummy(&[&dummies], None, name))
                .collect::<Vec<_>>()
        };
        let before = costs();
        dummies.note(b"new", &kind(&bcrypt(5)));
        assert!(before.iter().zip(&costs()).filter(|(old, new)| old != new).count() < 50);
    }

    #[test]
    fn the_sample_is_limited_and_forgets_users_after_a_day() {
        let clock = Arc::new(TestClock::at(1000));
        let dummies = seen(&bcrypt(4), &[(2000, bcrypt(5))], &clock);
        assert!(dummies.sample.lock().len() <= 2 * SAMPLE_SIZE);
        assert!(dummy(&[&dummies], None, 0) == Some(kind(&bcrypt(5))));
        clock.advance(FORGOTTEN_AFTER);
        assert!(dummy(&[&dummies], None, 0) == Some(kind(&bcrypt(4))));
    }
}
