//! User creations per second, compared to etcd writes of the same size.

use std::time::Duration;

use anyhow::Result;
use cluster_tests::Options;
use portcullis::wire::Client;
use portcullis::wire::pb::v1;

use crate::etcd::{Etcd, Puts};
use crate::node_program;
use crate::process_figures::processor_time;
use crate::rate::{self, Rate, per_second};
use crate::table::Table;

const IN_FLIGHT: [u64; 3] = [1, 64, 256];
/// An arbitrary SHA-256 hash.
const HASH: &str = "c5e46903df45e5dc096dc74657610dbee8deaacae656df88a1788f1847390242";
const SALT: &str = "e378187547bf2d6f0545a3f441aa4d8a";

/// Alternates between both clusters. Each benchmark writes to the leader.
pub(crate) async fn measure(table: &mut Table, span: Duration) -> Result<()> {
    let etcd = Etcd::start()?;
    let puts = etcd.leader().await?;
    let cluster = Options::as_shipped(node_program::path()?, 3).start().await?;
    let leader = cluster.leader().await?;
    let (client, pid) = (cluster.client(leader).await?, cluster.pid(leader)?);
    for in_flight in IN_FLIGHT {
        for round in table.rounds() {
            let before = processor_time(pid)?;
            let measured = creates(&client, round, in_flight, span).await?;
            let micros = 1e6 / per_second(measured.count, processor_time(pid)? - before);
            let before = processor_time(puts.pid)?;
            let reference = etcd_puts(&puts, round, in_flight, span).await?;
            let etcd_micros = 1e6 / per_second(reference.count, processor_time(puts.pid)? - before);
            report(table, in_flight, &measured, &reference);
            let aim = if in_flight == 1 { "≤ 1.2" } else { "" };
            table.compare("  processor time of the leader", "µs", micros, etcd_micros, aim);
        }
    }
    cluster.agree().await?;
    cluster.passed()
}

fn report(table: &mut Table, in_flight: u64, measured: &Rate, reference: &Rate) {
    let what = format!("replicated creations, beside etcd's puts, {in_flight} in flight");
    table.compare(
        &what,
        "1/s",
        measured.per_second,
        reference.per_second,
        if in_flight > 1 { "≥ 1.2" } else { "≥ 0.9" },
    );
    for (name, quantile) in [("p50", 0.5), ("p99", 0.99)] {
        let what = format!("  {name} of them");
        table.compare(
            &what,
            "ms",
            measured.quantile_ms(quantile),
            reference.quantile_ms(quantile),
            "",
        );
    }
}

pub(crate) fn creation(user_id: String) -> v1::CreateUserRequest {
    v1::CreateUserRequest {
        user: Some(v1::User {
            user_id,
            ..v1::User::default()
        }),
        password: Some(v1::NewPassword {
            password_hash: HASH.into(),
            salt: SALT.into(),
            algorithm: "sha256".into(),
            ..v1::NewPassword::default()
        }),
        ..v1::CreateUserRequest::default()
    }
}

pub(crate) async fn creates(client: &Client, round: u32, in_flight: u64, span: Duration) -> Result<Rate> {
    let client = client.clone();
    rate::measure(in_flight, span, move |lane, turn| {
        let mut users = client.users();
        let request = creation(format!("user-{in_flight}-{round}-{lane}-{turn}"));
        async move {
            users.create(request).await?;
            Ok(())
        }
    })
    .await
}

async fn etcd_puts(puts: &Puts, round: u32, in_flight: u64, span: Duration) -> Result<Rate> {
    let puts = puts.clone();
    let value = [HASH, SALT].concat().into_bytes();
    rate::measure(in_flight, span, move |lane, turn| {
        let (puts, value) = (puts.clone(), value.clone());
        async move { puts.put(format!("user-{in_flight}-{round}-{lane}-{turn}"), value).await }
    })
    .await
}
