//! What clients see while nodes are killed, frozen, cut off, slowed down, replaced and lose power.
//! `cluster-tests/history` runs the ignored tests.

mod check;
mod clients;
mod faults;
mod members;
mod model;
mod operation;

use std::collections::BTreeMap;
use std::env;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use cluster_tests::{node_binary, wait_for};
use fastrand::Rng;

use self::clients::Clients;
use self::faults::{Fault, FaultyCluster, RECOVERY_TIMEOUT, Step};
use self::operation::{Call, Operation, Outcome, Violation};
use crate::availability::{RECOVERY, SLACK_OF_CI};

/// The faults with which every run begins, and whether they hit the leader.
const FIRST_FAULTS: [(Fault, bool); 9] = [
    (Fault::Blackout, true),
    (Fault::Replace, true),
    (Fault::Isolate, true),
    (Fault::PowerCut, true),
    (Fault::DropReceived, false),
    (Fault::Freeze, true),
    (Fault::Kill, false),
    (Fault::CutLink, false),
    (Fault::SlowLinks, true),
];

/// A run proves nothing without some of each of these.
const REQUIRED: [&str; 10] = [
    "Create",
    "Change",
    "Disable",
    "Delete",
    "linearizable allow",
    "linearizable deny",
    "local allow",
    "local deny",
    "topic allow",
    "topic deny",
];
const MIN_OF_EACH: usize = 5;

/// Values of `PLANTED_FAULT`. The preloaded library plants the first, the feature `planted-faults` the others.
const PLANTED_FAULTS: [&str; 6] = [
    "acknowledge-before-sync",
    "apply-twice",
    "read-without-quorum",
    "skip-replay",
    "lose-one-of-a-group",
    "remove-all-followers",
];

struct Plan {
    /// Decides the faults and the calls of each client. Their timing differs from run to run.
    seed: u64,
    /// Random faults follow the first ones until this time.
    duration: Duration,
    /// Between two writes of a client.
    interval: Duration,
    /// A majority must serve again within this time after each fault has begun.
    recovery: Duration,
}

impl Plan {
    fn short(seed: u64) -> Self {
        Self {
            seed,
            duration: Duration::ZERO,
            interval: Duration::from_millis(80),
            recovery: RECOVERY * SLACK_OF_CI,
        }
    }

    async fn run(&self, nodes: &mut FaultyCluster) -> Result<()> {
        let run = self.inject_and_check(nodes).await;
        run.with_context(|| format!("the run with seed {} failed", self.seed))
    }

    async fn inject_and_check(&self, nodes: &mut FaultyCluster) -> Result<()> {
        let mut rng = Rng::with_seed(self.seed);
        let mut clients = Clients::start(&nodes.cluster, self.interval, &mut rng).await?;
        let (mut injected, mut noticed) = (0, 0);
        while injected < FIRST_FAULTS.len() || clients.now() < self.duration {
            noticed += usize::from(
                nodes
                    .inject(step(injected, &mut rng), self.recovery, &mut clients)
                    .await?,
            );
            injected += 1;
        }
        ensure!(
            noticed * 2 > injected,
            "only {noticed} of {injected} faults took effect"
        );
        let has_enough = clients.wait("responses of every kind", RECOVERY_TIMEOUT, |recording| {
            let counts = counts(&recording.history);
            REQUIRED.iter().all(|kind| counts.get(*kind) >= Some(&MIN_OF_EACH))
        });
        has_enough.await?;

        let history = clients.finish().await?;
        nodes.check_witnesses().await?;
        let undecided = check::check(&history)?;
        // A write without a response may still be on its way, so the nodes can be at different revisions for a moment.
        wait_for("equal states", async || nodes.cluster.agree().await.map(Some)).await?;
        nodes.check_vote_survives().await?;
        eprintln!(
            "seed {}: {noticed} of {injected} faults took effect, {} operations checked, {undecided} users undecided\n{:?}",
            self.seed,
            history.len(),
            counts(&history)
        );
        Ok(())
    }
}

fn step(number: usize, rng: &mut Rng) -> Step {
    match FIRST_FAULTS.get(number) {
        Some(&(fault, hits_leader)) => Step {
            fault,
            hits_leader,
            surviving_blocks: None,
            interrupts_after: None,
        },
        None => Step {
            fault: Fault::MIX[rng.usize(..Fault::MIX.len())],
            hits_leader: rng.u8(..3) > 0,
            surviving_blocks: rng.bool().then(|| rng.u64(..)),
            interrupts_after: rng.bool().then(|| Duration::from_millis(rng.u64(..300))),
        },
    }
}

/// How often each kind of response occurs.
fn counts(history: &[Operation]) -> BTreeMap<String, usize> {
    let mut counts = BTreeMap::new();
    for operation in history {
        let kind = match operation.call {
            Call::Write(_, kind, Outcome::Done(_)) => format!("{kind:?}"),
            Call::Write(.., outcome) => format!("{outcome:?}"),
            Call::Repeat(..) => "Repeat".to_owned(),
            Call::Get(_) => "Get".to_owned(),
            Call::Login(login) => {
                let consistency = login.staleness.map_or("linearizable", |_| "local");
                let consistency = if login.is_topic { "topic" } else { consistency };
                format!("{consistency} {}", if login.is_allowed { "allow" } else { "deny" })
            }
        };
        *counts.entry(kind).or_default() += 1;
    }
    counts
}

/// `HISTORY_PROGRAM`, or the node of this build.
fn program() -> PathBuf {
    env::var_os("HISTORY_PROGRAM").map_or_else(|| node_binary!().into(), PathBuf::from)
}

fn number(variable: &str) -> Result<u64> {
    let number = env::var(variable).ok().and_then(|text| text.parse().ok());
    number.with_context(|| format!("`{variable}` must be a whole number"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn histories_are_linearizable_under_faults_and_power_cuts() -> Result<()> {
    let mut nodes = FaultyCluster::start(&program(), None).await?;
    Plan::short(1).run(&mut nodes).await?;
    nodes.stop().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "`cluster-tests/history` runs it"]
async fn a_long_history_is_linearizable() -> Result<()> {
    let plan = Plan {
        seed: number("HISTORY_SEED")?,
        duration: Duration::from_secs(number("HISTORY_SECONDS")?),
        interval: Duration::from_millis(20),
        recovery: RECOVERY,
    };
    let mut nodes = FaultyCluster::start(&program(), None).await?;
    plan.run(&mut nodes).await?;
    nodes.stop().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "`cluster-tests/history` builds the program for it"]
async fn the_short_run_finds_every_planted_fault() -> Result<()> {
    for fault in PLANTED_FAULTS {
        find_planted_fault(fault).await?;
    }
    Ok(())
}

/// Some faults show only if a power cut hits the right moment, so one run can miss them.
async fn find_planted_fault(fault: &str) -> Result<()> {
    const RUNS: usize = 3;
    for run in 1..=RUNS {
        let mut nodes = FaultyCluster::start(&program(), Some(fault)).await?;
        if let Err(error) = Plan::short(number("HISTORY_SEED")?).run(&mut nodes).await {
            // A timeout is no finding.
            eprintln!("found `{fault}` in run {run}: {}", error.downcast::<Violation>()?);
            return nodes.stop().await;
        }
        nodes.stop().await?;
    }
    bail!("{RUNS} runs have not found the planted fault `{fault}`")
}
