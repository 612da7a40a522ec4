//! Tests the limits with a clock that the tests move, on one node and on several.

mod outdated_devices;

use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::{FutureExt as _, poll};
use portcullis_model::auth::{
    BoundedTable, ClusterKey, GuessCursor, GuessLimit, KeyRing, LookupName, LookupSource, Reason, SharedKeys,
    TestClock, Timestamp, UserPresence,
};

use super::budget_key::BudgetKey;
use super::budgets::{Admission, Budgets, MAX_BYTES};
use super::copies::MAX_EVENTS;
use super::tables::Times;
use super::tags::parse_address;
use super::{Attempt, AttemptResult, GuessLimiter, GuessReservation, LinkAnswer, LinkName, NameLock};

const SECOND: Duration = Duration::from_secs(1);
const DAY: Duration = Duration::from_secs(24 * 3600);
const RIGHT: &str = "right";
const HOME: Client<'static> = ("sensor", "10.0.0.7");
const STRANGER: Client<'static> = ("", "");

/// Client ID and address.
type Client<'a> = (&'a str, &'a str);

struct Keys;

impl KeyRing for Keys {
    fn shared_keys(&self) -> Option<Arc<SharedKeys>> {
        let decoy = ClusterKey::new([1; 32]);
        let cache = ClusterKey::new([2; 32]);
        Some(Arc::new(SharedKeys {
            sealing: Vec::new(),
            decoy,
            cache,
        }))
    }
}

struct Node {
    limiter: GuessLimiter,
    clock: Arc<TestClock>,
    limits: GuessLimit,
}

fn username(name: &str) -> LookupName<'_> {
    LookupName::new(LookupSource::Username, name).unwrap()
}

fn attempt<'a>(secret: &'a str, (client_id, address): Client<'a>) -> Attempt<'a> {
    Attempt {
        chain: "global",
        secret: secret.as_bytes(),
        client_id,
        address,
        is_proof: false,
        tenant: "",
        is_address_exempt: false,
        can_use_certificate: false,
        has_secret_id: false,
        is_signed_in: false,
        deadline: Instant::now() + DAY,
    }
}

impl Node {
    fn new() -> Self {
        Self::with(Arc::new(TestClock::at(1_800_000_000_000)))
    }

    fn with(clock: Arc<TestClock>) -> Self {
        let limiter = GuessLimiter::new(Arc::new(Keys), clock.clone());
        Self {
            limiter,
            clock,
            limits: GuessLimit::default(),
        }
    }

