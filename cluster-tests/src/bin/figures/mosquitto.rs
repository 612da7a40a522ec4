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

#[derive(Clone, Copy)]
enum Devices {
    /// Each device repeats its last login.
    Returning,
    /// Each connection has a client ID that the broker has not seen. The node has verified the password before.
    Unseen { round: u32 },
}

/// Both brokers have the same file of users.
pub(crate) async fn measure(table: &mut Table, span: Duration, users: u64) -> Result<()> {
    // No two connections at a time may have the same client ID.
    let count = users.clamp(IN_FLIGHT, MAX_DEVICES) / IN_FLIGHT * IN_FLIGHT;
    let Brokers {
        with_plugin,
        with_files,
        cluster,
    } = Brokers::start(count).await?;
    connect_each(&with_plugin, count).await?;
    connect_each(&with_files, count).await?;
    for round in table.rounds() {
        for (devices, who, aim) in [
            (Devices::Returning, "returning devices", "≥ 1.1"),
            (Devices::Unseen { round }, "unseen devices", "≥ 0.7"),
        ] {
            let (measured, retries) = reconnect(&with_plugin, devices, count, span).await?;
            let (reference, _) = reconnect(&with_files, devices, count, span).await?;
            let what = format!("connections of {who} to Mosquitto, beside its password_file");
            table.compare(&what, "1/s", measured.per_second, reference.per_second, aim);
            let what = format!("  processor time of the broker for {who}");
            table.compare(&what, "µs", measured.micros_each, reference.micros_each, "");
            let what = format!("  attempts of {who} that the plugin refused");
            table.state(&what, "count", retries.into(), "");
        }
    }
    cluster.passed()
}

async fn connect_each(broker: &Mosquitto, devices: u64) -> Result<()> {
    futures_util::stream::iter((0..devices).map(anyhow::Ok))
        .try_for_each_concurrent(8, async |device| visit(broker.address(), device, "").await.map(drop))
        .await
}

/// Measures the connections of `count` users. Also returns the number of their retries.
async fn reconnect(broker: &Mosquitto, devices: Devices, count: u64, span: Duration) -> Result<(Measured, u32)> {
    let address = broker.address();
    let retries = Arc::new(AtomicU32::new(0));
    let counter = Arc::clone(&retries);
    let measured = measure_server(broker.pid()?, span, move |task, turn| {
        let counter = Arc::clone(&counter);
        async move {
            let id_suffix = match devices {
                Devices::Returning => String::new(),
                Devices::Unseen { round } => format!("-{round}-{turn}"),
            };
            let retries = visit(address, (turn * IN_FLIGHT + task) % count, &id_suffix).await?;
            counter.fetch_add(retries, Ordering::Relaxed);
            Ok(())
        }
    })
    .await?;
    Ok((measured, retries.load(Ordering::Relaxed)))
}

/// Connects until the broker accepts the device, and disconnects. Returns the number of retries.
async fn visit(broker: SocketAddr, device: u64, id_suffix: &str) -> Result<u32> {
    let name = device_name(device);
    let login = Connect {
        client_id: &format!("{name}{id_suffix}"),
        ..Connect::new(&name, &name)
    };
    let started = std::time::Instant::now();
    let mut retries = 0;
    loop {
        if let Some(client) = login.attempt(broker).await? {
            client.disconnect().await?;
            return Ok(retries);
        }
        ensure!(started.elapsed() < TIMEOUT, "the broker refuses `{name}`");
        retries += 1;
        pause().await;
    }
}
