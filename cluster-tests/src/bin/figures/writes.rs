//! User creations per second, compared to three calls of etcd: a put, a transaction that does the same job, and `UserAdd`.

use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::Options;
use portcullis::wire::Client;
use portcullis::wire::pb::v1;

use crate::etcd::{Etcd, EtcdWriter};
use crate::node_program;
use crate::process_figures::processor_time;
use crate::rate::{self, Rate, per_second};
use crate::table::Table;

const IN_FLIGHT: [u64; 3] = [1, 64, 256];
/// An arbitrary SHA-256 hash.
const HASH: &str = "c5e46903df45e5dc096dc74657610dbee8deaacae656df88a1788f1847390242";
const SALT: &str = "e378187547bf2d6f0545a3f441aa4d8a";

/// The sizes of what a creation stores besides the user: the record of the change, and the request ID.
const CHANGE_BYTES: usize = 96;
const REQUEST_BYTES: usize = 48;
/// `UserAdd` gets slower with each user, so each of its rounds starts with this many.
const ETCD_USERS: u64 = 1000;
const EXISTING_PREFIX: &str = "existing-";

/// What a round writes.
#[derive(Clone, Copy)]
struct Round {
    number: u32,
    in_flight: u64,
    span: Duration,
}

impl Round {
    fn user_id(self, lane: u64, turn: u64) -> String {
        format!("user-{}-{}-{lane}-{turn}", self.in_flight, self.number)
    }
}

/// Alternates between both clusters. Each benchmark writes to the leader.
pub(crate) async fn measure(table: &mut Table, span: Duration, users: u64) -> Result<()> {
    let etcd = Etcd::start()?;
    let writer = etcd.leader().await?;
    require_checked_transactions(&writer).await?;
    let etcd_users = ETCD_USERS.min(users);
    for number in 0..etcd_users {
        writer.add_user(format!("{EXISTING_PREFIX}{number}")).await?;
    }
    let cluster = Options::as_shipped(node_program::path()?, 3).start().await?;
    let leader = cluster.leader().await?;
    let (client, pid) = (cluster.client(leader).await?, cluster.pid(leader)?);
    for in_flight in IN_FLIGHT {
        for number in table.rounds() {
            let round = Round {
                number,
                in_flight,
                span,
            };
            let before = processor_time(pid)?;
            let measured = creates(&client, number, in_flight, span).await?;
            let micros = 1e6 / per_second(measured.count, processor_time(pid)? - before);
            let before = processor_time(writer.pid)?;
            let puts = etcd_puts(&writer, round).await?;
            let etcd_micros = 1e6 / per_second(puts.count, processor_time(writer.pid)? - before);
            report(table, in_flight, &measured, &puts);
            let aim = if in_flight == 1 { "≤ 1.2" } else { "" };
            table.compare("  processor time of the leader", "µs", micros, etcd_micros, aim);

            let transactions = etcd_transactions(&writer, round).await?;
            let what = "  beside its transactions that create three keys";
            table.compare(what, "1/s", measured.per_second, transactions.per_second, "");
            let additions = etcd_user_additions(&writer, round).await?;
            let what = format!("  beside its UserAdd, with {etcd_users} users at the start");
            table.compare(&what, "1/s", measured.per_second, additions.per_second, "");
        }
    }
    cluster.agree().await?;
    cluster.passed()
}

fn report(table: &mut Table, in_flight: u64, measured: &Rate, reference: &Rate) {
    let what = format!("replicated creations, beside etcd's puts, {in_flight} in flight");
    let aim = if in_flight > 1 { "≥ 0.9" } else { "≥ 0.8" };
    table.compare(&what, "1/s", measured.per_second, reference.per_second, aim);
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

/// The bytes of a user in etcd.
fn user_value() -> Vec<u8> {
    [HASH, SALT].concat().into_bytes()
}

async fn etcd_puts(writer: &EtcdWriter, round: Round) -> Result<Rate> {
    let writer = writer.clone();
    rate::measure(round.in_flight, round.span, move |lane, turn| {
        let writer = writer.clone();
        async move { writer.put(round.user_id(lane, turn), user_value()).await }
    })
    .await
}

/// Does in etcd what a creation does. Returns `false` if the user exists.
async fn create_in_transaction(writer: &EtcdWriter, user_id: &str) -> Result<bool> {
    let values = [
        (format!("users/{user_id}"), user_value()),
        (format!("changes/{user_id}"), vec![b'c'; CHANGE_BYTES]),
        (format!("requests/{user_id}"), vec![b'r'; REQUEST_BYTES]),
    ];
    writer.put_all_if_absent(values).await
}

/// A transaction whose condition always holds would do less work than a creation.
async fn require_checked_transactions(writer: &EtcdWriter) -> Result<()> {
    create_in_transaction(writer, "twice").await?;
    let is_created_again = create_in_transaction(writer, "twice").await?;
    ensure!(!is_created_again, "etcd has not checked the condition of a transaction");
    Ok(())
}

async fn etcd_transactions(writer: &EtcdWriter, round: Round) -> Result<Rate> {
    let writer = writer.clone();
    rate::measure(round.in_flight, round.span, move |lane, turn| {
        let writer = writer.clone();
        async move {
            let is_created = create_in_transaction(&writer, &round.user_id(lane, turn)).await?;
            ensure!(is_created, "etcd has not created a new key");
            Ok(())
        }
    })
    .await
}

/// Deletes the added users afterwards, so that the next round starts with as many as this one.
async fn etcd_user_additions(writer: &EtcdWriter, round: Round) -> Result<Rate> {
    let adder = writer.clone();
    let rate = rate::measure(round.in_flight, round.span, move |lane, turn| {
        let adder = adder.clone();
        async move { adder.add_user(round.user_id(lane, turn)).await }
    })
    .await?;

    for name in writer.user_names().await? {
        if !name.starts_with(EXISTING_PREFIX) {
            writer.delete_user(name).await?;
        }
    }
    Ok(rate)
}