    async fn admit(&self, name: &str, attempt: &Attempt<'_>) -> GuessReservation<'_> {
        self.limiter
            .admit(attempt, [LinkName::single(username(name))].into_iter(), self.limits)
            .await
    }

    fn begin(&self, name: &str, attempt: &Attempt<'_>) -> GuessReservation<'_> {
        self.admit(name, attempt).now_or_never().unwrap()
    }

    /// Whether the password is right, or why it is not checked.
    fn log_in(&self, name: &str, password: &str, client: Client<'_>) -> Result<bool, (Reason, Duration)> {
        self.send(name, &attempt(password, client))
    }

    fn lock_of(&self, name: &LookupName<'_>) -> NameLock {
        self.limiter.lock_of(name, UserPresence::Stored, self.limits)
    }

    fn send(&self, name: &str, attempt: &Attempt<'_>) -> Result<bool, (Reason, Duration)> {
        let mut reservation = self.begin(name, attempt);
        if let Some(refusal) = reservation.refusal {
            reservation.end(AttemptResult::Unchecked);
            return Err((refusal.reason, refusal.retry_after));
        }
        let is_right = attempt.secret == RIGHT.as_bytes();
        if is_right {
            reservation.note_answers(|_| LinkAnswer::Right);
            reservation.end(AttemptResult::Right(Some(0)));
        } else {
            reservation.end(AttemptResult::Wrong);
        }
        Ok(is_right)
    }

    /// Returns how many of these new guesses are checked.
    fn guess(&self, name: &str, client: Client<'_>, count: usize) -> usize {
        let guesses = (0..count).map(|_| self.log_in(name, &uuid::Uuid::new_v4().to_string(), client));
        guesses.filter(Result::is_ok).count()
    }

    fn copy_from(&self, other: &Self, cursor: &mut GuessCursor) {
        loop {
            let page = other.limiter.page(*cursor);
            *cursor = page.next;
            self.limiter.merge(page.events);
            if !page.has_more {
                return;
            }
        }
    }
}

#[test]
fn unknown_clients_wait_ever_longer_and_get_ninety_guesses_a_day() {
    let node = Node::new();
    let mut checked = 0;
    let mut waits = Vec::new();
    while waits.last().is_none_or(|wait| *wait <= 60) {
        checked += node.guess("ada", STRANGER, 10);
        let (reason, wait) = node.log_in("ada", RIGHT, STRANGER).unwrap_err();
        assert_eq!(reason, Reason::Locked);
        waits.push(wait.as_secs());
        node.clock.advance(wait - Duration::from_millis(1));
        assert_eq!(node.guess("ada", STRANGER, 1), 0);
        node.clock.advance(Duration::from_millis(1));
    }
    assert_eq!((checked, &waits[..8]), (90, &[1, 2, 4, 8, 16, 32, 60, 60][..]));
    assert_eq!(waits.iter().sum::<u64>(), DAY.as_secs());
    assert_eq!(node.log_in("ada", RIGHT, STRANGER), Ok(true));
}

#[test]
fn a_client_stays_known_while_it_logs_in() {
    let node = Node::new();
    for _ in 0..3 {
        assert_eq!(node.log_in("ada", RIGHT, HOME), Ok(true));
        node.clock.advance(20 * DAY);
        assert!(node.begin("ada", &attempt(RIGHT, HOME)).is_known());
    }
}

#[test]
fn a_known_client_has_its_own_ten_guesses_in_its_network_for_thirty_days() {
    let node = Node::new();
    assert_eq!(node.log_in("ada", RIGHT, HOME), Ok(true));
    assert_eq!(node.guess("ada", STRANGER, 20), 5);
    for (client, is_known) in [
        (("sensor", "10.0.0.200"), true),
        (("sensor", "::ffff:10.0.0.9"), true),
        (("sensor", "10.0.1.7"), false),
        (("sensor", ""), false),
        (("other", "10.0.0.7"), true),
    ] {
        assert_eq!(node.log_in("ada", RIGHT, client).is_ok(), is_known, "{client:?}");
    }
    assert_eq!(node.guess("ada", HOME, 20), 10);
    assert_eq!(node.log_in("ada", RIGHT, HOME), Err((Reason::Locked, DAY)));
    let lock = node.lock_of(&username("ada"));
    assert_eq!(
        (lock.wrong_passwords, lock.known_clients, lock.until.is_some()),
        (15, 1, true)
    );
    assert_eq!(node.limiter.counts(node.limits).locked_names, 1);
    node.clock.advance(30 * DAY - SECOND);
    assert!(node.begin("ada", &attempt(RIGHT, HOME)).is_known());
    node.clock.advance(SECOND);
    assert!(!node.begin("ada", &attempt(RIGHT, HOME)).is_known());
}

#[test]
fn a_client_without_id_and_address_is_never_known() {
    let node = Node::new();
    for (client, is_known) in [(STRANGER, false), (("sensor", ""), true), (("", "2001:db8::1"), true)] {
        assert_eq!(node.log_in("ada", RIGHT, client), Ok(true));
        assert_eq!(
            node.begin("ada", &attempt(RIGHT, client)).is_known(),
            is_known,
            "{client:?}"
        );
    }
}

#[test]
fn a_login_with_a_similar_name_or_in_another_chain_earns_no_budget() {
    let node = Node::new();
    assert_eq!(node.log_in("ADA", RIGHT, HOME), Ok(true));
    let elsewhere = Attempt {
        chain: "other",
        ..attempt(RIGHT, HOME)
    };
    node.begin("ada", &elsewhere).end(AttemptResult::Right(Some(0)));
    // Another link of the chain has allowed it, such as one for tokens.
    node.begin("ada", &attempt(RIGHT, HOME))
        .end(AttemptResult::Right(Some(1)));
    assert_eq!(node.guess("ada", HOME, 20), 5);
}

#[test]
fn all_spellings_of_a_name_share_its_budget() {
    let node = Node::new();
    assert_eq!(node.guess("strasse", STRANGER, 5), 5);
    for name in [
        "STRASSE",
        " strasse\t",
        "Straße",
        "ｓｔｒａｓｓｅ",
        "strássé",
        "stra\u{ad}sse",
        "stra sse",
    ] {
        assert_eq!(node.guess(name, STRANGER, 1), 0, "{name}");
    }
    assert_eq!(node.guess("strasse2", STRANGER, 1), 1);
    let account = LookupName::new(LookupSource::Account, "strasse").unwrap();
    assert!(!node.lock_of(&account).is_locked());
}

#[test]
fn an_old_password_is_one_guess_and_is_still_checked_during_a_lock() {
    let node = Node::new();
    for _ in 0..200 {
        assert_eq!(node.log_in("ada", "old", HOME), Ok(false));
    }
    assert_eq!(node.guess("ada", STRANGER, 20), 4);
    assert_eq!(node.begin("ada", &attempt("old", HOME)).refusal, None);
}

#[tokio::test(start_paused = true)]
async fn parallel_attempts_wait_for_the_budget_and_gain_nothing() {
    let node = Node::new();
    let begin = |number: u32| node.begin("ada", &attempt(&number.to_string(), STRANGER));
    let mut running: Vec<_> = (0..5).map(begin).collect();
    // The same password needs no further guess.
    begin(0).end(AttemptResult::Unchecked);
    let sixth = attempt("6", STRANGER);
    let seventh = attempt("7", STRANGER);
    let mut sixth = pin!(node.admit("ada", &sixth));
    let mut seventh = pin!(node.admit("ada", &seventh));
    assert!(poll!(&mut sixth).is_pending() && poll!(&mut seventh).is_pending());
    let impatient = Attempt {
        deadline: Instant::now(),
        ..attempt("8", STRANGER)
    };
    assert_eq!(
        node.admit("ada", &impatient).await.refusal.unwrap().reason,
        Reason::Overloaded
    );
    running.pop().unwrap().end(AttemptResult::Right(None));
    running.push(sixth.await);
    assert!(running.iter().all(|reservation| reservation.refusal.is_none()) && poll!(&mut seventh).is_pending());
    running
        .into_iter()
        .for_each(|reservation| reservation.end(AttemptResult::Wrong));
    assert_eq!(seventh.await.refusal.unwrap().reason, Reason::Locked);
}

#[test]
fn an_error_is_free_unless_the_password_was_compared_and_never_counts_for_the_address() {
    let node = Node::new();
    for number in 0..100 {
        node.begin("ada", &attempt(&number.to_string(), HOME))
            .end(AttemptResult::Unchecked);
        drop(node.begin(&format!("user-{number}"), &attempt(RIGHT, HOME)));
    }
    assert_eq!(node.lock_of(&username("user-7")).wrong_passwords, 1);
    assert_eq!(node.guess("ada", HOME, 20), 5);
}

#[test]
fn an_address_that_sprays_gets_six_guesses_a_minute_and_its_known_clients_go_on() {
    let node = Node::new();
    let home = ("sensor", "2001:db8::1");
    assert_eq!(node.log_in("ada", RIGHT, home), Ok(true));
    let spray = |round: u32| {
        let guess = |n: &u32| {
            node.log_in(&format!("{round}-{n}"), "123456", ("x", &format!("2001:db8::{n}")))
                .is_ok()
        };
        (0..100).filter(guess).count()
    };
    assert_eq!(spray(0), 31);
    assert_eq!(node.log_in("bob", RIGHT, home), Err((Reason::RateLimited, 10 * SECOND)));
    assert_eq!(node.log_in("ada", RIGHT, home), Ok(true));
    assert_eq!(node.log_in("bob", RIGHT, ("x", "2001:db8:0:1::1")), Ok(true));
    let gateway = Attempt {
        is_address_exempt: true,
        ..attempt(RIGHT, home)
    };
    assert_eq!(node.begin("eve", &gateway).refusal, None);
    node.clock.advance(60 * SECOND);
    assert_eq!(spray(1), 6);
}

#[test]
fn addresses_are_read_as_brokers_write_them() {
    for text in [
        "10.0.0.1",
        "10.0.0.1:1883",
        "::ffff:10.0.0.1",
        "[::ffff:10.0.0.1]:1",
        "[::ffff:a00:1]",
        "::ffff:a00:1%eth0",
    ] {
        assert_eq!(parse_address(text), "10.0.0.1".parse().ok(), "{text}");
    }
    assert_eq!((parse_address(""), parse_address("unix:/run/a")), (None, None));
}

#[test]
fn a_token_passes_a_locked_name_and_a_short_imitation_does_not() {
    let node = Node::new();
    node.guess("ada", STRANGER, 5);
    let token = format!("eyJhbGciOiJIUzI1NiJ9.e30.{}", "a".repeat(43));
    assert_eq!(node.log_in("ada", &token, STRANGER), Ok(false));
    for imitation in [
        "ey.a.b".to_owned(),
        format!("{token}\0"),
        format!("x{token}"),
        format!("{token}.a"),
        token.replacen('.', "a", 1),
    ] {
        assert!(node.log_in("ada", &imitation, STRANGER).is_err());
    }
}

#[test]
fn a_limit_of_zero_is_off() {
    let mut node = Node::new();
    node.limits = GuessLimit {
        unknown: 0,
        known: 0,
        address: 0,
    };
    assert_eq!(node.guess("ada", HOME, 1200), 1200);
    assert_eq!(node.log_in("ada", RIGHT, HOME), Ok(true));
    assert_eq!(node.guess("ada", HOME, 50), 50);
    assert_eq!(node.lock_of(&username("ada")).wrong_passwords, 1050);
}

#[test]
fn three_nodes_that_copy_each_second_check_at_most_a_hundred_guesses() {
    let clock = Node::new().clock;
    let nodes = [(); 3].map(|()| Node::with(clock.clone()));
    let mut cursors = [[GuessCursor::default(); 3]; 3];
    let mut checked = 0;
    for _ in 0..6000 {
        checked += nodes.iter().map(|node| node.guess("ada", STRANGER, 6)).sum::<usize>();
        for (to, from) in [(0, 1), (0, 2), (1, 0), (1, 2), (2, 0), (2, 1)] {
            nodes[to].copy_from(&nodes[from], &mut cursors[to][from]);
        }
        clock.advance(SECOND);
    }
    assert!((90..=100).contains(&checked), "{checked}");
}

#[test]
fn a_new_node_gets_what_a_lost_one_had_counted_and_an_unlock_outlives_old_copies() {
    let lost = Node::new();
    let [other, new] = [(); 2].map(|()| Node::with(lost.clock.clone()));
    assert_eq!(lost.log_in("ada", RIGHT, HOME), Ok(true));
    lost.guess("ada", STRANGER, 5);
    for number in 0..31 {
        lost.guess(&format!("user-{number}"), ("x", "10.6.6.6"), 1);
    }
    other.copy_from(&lost, &mut GuessCursor::default());
    new.copy_from(&other, &mut GuessCursor::default());
    assert_eq!(new.log_in("ada", RIGHT, STRANGER), Err((Reason::Locked, SECOND)));
    assert_eq!(
        new.log_in("bob", RIGHT, ("x", "10.6.6.6")).unwrap_err().0,
        Reason::RateLimited
    );
    assert_eq!(new.log_in("ada", RIGHT, HOME), Ok(true));

    lost.clock.advance(Duration::from_millis(1));
    new.limiter
        .unlock(new.limiter.name_tag(&username("ada"), UserPresence::Stored));
    new.copy_from(&other, &mut GuessCursor::default());
    other.copy_from(&new, &mut GuessCursor::default());
    for node in [&new, &other] {
        assert_eq!(node.log_in("ada", RIGHT, STRANGER), Ok(true));
    }
}

#[test]
fn a_node_that_has_missed_too_many_events_copies_everything_again() {
    let busy = Node::new();
    let slow = Node::with(busy.clock.clone());
    let mut cursor = GuessCursor::default();
    slow.copy_from(&busy, &mut cursor);
    for number in 0..=MAX_EVENTS {
        assert_eq!(busy.log_in("ada", RIGHT, (&number.to_string(), "")), Ok(true));
    }
    slow.copy_from(&busy, &mut cursor);
    assert_eq!(slow.limiter.counts(slow.limits).known_clients, MAX_EVENTS + 1);
}

#[test]
fn a_flood_of_names_stays_within_the_memory_and_does_not_lift_a_lock() {
    let mut budgets = Budgets::default();
    let now = Timestamp(1);
    let key = |name| BudgetKey { name, client: 0 };
    (0..5).for_each(|secret| assert!(budgets.add(key(0), secret, now, now)));
    for name in 1..30_000 {
        budgets.add(key(name), 1, now, now);
        assert!(budgets.bytes <= MAX_BYTES);
    }
    let mut admission = |name, secret| budgets.reserve(key(name), secret, GuessLimit::default(), now);
    assert_eq!(admission(0, 9), Admission::LockedUntil(now.plus(SECOND)));
    assert_eq!(
        (admission(1, 1), admission(29_999, 1)),
        (Admission::Reserved, Admission::Repeat)
    );
}

#[test]
fn a_full_table_of_times_forgets_the_earliest_and_does_not_grow() {
    let mut times = Times::<896>::default();
    (0..10_000).for_each(|tag| times.raise(BoundedTable::GuessingAddresses, tag, Timestamp(tag)));
    assert_eq!(times.by_tag.capacity(), 896);
    assert!((9300..10_000).all(|tag| times.get(tag).is_some()) && times.get(9000).is_none());
}
