//! The fleet test: three nodes, Mosquitto, PostgreSQL, an HTTP service and 240 devices, while rights change and parts fail.
//!
//! Each device sends numbered messages to `up/NAME`, and gets some from `down/NAME`. `checks.rs` has what must hold afterwards.
//! The seed draws the settings, the faults and the changes.
//! `cluster-tests/fleet` runs these tests with the plugin under AddressSanitizer.

mod changes;
mod checks;
mod commuters;
mod deadlines;
mod faults;
mod members;
mod planted;
mod receipts;
mod settings;
mod site;

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use cluster_tests::let_pass;
use fastrand::Rng;

use self::checks::{Findings, History};
use self::commuters::Commuters;
use self::deadlines::{Deadlines, Missing, Outage};
use self::members::Fleet;
use self::settings::Settings;
use self::site::{Access, Site};

/// The pause between two steps of the traffic.
const STEP: Duration = Duration::from_millis(20);
/// After the faults, everybody must be back within this time. It is generous, because a test machine can be slow.
const RECOVERY: Duration = Duration::from_secs(120);
/// The sleepers stay restricted for at least this time. The plugin stops renewing the lease of an idle session after a minute.
const LONG_SLEEP: Duration = Duration::from_secs(65);

struct Plan {
    length: Duration,
    seed: u64,
    settings: Settings,
}

impl Plan {
    fn of_environment() -> Result<Self> {
        let number = |name: &str, default: u64| std::env::var(name).map_or(Ok(default), |text| text.parse());
        let seed = number("FLEET_SEED", 1)?;
        Ok(Self {
            length: Duration::from_secs(number("FLEET_SECONDS", 60)?),
            seed,
            settings: Settings::draw(&mut Rng::with_seed(seed)),
        })
    }
}

/// Runs the traffic, the changes and the faults. At its end, all parts work and all restrictions are lifted.
async fn record(plan: &Plan, site: &mut Site, fleet: &Fleet) -> Result<History> {
    let mut rng = Rng::with_seed(plan.seed);
    let broker = site.broker.address();
    let commuters = (site.service.is_some() && plan.settings.promises_returns()).then(|| Commuters::start(broker));
    fleet.wait_until_ready(RECOVERY).await?;
    for sleeper in fleet.sleepers() {
        fleet.members[sleeper].device.leave().await?;
    }

    let asleep_since = Instant::now();
    let end = asleep_since + plan.length;
    let operator = site.operator().await?;
    let (messages, restrictions, outages, receipts) = tokio::join!(
        fleet.keep_sending(end, rng.fork()),
        changes::keep_changing(operator.as_ref(), fleet, end, rng.fork()),
        faults::keep_injecting(site, operator.as_ref(), fleet.started_at, end, rng.fork()),
        receipts::keep_banning(operator.as_ref(), broker, end),
    );
    let deadlines = Deadlines {
        settings: plan.settings.clone(),
        outages: outages?,
    };
    let restrictions = restrictions?;
    let mut history = History {
        messages,
        restrictions: restrictions.lifted,
        last_messages: Vec::new(),
        receipts: receipts?,
        lockouts: Vec::new(),
        deadlines,
    };
    let (Some(operator), Some(service)) = (operator, &mut site.service) else {
        return Ok(history);
    };

    if let Some(commuters) = commuters {
        let begun_at = Instant::now();
        history.lockouts = commuters.return_in_outage(service, &operator, &plan.settings).await?;
        history.deadlines.outages.push(Outage {
            missing: Missing::Nodes,
            begun_at,
            ended_at: Instant::now(),
        });
    }
    let_pass(LONG_SLEEP.saturating_sub(asleep_since.elapsed())).await;
    for restriction in restrictions.imposed {
        history.restrictions.push(operator.lift(fleet, restriction).await?);
    }
    Ok(history)
}

async fn run(plan: Plan, access: Access) -> Result<Findings> {
    println!("seed {}: {:?}", plan.seed, plan.settings);
    let mut site = Site::start(access, &plan.settings).await?;
    let fleet = Fleet::start(&site).await?;
    println!("the times count from {:.1}", jiff::Timestamp::now());
    let mut history = record(&plan, &mut site, &fleet).await?;

    let healed_at = Instant::now();
    // A device can have its earlier rights for the stated time, so only a later message must arrive.
    let settled = history
        .restrictions
        .iter()
        .map(|restriction| history.settled_at(restriction));
    let_pass(settled.fold(healed_at, Instant::max) - healed_at).await;
    let for_sleepers = fleet.wake_sleepers(history.messages.len()).await?;
    history.messages.extend(for_sleepers);
    history.send_last_messages(&fleet);
    let mut findings = history.check(&fleet);
    // The last messages come behind all earlier ones, so nothing else is on its way once they have arrived.
    while !findings.absences.is_empty() && healed_at.elapsed() < RECOVERY {
        let_pass(Duration::from_secs(1)).await;
        findings = history.check(&fleet);
    }
    println!(
        "seed {}: {} outages, {} restrictions, {} messages, {} logins; {findings}",
        plan.seed,
        history.deadlines.outages.len(),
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
