//! Logins per second, unary and streamed, and processor time per login.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;

use portcullis::wire::Client;
use portcullis::wire::pb::v1;
use sha2::{Digest as _, Sha256};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use crate::echo::EchoProcess;
use crate::fleet::{Fleet, PASSWORD, patient_client, salt, start_nodes};
use crate::process_figures::processor_time;
use crate::rate::{self, per_second};
use crate::table::Table;

pub(crate) const IN_FLIGHT: u64 = 64;
/// Connections that share the calls, in the second measurement of unary logins.
pub(crate) const CONNECTIONS: usize = 8;

/// Count, rate and server processor time.
pub(crate) struct Measured {
    pub(crate) per_second: f64,
    pub(crate) micros_each: f64,
}

impl Measured {
    pub(crate) fn new(count: u64, rate: f64, processor: Duration) -> Self {
        Self {
            per_second: rate,
            micros_each: 1_000_000.0 / per_second(count, processor),
        }
    }
}

/// Logins with a SHA-256 hash on one of three nodes, compared to the empty service.
pub(crate) async fn measure(table: &mut Table, span: Duration, users: u64) -> Result<()> {
    let cluster = start_nodes(3).await?;
    let (client, fleet) = (patient_client(&cluster).await?, Fleet::of_at_most(users));
    let header = v1::ImportUsersHeader::default();
    fleet.import(&client, header, |user| Ok(sha256_hash(user))).await?;
    cluster.agree().await?;
    let (node, echo) = (cluster.pid(1)?, EchoProcess::start()?);
    let before = processor_time(node)?;
    fleet.log_in_once(&client).await?;
    cluster.agree().await?;
    let first_micros = 1_000_000.0 / per_second(fleet.size(), processor_time(node)? - before);
    let (mut clients, mut echo_clients) = (Vec::new(), Vec::new());
    for _ in 0..CONNECTIONS {
        clients.push(cluster.client(1).await?);
        echo_clients.push(echo.client(&cluster.connection(1)?).await?);
    }

    let login = move |number| fleet.login(number);
    let echo_client = echo.client(&cluster.connection(1)?).await?;
    for _ in table.rounds() {
        for (kind, count, aim) in [("unary", 1, "≤ 1.4"), ("unary, 8 connections,", CONNECTIONS, "≤ 1.15")] {
            let first = |clients: &[Client]| clients.iter().take(count).cloned().collect();
            let measured = unary_each(first(&clients), node, span, login).await?;
            let reference = unary_each(first(&echo_clients), echo.pid()?, span, login).await?;
            report(table, kind, &measured, &reference, aim);
        }

        let measured = streamed_each(&client, login, node, span).await?;
        let reference = streamed_each(&echo_client, login, echo.pid()?, span).await?;
        report(table, "streamed", &measured, &reference, "≤ 3.5");
        table.compare(
            "first streamed login with its record, beside a later one",
            "µs",
            first_micros,
            measured.micros_each,
            "",
        );
    }
    cluster.passed()
}

pub(crate) fn sha256_hash(user: u64) -> String {
    let salt = salt(user);
    let hash = hex::encode(Sha256::digest(format!("{salt}{PASSWORD}")));
    format!("$sha256$prefix${}${hash}", STANDARD_NO_PAD.encode(salt))
}

fn report(table: &mut Table, kind: &str, measured: &Measured, reference: &Measured, aim: &str) {
    let decisions = format!("{kind} decisions, beside an empty tonic call");
    table.compare(&decisions, "1/s", measured.per_second, reference.per_second, "");
    table.compare(
        &format!("{kind} decision, processor time of the node"),
        "µs",
        measured.micros_each,
        reference.micros_each,
        aim,
    );
}

/// Repeats a login with unary calls.
pub(crate) async fn unary(
    client: &Client,
    server: i32,
    span: Duration,
    request: &v1::AuthenticateRequest,
) -> Result<Measured> {
    let request = request.clone();
    unary_each(vec![client.clone()], server, span, move |_| request.clone()).await
}

/// The same for different logins, on several connections. `login` gets the number of each.
pub(crate) async fn unary_each(
    clients: Vec<Client>,
    server: i32,
    span: Duration,
    login: impl Fn(u64) -> v1::AuthenticateRequest + Clone + Send + 'static,
) -> Result<Measured> {
    measure_server(server, span, move |task, turn| {
        let client = clients.get(task as usize % clients.len()).map(Client::login);
        let request = login(turn * IN_FLIGHT + task);
        async move {
            let response = client.context("no connection")?.authenticate(request).await?;
            require_allowed(response.get_ref())
        }
    })
    .await
}

/// Measures concurrent operations, and the processor time of the server.
pub(crate) async fn measure_server<F>(
    server: i32,
    span: Duration,
    operation: impl Fn(u64, u64) -> F + Clone + Send + 'static,
) -> Result<Measured>
where
    F: Future<Output = Result<()>> + Send,
{
    let before = processor_time(server)?;
    let rate = rate::measure(IN_FLIGHT, span, operation).await?;
    Ok(Measured::new(
        rate.count,
        rate.per_second,
        processor_time(server)? - before,
    ))
}

pub(crate) fn require_allowed(response: &v1::AuthenticateResponse) -> Result<()> {
    let is_allowed = response.error.is_none() && response.decision() == v1::Decision::Allow;
    ensure!(is_allowed, "a login was not allowed: {response:?}");
    Ok(())
}

/// Sends logins on one stream, with a bounded number of pending requests. `login` gets the number of each.
pub(crate) async fn streamed_each(
    client: &Client,
    login: impl Fn(u64) -> v1::AuthenticateRequest,
    server: i32,
    span: Duration,
) -> Result<Measured> {
    let before = processor_time(server)?;
    let (questions, queue) = mpsc::channel::<v1::AuthenticateRequest>(usize::try_from(IN_FLIGHT)?);
    for id in 0..IN_FLIGHT {
        questions.send(v1::AuthenticateRequest { id, ..login(id) }).await?;
    }
    let mut responses = client
        .login()
        .authenticate_stream(ReceiverStream::new(queue))
        .await?
        .into_inner();
    let started = Instant::now();
    let mut count = 0;
    while started.elapsed() < span {
        let response = responses.message().await?.context("the stream ended")?;
        require_allowed(&response)?;
        let id = IN_FLIGHT + count;
        questions.send(v1::AuthenticateRequest { id, ..login(id) }).await?;
        count += 1;
    }
    let rate = per_second(count, started.elapsed());
    Ok(Measured::new(count, rate, processor_time(server)? - before))
}
