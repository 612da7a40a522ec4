//! Connections per second of Mosquitto with our plugin, compared to its own `password_file`.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::TIMEOUT;
use cluster_tests::mqtt::Connect;
use cluster_tests::servers::Mosquitto;
use cluster_tests::wait::pause;
use futures_util::TryStreamExt as _;

use crate::brokers::{Brokers, device_name};
use crate::logins::{IN_FLIGHT, Measured, measure_server};
use crate::table::Table;

const MAX_DEVICES: u64 = 10_000;

/// Both brokers have the same file of users. Each device has connected before.
pub(crate) async fn measure(table: &mut Table, span: Duration, users: u64) -> Result<()> {
    // No two connections at a time may have the same client ID.
    let devices = users.clamp(IN_FLIGHT, MAX_DEVICES) / IN_FLIGHT * IN_FLIGHT;
    let Brokers {
        with_plugin,
        with_files,
        cluster,
    } = Brokers::start(devices).await?;
    connect_each(&with_plugin, devices).await?;
    connect_each(&with_files, devices).await?;
    for _ in table.rounds() {
        let (measured, retries) = reconnect(&with_plugin, devices, span).await?;
        let (reference, _) = reconnect(&with_files, devices, span).await?;
        table.compare(
            "connections to Mosquitto, beside its password_file",
            "1/s",
            measured.per_second,
            reference.per_second,
            "≥ 0.9",
        );
        let what = "  processor time of the broker";
        table.compare(what, "µs", measured.micros_each, reference.micros_each, "");
        table.state("  attempts that the plugin refused", "count", retries.into(), "");
    }
    cluster.passed()
}

async fn connect_each(broker: &Mosquitto, devices: u64) -> Result<()> {
    futures_util::stream::iter((0..devices).map(anyhow::Ok))
        .try_for_each_concurrent(8, async |device| visit(broker.address(), device).await.map(drop))
        .await
}

/// Measures the connections of devices that have connected before. Also returns the number of their retries.
async fn reconnect(broker: &Mosquitto, devices: u64, span: Duration) -> Result<(Measured, u32)> {
    let address = broker.address();
    let retries = Arc::new(AtomicU32::new(0));
    let counter = Arc::clone(&retries);
    let measured = measure_server(broker.pid()?, span, move |task, turn| {
        let counter = Arc::clone(&counter);
        async move {
            let retries = visit(address, (turn * IN_FLIGHT + task) % devices).await?;
            counter.fetch_add(retries, Ordering::Relaxed);
            Ok(())
        }
    })
    .await?;
    Ok((measured, retries.load(Ordering::Relaxed)))
}

/// Connects until the broker accepts the device, and disconnects. Returns the number of retries.
async fn visit(broker: SocketAddr, device: u64) -> Result<u32> {
    let name = device_name(device);
    let started = std::time::Instant::now();
    let mut retries = 0;
    loop {
        if let Some(client) = Connect::new(&name, &name).attempt(broker).await? {
            client.disconnect().await?;
            return Ok(retries);
        }
        ensure!(started.elapsed() < TIMEOUT, "the broker refuses `{name}`");
        retries += 1;
        pause().await;
    }
}
