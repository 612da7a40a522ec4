//! The cases of the test: each fault alone, and seeded samples of combinations.

use std::collections::BTreeSet;
use std::time::Duration;

use cluster_tests::proxy;
use fastrand::Rng;

use super::case::{Case, Direction, Event, FIRST_LEADER};

const FOLLOWER: u64 = 2;
const SYNCS_MS: [u64; 3] = [100, 400, 1000];
const SAMPLES_OF_FIVE: usize = 12;
const COMBINATIONS: usize = 24;

/// The slowest cases come first, so that no cluster runs alone at the end.
pub(super) fn all(seed: u64) -> Vec<Case> {
    let mut rng = Rng::with_seed(seed);
    let mut cases = slow_disks(&mut rng);
    cases.push(distant_majority());
    cases.extend(short_delays());
    for _ in 0..COMBINATIONS {
        cases.push(combination(&mut rng));
    }
    let mut single_faults = partitions_of_three();
    single_faults.extend(delays());
    for _ in 0..SAMPLES_OF_FIVE {
        single_faults.push(partition_around_a_majority(5, &mut rng));
    }
    for case in single_faults {
        cases.push(Case {
            later_event: Some(any_event(&mut rng)),
            ..case
        });
    }
    cases.extend([FIRST_LEADER, FOLLOWER].map(isolated_until_stale));
    cases.extend(Event::ALL.map(|event| Case {
        first_event: Some(event),
        ..Case::without_faults(3)
    }));
    cases
}

fn any_event(rng: &mut Rng) -> Event {
    Event::ALL[rng.usize(..Event::ALL.len())]
}

/// Two partitions are the same if they differ only in the numbers of the followers.
pub(super) fn partitions_of_three() -> Vec<Case> {
    let calls = Direction::all_among(3);
    let mut partitions = BTreeSet::new();
    for subset in 1..1_u32 << calls.len() {
        let places = (0..calls.len()).filter(|place| subset & (1 << place) != 0);
        let blocked: BTreeSet<Direction> = places.map(|place| calls[place]).collect();
        let mirrored = blocked.iter().map(with_swapped_followers).collect();
        partitions.insert(blocked.min(mirrored));
    }
    let case = |blocked_calls| Case {
        blocked_calls,
        ..Case::without_faults(3)
    };
    partitions.into_iter().map(case).collect()
}

fn with_swapped_followers(call: &Direction) -> Direction {
    let swapped = |node| match node {
        2 => 3,
        3 => 2,
        leader => leader,
    };
    Direction {
        from: swapped(call.from),
        to: swapped(call.to),
    }
}

/// Blocks half of the calls, except those within a random majority.
fn partition_around_a_majority(voters: u64, rng: &mut Rng) -> Case {
    let mut case = Case::without_faults(voters);
    let majority = rng.choose_multiple(1..=voters, case.majority());
    for call in Direction::all_among(voters) {
        let is_spared = majority.contains(&call.from) && majority.contains(&call.to);
        if !is_spared && rng.bool() {
            case.blocked_calls.insert(call);
        }
    }
    if rng.u8(..3) == 0 {
        case.firewall = proxy::Fault::Cut;
    }
    case
}

pub(super) fn directions_to(node: u64, voters: u64) -> BTreeSet<Direction> {
    let all = Direction::all_among(voters).into_iter();
    all.filter(|direction| direction.to == node).collect()
}

fn isolated_until_stale(node: u64) -> Case {
    let mut calls = Direction::all_among(3);
    calls.retain(|call| call.from == node || call.to == node);
    Case {
        blocked_calls: calls.into_iter().collect(),
        max_staleness: Some(5),
        ..Case::without_faults(3)
    }
}

fn delays() -> Vec<Case> {
    let mut cases = delays_of(FIRST_LEADER, 3);
    cases.extend(delays_of(FOLLOWER, 3));
    cases
}

fn delays_of(node: u64, voters: u64) -> Vec<Case> {
    let inward = directions_to(node, voters);
    let outward: BTreeSet<_> = inward.iter().map(|direction| direction.reversed()).collect();
    let both = &inward | &outward;
    let mut cases = Vec::new();
    for late_packets in [inward.clone(), outward.clone(), both] {
        cases.push(Case {
            late_packets,
            ..Case::without_faults(voters)
        });
    }
    for late_calls in [inward, outward] {
        cases.push(Case {
            late_calls,
            ..Case::without_faults(voters)
        });
    }
    cases
}

/// These round trips are too short to count as failures, or only just long enough. They affect the leader, or all voters.
fn short_delays() -> Vec<Case> {
    let everywhere = BTreeSet::from_iter(Direction::all_among(3));
    let mut of_leader = everywhere.clone();
    of_leader.retain(|direction| direction.from == FIRST_LEADER || direction.to == FIRST_LEADER);
    let case = |late_packets: &BTreeSet<Direction>, millis| Case {
        late_packets: late_packets.clone(),
        delay: Duration::from_millis(millis),
        later_event: Some(Event::KillLeader),
        ..Case::without_faults(3)
    };
    let mut cases = Vec::from([150, 210, 280, 350].map(|millis| case(&of_leader, millis)));
    cases.extend([150, 220].map(|millis| case(&everywhere, millis)));
    cases
}

/// The only two voters that run are a second apart.
fn distant_majority() -> Case {
    Case {
        late_packets: directions_to(FOLLOWER, 3),
        election_min: Some(Duration::from_millis(4500)),
        later_event: Some(Event::KillLeader),
        ..Case::without_faults(3)
    }
}

pub(super) fn with_syncs(case: Case, nodes: &[u64], millis: u64) -> Case {
    let syncs = nodes.iter().map(|node| (*node, Duration::from_millis(millis)));
    Case {
        syncs: syncs.collect(),
        ..case
    }
}

/// Each event has a case in which all disks are slow. The cases with fewer slow disks draw their event.
fn slow_disks(rng: &mut Rng) -> Vec<Case> {
    let mut cases = Vec::new();
    for millis in SYNCS_MS.into_iter().rev() {
        let mut add = |nodes: &[u64], event| {
            cases.push(Case {
                later_event: Some(event),
                ..with_syncs(Case::without_faults(3), nodes, millis)
            });
        };
        for event in Event::ALL {
            add(&[1, 2, 3], event);
        }
        for nodes in [&[1][..], &[2], &[1, 2], &[2, 3]] {
            add(nodes, any_event(rng));
        }
    }
    cases
}

/// Draws faults of several kinds until they leave a connected majority.
fn combination(rng: &mut Rng) -> Case {
    loop {
        let voters = if rng.u8(..3) == 0 { 5 } else { 3 };
        let mut case = Case::without_faults(voters);
        if rng.u8(..4) > 0 {
            case = partition_around_a_majority(voters, rng);
        }
        if rng.bool() {
            let mut delays = delays_of(rng.u64(1..=voters), voters);
            let delayed = delays.swap_remove(rng.usize(..delays.len()));
            case.late_packets = delayed.late_packets;
            case.late_calls = delayed.late_calls;
        }
        if rng.bool() {
            let count = rng.usize(1..=voters as usize);
            let nodes = rng.choose_multiple(1..=voters, count);
            case = with_syncs(case, &nodes, rng.u64(100..=1000));
        }
        let event = any_event(rng);
        case.first_event = Some(event);

        let mut running = Vec::from_iter(1..=voters);
        if matches!(event, Event::KillLeader | Event::FreezeLeader) {
            running.retain(|node| *node != FIRST_LEADER);
        }
        if case.has_connected_majority(&running) {
            return case;
        }
    }
}
