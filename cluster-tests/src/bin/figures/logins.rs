//! Logins per second, unary and streamed, and processor time per login.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use cluster_tests::Options;
use cluster_tests::calls::{create_user, credentials};
use portcullis::wire::Client;
use portcullis::wire::pb::v1;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use crate::echo::EchoProcess;
use crate::process_figures::processor_time;
use crate::rate::{self, per_second};
use crate::table::Table;

pub(crate) const IN_FLIGHT: u64 = 64;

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
pub(crate) async fn measure(table: &mut Table, span: Duration) -> Result<()> {
    let cluster = Options::as_shipped(std::env::current_exe()?, 3).start().await?;
    let client = cluster.client(1).await?;
    create_user(&client, "ada", "lovelace").await?;
    cluster.agree().await?;
    let node = cluster.pid(1)?;
    let echo = EchoProcess::start()?;
    let echo_client = echo.client(&cluster.connection(1)?).await?;

    let request = credentials("ada", "lovelace");
    let (measured, reference) = (
        unary(&client, node, span, &request).await?,
        unary(&echo_client, echo.pid()?, span, &request).await?,
    );
    report(table, "unary", &measured, &reference, "≤ 1.5");
    let login = credentials("ada", "lovelace");
    let (measured, reference) = (
        streamed(&client, &login, node, span).await?,
        streamed(&echo_client, &login, echo.pid()?, span).await?,
    );
    report(table, "streamed", &measured, &reference, "≤ 3");
    cluster.passed()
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
    let (client, request) = (client.clone(), request.clone());
    measure_server(server, span, move |_, _| {
        let (mut login, request) = (client.login(), request.clone());
        async move { require_allowed(login.authenticate(request).await?.get_ref()) }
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

fn require_allowed(response: &v1::AuthenticateResponse) -> Result<()> {
    let is_allowed = response.error.is_none() && response.decision() == v1::Decision::Allow;
    ensure!(is_allowed, "a login was not allowed: {response:?}");
    Ok(())
}

/// Repeats a login on one stream with a bounded number of pending requests.
pub(crate) async fn streamed(
    client: &Client,
    login: &v1::AuthenticateRequest,
    server: i32,
    span: Duration,
) -> Result<Measured> {
    let before = processor_time(server)?;
    let (questions, queue) = mpsc::channel::<v1::AuthenticateRequest>(usize::try_from(IN_FLIGHT)?);
    for id in 0..IN_FLIGHT {
        questions.send(v1::AuthenticateRequest { id, ..login.clone() }).await?;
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
        count += 1;
        questions
            .send(v1::AuthenticateRequest {
                id: response.id,
                ..login.clone()
            })
            .await?;
    }
    let rate = per_second(count, started.elapsed());
    Ok(Measured::new(count, rate, processor_time(server)? - before))
}
