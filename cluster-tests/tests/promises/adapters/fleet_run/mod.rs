//! The fleet test: three nodes, Mosquitto, PostgreSQL, an HTTP service and 240 devices, while rights change and parts fail.
//!
//! Each device sends numbered messages to `up/NAME`, and gets some from `down/NAME`. `checks.rs` has what must hold afterwards.
//! `cluster-tests/fleet` runs these tests with the plugin under AddressSanitizer.

mod changes;
mod checks;
mod faults;
mod members;
mod planted;
mod receipts;
mod site;

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use cluster_tests::let_pass;
use fastrand::Rng;

use self::checks::{Findings, History};
use self::members::Fleet;
use self::site::{Access, Site};

/// The pause between two steps of the traffic.
const STEP: Duration = Duration::from_millis(20);
/// After the faults, everybody must be back within this time. It is generous, because a test machine can be slow.
const RECOVERY: Duration = Duration::from_secs(120);

/// The length and the seed of a run.
#[derive(Clone, Copy)]
struct Plan {
    length: Duration,
    seed: u64,
}

impl Plan {
    fn of_environment() -> Result<Self> {
        let number = |name: &str, default: u64| std::env::var(name).map_or(Ok(default), |text| text.parse());
        Ok(Self {
            length: Duration::from_secs(number("FLEET_SECONDS", 60)?),
            seed: number("FLEET_SEED", 1)?,
        })
    }
}

async fn run(plan: Plan, access: Access) -> Result<Findings> {
    let mut rng = Rng::with_seed(plan.seed);
    let mut site = Site::start(access).await?;
    let fleet = Fleet::start(&site).await?;
    fleet.wait_until_ready(RECOVERY).await?;

    let end = Instant::now() + plan.length;
    let operator = site.operator().await?;
    let broker = site.broker.address();
    let (messages, restrictions, faults, receipts) = tokio::join!(
        fleet.keep_sending(end, rng.fork()),
        changes::keep_changing(operator.as_ref(), &fleet, end, rng.fork()),
        faults::keep_injecting(&mut site, end, rng.fork()),
        receipts::keep_banning(operator.as_ref(), broker, end),
    );
    let faults = faults?;
    let mut history = History {
        messages,
        restrictions: restrictions?,
        last_messages: Vec::new(),
        receipts: receipts?,
    };

    let healed_at = Instant::now();
    fleet.call_back();
    // A device can have its earlier rights for the stated time, so only a later message must arrive.
    let last_lifted = history
        .restrictions
        .iter()
        .map(|restriction| restriction.settled_at())
        .max();
    let_pass(
        last_lifted
            .unwrap_or(healed_at)
            .saturating_duration_since(Instant::now()),
    )
    .await;
    history.send_last_messages(&fleet);
    let mut findings = history.check(&fleet);
    // The last messages come behind all earlier ones, so nothing else is on its way once they have arrived.
    while !findings.absences.is_empty() && healed_at.elapsed() < RECOVERY {
        let_pass(Duration::from_secs(1)).await;
        findings = history.check(&fleet);
    }
    println!(
        "seed {}: {} faults, {} restrictions, {} messages, {} logins; {findings}",
        plan.seed,
        faults,
        history.restrictions.len(),
        history.messages.len(),
        fleet.login_count(),
    );
    site.stop(findings.is_empty()).await?;
    Ok(findings)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "`cluster-tests/fleet` runs it"]
async fn the_fleet_keeps_its_messages_and_gains_no_rights() -> Result<()> {
    let findings = run(Plan::of_environment()?, Access::Plugin).await?;
    ensure!(findings.is_empty(), "{findings}");
    Ok(())
}

/// This shows that the devices and Mosquitto lose nothing by themselves.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "`cluster-tests/fleet` runs it"]
async fn the_control_with_the_files_of_mosquitto_loses_nothing() -> Result<()> {
    let findings = run(Plan::of_environment()?, Access::OwnFiles).await?;
    ensure!(findings.is_empty(), "{findings}");
    Ok(())
}
