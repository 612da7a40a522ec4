//! Devices that retry an old password, and the healthy ones beside them.

use portcullis_model::auth::Clock as _;

use super::*;

const SITE: &str = "10.0.0.7";

impl Node {
    /// Each wrong proof differs from all others.
    fn prove(&self, is_right: bool, client: Client<'_>) -> Result<bool, (Reason, Duration)> {
        let wrong = uuid::Uuid::new_v4().to_string();
        let secret = if is_right { RIGHT } else { &wrong };
        self.send(
            "ada",
            &Attempt {
                is_proof: true,
                ..attempt(secret, client)
            },
        )
    }

    /// Each of these devices sends the same password once. Returns how many are checked.
    fn connect_site(&self, devices: usize, password: &str) -> usize {
        let names = (0..devices).map(|number| format!("device-{number}"));
        names
            .filter(|name| self.log_in(name, password, (&new_id(), SITE)).is_ok())
            .count()
    }

    fn admits_new_device(&self) -> bool {
        self.log_in(&new_id(), RIGHT, (&new_id(), SITE)) == Ok(true)
    }
}

fn new_id() -> String {
    uuid::Uuid::new_v4().to_string()
}

#[test]
fn devices_that_once_logged_in_never_use_up_their_address_although_their_ids_change() {
    let node = Node::new();
    node.connect_site(100, RIGHT);
    for _ in 0..5 {
        assert_eq!(node.connect_site(100, "old"), 100);
        assert!(node.admits_new_device());
        node.clock.advance(20 * DAY);
    }
}

#[test]
fn devices_that_were_never_seen_give_their_guesses_back_on_all_nodes_when_they_retry() {
    let node = Node::new();
    let other = Node::with(node.clock.clone());
    let mut cursor = GuessCursor::default();
    other.copy_from(&node, &mut cursor);
    assert_eq!(node.connect_site(60, "old"), 31);
    other.copy_from(&node, &mut cursor);
    assert!(!other.admits_new_device());
    node.clock.advance(SECOND);
    assert_eq!(node.connect_site(60, "old"), 60);
    other.copy_from(&node, &mut cursor);
    assert!(node.admits_new_device() && other.admits_new_device());
}

#[test]
fn an_attacker_who_repeats_each_guess_gains_only_the_refunds_of_a_day() {
    let node = Node::new();
    let mut checked = 0;
    for _ in 0..100 {
        let names = (0..40).map(|_| new_id());
        let guessed: Vec<_> = names.filter(|name| node.log_in(name, "123456", HOME).is_ok()).collect();
        checked += guessed.len();
        node.clock.advance(SECOND);
        for name in guessed.iter().chain(&guessed) {
            assert_eq!(node.log_in(name, "123456", HOME), Ok(false));
        }
    }
    assert!((2000..2050).contains(&checked), "{checked}");
}

#[test]
fn all_nodes_list_a_limited_address_until_it_is_unlocked_or_has_been_quiet() {
    let node = Node::new();
    let other = Node::with(node.clock.clone());
    node.connect_site(31, "old");
    other.copy_from(&node, &mut GuessCursor::default());
    let listed = other.limiter.limited_addresses(other.limits);
    assert_eq!(listed[0].network.to_string(), "10.0.0.7/32");
    assert_eq!(listed[0].until, Some(node.clock.now().plus(10 * SECOND)));

    other.limiter.unlock(other.limiter.address_tag(SITE.parse().unwrap()));
    assert!(other.admits_new_device());
    assert_eq!(other.limiter.limited_addresses(other.limits), []);
    node.clock.advance(600 * SECOND);
    assert_eq!(node.limiter.limited_addresses(node.limits), []);
}

#[test]
fn an_attacker_in_a_known_network_gets_a_hundred_guesses_and_locks_no_fixed_id() {
    let node = Node::new();
    assert_eq!(node.log_in("ada", RIGHT, HOME), Ok(true));
    let mut checked = 0;
    for _ in 0..200 {
        checked += node.guess("ada", (&new_id(), SITE), 3);
        assert_eq!(node.log_in("ada", RIGHT, HOME), Ok(true));
        node.clock.advance(60 * SECOND);
    }
    assert_eq!(checked, 100);
}

#[test]
fn a_password_that_turns_out_to_be_right_is_no_longer_a_guess() {
    let node = Node::new();
    node.begin("ada", &attempt(RIGHT, STRANGER))
        .end(AttemptResult::Inconclusive);
    assert_eq!(node.lock_of(&username("ada")).wrong_passwords, 1);
    assert_eq!(node.log_in("ada", RIGHT, STRANGER), Ok(true));
    assert_eq!(node.lock_of(&username("ada")).wrong_passwords, 0);
}

#[test]
fn outdated_scram_devices_do_not_delay_new_ones_of_their_name_at_their_address() {
    let node = Node::new();
    for round in 0..3000 {
        for outdated in ["a", "b", "c", "d"] {
            assert_ne!(node.prove(false, (outdated, SITE)), Ok(true));
        }
        // The new device does not log in, because its network would then be known.
        let newcomer = node.begin(
            "ada",
            &Attempt {
                is_proof: true,
                ..attempt(RIGHT, ("new", SITE))
            },
        );
        assert_eq!(newcomer.refusal, None, "{round}");
        newcomer.end(AttemptResult::Unchecked);
        node.clock.advance(60 * SECOND);
    }
}

#[test]
fn an_outdated_scram_device_with_changing_ids_does_not_delay_new_ones_elsewhere() {
    for (addresses, elsewhere) in [(1, "10.0.0.200"), (200, "10.0.1.1")] {
        let node = Node::new();
        let newcomer = Attempt {
            is_proof: true,
            ..attempt(RIGHT, ("new", elsewhere))
        };
        for round in 0..3000 {
            let address = format!("10.0.0.{}", round % addresses);
            assert_ne!(node.prove(false, (&new_id(), &address)), Ok(true));
            let reservation = node.begin("ada", &newcomer);
            assert_eq!(reservation.refusal, None, "{elsewhere} {round}");
            reservation.end(AttemptResult::Unchecked);
            node.clock.advance(60 * SECOND);
        }
    }
}

#[test]
fn a_scram_device_that_was_outdated_for_a_minute_gets_in_within_minutes() {
    let node = Node::new();
    assert_eq!(node.prove(true, HOME), Ok(true));
    for _ in 0..60 {
        assert_ne!(node.prove(false, HOME), Ok(true));
        node.clock.advance(SECOND);
    }
    assert_eq!(node.lock_of(&username("ada")).known_clients, 1);
    node.clock.advance(240 * SECOND);
    assert_eq!(node.prove(true, HOME), Ok(true));
}

#[test]
fn proofs_retries_and_passwords_together_get_ninety_guesses() {
    let node = Node::new();
    let mut checked = 0;
    for round in 0..1400 {
        let address = format!("2001:db8:{}::1", round % 30);
        checked += (0..3).filter(|_| node.prove(false, ("x", &address)).is_ok()).count();
        checked += node.guess("ada", STRANGER, 1);
        node.clock.advance(60 * SECOND);
    }
    assert_eq!(checked, 90);
}
