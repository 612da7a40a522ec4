//! While a fault lasts, a majority of voters that can call each other takes writes and answers logins. Within ten seconds,
//! each interface says what the nodes really do.
//!
//! The nodes have the shipped timing. `cluster-tests/availability` runs all cases.

mod behaviour;
mod case;
mod cases;
mod healthy;
mod interfaces;
mod observer;
mod trial;
mod verdicts;

use std::env;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use regex::Regex;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use self::case::{Case, Direction, Event, FIRST_LEADER};
pub(crate) use self::observer::{Demand, Observer};
use self::trial::{Recoveries, Trial};

/// A majority serves again within this time, plus twenty syncs.
pub(crate) const RECOVERY: Duration = Duration::from_secs(10);
/// At most this many nodes run at once, because their wait for the cores would count as time of the recovery.
const MAX_NODES: usize = 9;
/// A case takes a few minutes at most. This limit ends one that hangs, so that the others still report.
const CASE_TIMEOUT: Duration = Duration::from_mins(20);
/// The cases of CI share their machine, which can also be slower. Without their fixes, they never recover.
pub(crate) const SLACK_OF_CI: u32 = 3;

async fn run(case: &Case, slack: u32) -> Result<Recoveries> {
    Trial::start(case, slack).await?.run().await
}

/// Waits until `free_nodes` has a permit for each node of the case.
async fn run_in_turn(case: &Case, free_nodes: &Semaphore) -> Result<Recoveries> {
    let _nodes = free_nodes.acquire_many(case.voters.try_into()?).await?;
    timeout(CASE_TIMEOUT, run(case, 1)).await.context("the case hangs")?
}

#[test]
fn calls_between_three_voters_can_be_blocked_in_35_ways() {
    let partitions = cases::partitions_of_three();
    assert_eq!(partitions.len(), 35);
    let with_majority = partitions.iter().filter(|case| case.has_connected_majority(&[1, 2, 3]));
    assert_eq!(with_majority.count(), 20);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_cannot_be_called_is_replaced_although_a_monitor_asks_it() -> Result<()> {
    let case = Case {
        blocked_calls: cases::directions_to(FIRST_LEADER, 3),
        ..Case::without_faults(3)
    };
    run(&case, SLACK_OF_CI).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_gets_every_answer_too_late_is_replaced() -> Result<()> {
    let case = Case {
        late_packets: cases::directions_to(FIRST_LEADER, 3),
        ..Case::without_faults(3)
    };
    run(&case, SLACK_OF_CI).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_that_reaches_only_the_other_follower_is_named_by_every_interface() -> Result<()> {
    let call = Direction {
        from: FIRST_LEADER,
        to: 2,
    };
    let case = Case {
        blocked_calls: [call, call.reversed()].into(),
        ..Case::without_faults(3)
    };
    run(&case, SLACK_OF_CI).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_disks_elect_a_leader() -> Result<()> {
    let case = Case {
        first_event: Some(Event::KillLeader),
        ..cases::with_syncs(Case::without_faults(3), &[1, 2, 3], 500)
    };
    run(&case, SLACK_OF_CI).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "`cluster-tests/availability` builds the program for it"]
async fn a_connected_majority_serves_under_every_lasting_fault() -> Result<()> {
    let seed = env::var("AVAILABILITY_SEED").map_or(Ok(1), |seed| seed.parse())?;
    let chosen = Regex::new(&env::var("AVAILABILITY_CASES").unwrap_or_default())?;
    let mut cases = cases::all(seed);
    cases.retain(|case| chosen.is_match(&case.to_string()));
    ensure!(!cases.is_empty(), "no case matches `AVAILABILITY_CASES`");

    let free_nodes = Semaphore::new(MAX_NODES);
    let trial = async |case| (case, run_in_turn(case, &free_nodes).await);
    let mut results: FuturesUnordered<_> = cases.iter().map(trial).collect();
    let mut failed = Vec::new();
    let mut slowest = Duration::ZERO;
    while let Some((case, result)) = results.next().await {
        match result {
            Ok(times) => {
                let during = times.under_faults;
                let after = times.after_faults;
                let judged = times.judged_nodes;
                eprintln!(
                    "PASSED {case}: a majority after {during:.1?}, all nodes {after:.1?} after the end, judged {judged:?}"
                );
                slowest = during.into_iter().fold(slowest, Duration::max);
            }
            Err(error) => {
                eprintln!("FAILED {case}: {error:#}");
                failed.push(case.to_string());
            }
        }
    }
    eprintln!(
        "seed {seed}: {} cases, the slowest recovery took {slowest:.1?}",
        cases.len()
    );
    ensure!(failed.is_empty(), "these cases have failed:\n{}", failed.join("\n"));
    Ok(())
}
