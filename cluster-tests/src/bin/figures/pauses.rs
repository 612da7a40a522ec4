//! How long writes pause when the leader is killed or frozen, compared to etcd.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use cluster_tests::{Options, TIMEOUT, let_pass};
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use rustix::process::{Pid, Signal, kill_process};

use crate::etcd::Etcd;
use crate::node_program;
use crate::table::Table;
use crate::writes::creation;

/// A new write begins at this interval, so the figure does not depend on what becomes of earlier ones.
const WRITE_INTERVAL: Duration = Duration::from_millis(20);
const SETTLING_TIME: Duration = Duration::from_secs(2);

pub(crate) async fn measure(table: &mut Table) -> Result<()> {
    for (fault, signal, aim) in [("killed", Signal::KILL, "≤ 1.2"), ("frozen", Signal::STOP, "≤ 1.5")] {
        for _ in table.rounds() {
            let measured = pause_of_nodes(signal).await?;
            let reference = pause_of_etcd(signal).await?;
            let what = format!("pause of writes after the leader is {fault}, beside etcd");
            table.compare(&what, "ms", measured, reference, aim);
        }
    }
    Ok(())
}

async fn pause_of_nodes(signal: Signal) -> Result<f64> {
    let mut cluster = Options::as_shipped(node_program::path()?, 3).start().await?;
    let leader = cluster.leader().await?;
    let client = cluster.client(cluster.follower().await?).await?;
    let write = async |name: String| {
        client.users().create(creation(name)).await?;
        Ok(())
    };
    let pause = pause_ms(cluster.pid(leader)?, signal, write).await?;
    cluster.node_mut(leader)?.kill().await?;
    cluster.passed()?;
    Ok(pause)
}

async fn pause_of_etcd(signal: Signal) -> Result<f64> {
    let etcd = Etcd::start()?;
    let leader = etcd.leader().await?;
    let follower = etcd.follower().await?;
    pause_ms(leader.pid, signal, async |name| follower.put(name, Vec::new()).await).await
}

async fn pause_ms(leader: i32, signal: Signal, write: impl AsyncFn(String) -> Result<()>) -> Result<f64> {
    let_pass(SETTLING_TIME).await;
    write("before".to_owned()).await?;
    kill_process(Pid::from_raw(leader).context("the leader has no process")?, signal)?;
    let began = Instant::now();
    // The first write waits too, because a signal takes a moment.
    let mut ticks = tokio::time::interval_at((began + WRITE_INTERVAL).into(), WRITE_INTERVAL);
    let mut writes = FuturesUnordered::new();
    while began.elapsed() < TIMEOUT {
        tokio::select! {
            _ = ticks.tick() => writes.push(write(format!("after-{}", began.elapsed().as_nanos()))),
            Some(written) = writes.next() => {
                if written.is_ok() {
                    return Ok(began.elapsed().as_secs_f64() * 1000.0);
                }
            }
        }
    }
    anyhow::bail!("no write has succeeded")
}
