//! The faults of the fleet test. One is in force at a time.

use std::time::{Duration, Instant};

use anyhow::Result;
use cluster_tests::calls::wait_for_voters;
use cluster_tests::conformance::Server as _;
use cluster_tests::let_pass;
use cluster_tests::proxy::Fault;
use fastrand::Rng;

use super::changes::Operator;
use super::deadlines::{Missing, Outage};
use super::site::{Service, Site};

#[derive(Clone, Copy, Debug)]
enum FleetFault {
    BrokerReloads,
    BrokerRestarts,
    NodeDies,
    NodeFreezes,
    NodeFallsBehind,
    AllNodesDie,
    /// The operator still reaches the nodes in these two outages.
    LinksAreCut,
    LinksHang,
    ClusterIsRestored,
    DatabaseDies,
    DatabaseFreezes,
    ServiceIsSlow,
    ServiceIsDown,
    ServiceHangs,
}

impl FleetFault {
    /// A load balancer also sends requests to a node that has failed.
    const fn missing(self, has_load_balancer: bool) -> Option<Missing> {
        match self {
            Self::NodeFreezes | Self::NodeFallsBehind if has_load_balancer => Some(Missing::Nodes),
            Self::AllNodesDie | Self::LinksAreCut | Self::LinksHang | Self::ClusterIsRestored => Some(Missing::Nodes),
            Self::DatabaseDies
            | Self::DatabaseFreezes
            | Self::ServiceIsSlow
            | Self::ServiceIsDown
            | Self::ServiceHangs => Some(Missing::Source),
            Self::BrokerReloads | Self::BrokerRestarts | Self::NodeDies | Self::NodeFreezes | Self::NodeFallsBehind => {
                None
            }
        }
    }
}

const OF_BROKER: [FleetFault; 2] = [FleetFault::BrokerReloads, FleetFault::BrokerRestarts];
const OF_SERVICE: [FleetFault; 12] = [
    FleetFault::LinksAreCut,
    FleetFault::LinksHang,
    FleetFault::ClusterIsRestored,
    FleetFault::ServiceHangs,
    FleetFault::NodeDies,
    FleetFault::NodeFreezes,
    FleetFault::NodeFallsBehind,
    FleetFault::AllNodesDie,
    FleetFault::DatabaseDies,
    FleetFault::DatabaseFreezes,
    FleetFault::ServiceIsSlow,
    FleetFault::ServiceIsDown,
];

/// Injects faults until `end`, and returns the outages among them. Each kind comes once before any comes again.
pub(super) async fn keep_injecting(
    site: &mut Site,
    operator: Option<&Operator>,
    started: Instant,
    end: Instant,
    mut rng: Rng,
) -> Result<Vec<Outage>> {
    let mut waiting = Vec::new();
    let mut outages = Vec::new();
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
        // One fault of three outlasts the cache of the sources and the default `stale_ms`.
        let seconds = if rng.usize(..3) == 0 {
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
            (_, Some(service)) => {
                let _no_changes = match (fault, operator) {
                    (FleetFault::ClusterIsRestored, Some(operator)) => Some(operator.restore.write().await),
                    _ => None,
                };
                let begun_at = Instant::now();
                inject(fault, service, node, length).await?;
                let ended_at = Instant::now();
                let missing = fault.missing(service.load_balancer.is_some());
                outages.extend(missing.map(|missing| Outage {
                    missing,
                    begun_at,
                    ended_at,
                }));
            }
            (_, None) => {}
        }
        let_pass(Duration::from_secs(rng.u64(2..6))).await;
    }
    Ok(outages)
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
        FleetFault::LinksAreCut | FleetFault::LinksHang => {
            let kind = if matches!(fault, FleetFault::LinksHang) {
                Fault::Silence
            } else {
                Fault::Cut
            };
            service.links.iter().for_each(|link| link.set(kind));
            let_pass(length).await;
            service.links.iter().for_each(|link| link.set(Fault::None));
        }
        FleetFault::ClusterIsRestored => {
            service.test.stop_and_restore().await?;
            let_pass(length).await;
            service.test.cluster.start_all()?;
            service.test.cluster.ready().await?;
            wait_for_voters(&service.test.cluster.client(1).await?, &[1, 2, 3]).await?;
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
        FleetFault::ServiceIsSlow | FleetFault::ServiceHangs => {
            let delay = if matches!(fault, FleetFault::ServiceHangs) {
                Duration::from_secs(60)
            } else {
                Duration::from_millis(400)
            };
            let servers = [&service.http_users, &service.http_rules];
            servers.iter().for_each(|server| server.set_delay(delay));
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
