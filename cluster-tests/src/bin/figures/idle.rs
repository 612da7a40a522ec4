//! What an idle cluster costs as it gets more learners.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result};
use cluster_tests::regions::{Place, place_nodes};
use cluster_tests::{Cluster, Options, let_pass};

use crate::node_program;
use crate::process_figures::processor_time;
use crate::rate::per_second;
use crate::table::Table;

const VOTERS: u64 = 3;
const LEARNERS: [u64; 4] = [0, 1, 5, 15];

/// What a node has used since its start.
struct Usage {
    bytes: u64,
    processor_time: Duration,
}

/// With few `users`, it only shows that the section works.
pub(crate) async fn measure(table: &mut Table, span: Duration, users: u64) -> Result<()> {
    let most = if users < 1000 { 1 } else { 15 };
    let options = Options::as_shipped(node_program::path()?, VOTERS);
    let mut cluster = options.with_proxies().with_spare_nodes(most).start().await?;
    let places = (1..=VOTERS + most).map(|id| (id, Place::in_region(1))).collect();
    place_nodes(&cluster, &places)?;

    for learners in LEARNERS.into_iter().filter(|count| *count <= most) {
        for id in cluster.ids().len() as u64 + 1..=VOTERS + learners {
            cluster.add_learner(id).await?;
        }
        let_pass(span).await;
        let leader = cluster.leader().await?;
        let mut nodes = vec![("leader", leader), ("follower", leader % VOTERS + 1)];
        if learners > 0 {
            nodes.push(("learner", VOTERS + 1));
        }
        for _ in table.rounds() {
            measure_round(table, &cluster, &places, &nodes, 3 * span).await?;
        }
    }
    cluster.passed()
}

async fn measure_round(
    table: &mut Table,
    cluster: &Cluster,
    places: &BTreeMap<u64, Place>,
    nodes: &[(&str, u64)],
    span: Duration,
) -> Result<()> {
    let usage = |id: u64| {
        let place = places.get(&id).context("the node has no place")?;
        anyhow::Ok(Usage {
            bytes: place.sent.bytes() + place.received.bytes(),
            processor_time: processor_time(cluster.pid(id)?)?,
        })
    };
    let earlier: Vec<_> = nodes.iter().map(|(_, id)| usage(*id)).collect::<Result<_>>()?;
    let_pass(span).await;

    let learners = cluster.ids().len() as u64 - VOTERS;
    for ((role, id), before) in nodes.iter().zip(earlier) {
        let after = usage(*id)?;
        let traffic = per_second(after.bytes - before.bytes, span) / 1000.0;
        table.state(
            &format!("traffic of an idle {role}, with {learners} learners"),
            "kB/s",
            traffic,
            "",
        );
        let share = (after.processor_time - before.processor_time).div_duration_f64(span);
        table.state("  its processor time", "% of a core", 100.0 * share, "");
    }
    Ok(())
}
