//! The faults of the fleet test. One is in force at a time.

use std::time::{Duration, Instant};

use anyhow::Result;
use cluster_tests::conformance::Server as _;
use cluster_tests::let_pass;
use cluster_tests::proxy::Fault;
use fastrand::Rng;

use super::site::{Service, Site};

#[derive(Clone, Copy, Debug)]
enum FleetFault {
    BrokerReloads,
    BrokerRestarts,
    NodeDies,
    NodeFreezes,
    NodeFallsBehind,
    AllNodesDie,
    DatabaseDies,
    DatabaseFreezes,
    ServiceIsSlow,
    ServiceIsDown,
}

const OF_BROKER: [FleetFault; 2] = [FleetFault::BrokerReloads, FleetFault::BrokerRestarts];
const OF_SERVICE: [FleetFault; 8] = [
    FleetFault::NodeDies,
    FleetFault::NodeFreezes,
    FleetFault::NodeFallsBehind,
    FleetFault::AllNodesDie,
    FleetFault::DatabaseDies,
    FleetFault::DatabaseFreezes,
    FleetFault::ServiceIsSlow,
    FleetFault::ServiceIsDown,
];

/// Injects faults until `end`, and returns their number. Each kind comes once before any comes again.
pub(super) async fn keep_injecting(site: &mut Site, end: Instant, mut rng: Rng) -> Result<usize> {
    let started = Instant::now();
    let mut waiting = Vec::new();
    let mut count = 0;
    while Instant::now() < end {
        let Some(fault) = waiting.pop() else {
            if site.service.is_some() {
                waiting.extend(OF_BROKER);
                waiting.extend(OF_SERVICE);
            } else {
                // With its own files, a reload makes Mosquitto 2.0.11 drop messages for sessions that it has restored, or crash.
                waiting.push(FleetFault::BrokerRestarts);
            }
            rng.shuffle(&mut waiting);
            continue;
        };
        // One fault of four outlasts the cache of the sources and the plugin's `stale_ms`.
        let seconds = if rng.usize(..4) == 0 {
            rng.u64(20..30)
        } else {
            rng.u64(1..8)
        };
        let length = Duration::from_secs(seconds).min(end.saturating_duration_since(Instant::now()));
        let node = rng.u64(1..=3);
        println!("{:.1?}: {fault:?} for {length:.0?}, node {node}", started.elapsed());
        match (fault, &mut site.service) {
            (FleetFault::BrokerReloads, _) => site.broker.reload()?,
            (FleetFault::BrokerRestarts, _) => site.broker.restart(|lines| lines).await?,
            (_, Some(service)) => inject(fault, service, node, length).await?,
            (_, None) => {}
        }
        count += 1;
        let_pass(Duration::from_secs(rng.u64(2..6))).await;
    }
    Ok(count)
}

async fn inject(fault: FleetFault, service: &mut Service, node: u64, length: Duration) -> Result<()> {
    let cluster = &mut service.test.cluster;
    match fault {
        FleetFault::NodeDies | FleetFault::AllNodesDie => {
            let nodes = if matches!(fault, FleetFault::NodeDies) {
                vec![node]
            } else {
                cluster.ids()
            };
            for id in nodes {
                cluster.node_mut(id)?.kill().await?;
            }
            let_pass(length).await;
            cluster.start_all()?;
            cluster.ready().await?;
        }
        FleetFault::NodeFreezes => {
            cluster.node(node)?.pause()?;
            let_pass(length).await;
            cluster.node(node)?.resume()?;
        }
        FleetFault::NodeFallsBehind => {
            cluster.isolate(node, Fault::Silence);
            let_pass(length).await;
            cluster.heal();
        }
        FleetFault::DatabaseDies => {
            service.database.kill()?;
            let_pass(length).await;
            service.database.start_again().await?;
        }
        FleetFault::DatabaseFreezes => {
            service.database.freeze()?;
            let_pass(length).await;
            service.database.thaw()?;
        }
        FleetFault::ServiceIsSlow => {
            let servers = [&service.http_users, &service.http_rules];
            servers
                .iter()
                .for_each(|server| server.set_delay(Duration::from_millis(400)));
            let_pass(length).await;
            servers.iter().for_each(|server| server.set_delay(Duration::ZERO));
        }
        FleetFault::ServiceIsDown => {
            service.http_users.stop().await;
            service.http_rules.stop().await;
            let_pass(length).await;
            service.http_users.start_again()?;
            service.http_rules.start_again()?;
        }
        FleetFault::BrokerReloads | FleetFault::BrokerRestarts => {}
    }
    Ok(())
}
