//! Size of pages: bytes, elements, requests, layout shift and event stream.
//!
//! Response times are measured by the benchmark `figures pages`.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use cluster_tests::browser::{Browser, BrowserTest, WebClient, page_size, run_browser_test};
use cluster_tests::calls::{create_user, login};
use cluster_tests::wait::pause;
use cluster_tests::{Options, TIMEOUT, node_binary};
use futures_util::StreamExt as _;
use futures_util::future::try_join_all;
use portcullis::wire::pb::v1::Role;
use tokio::time::timeout;

use super::fixtures::{HTTP, USERS, add_databases, add_http, deny_topic, unreachable_server};

/// Compressed size of a page in bytes.
const MAX_PAGE_BYTES: usize = 12 * 1024;
const MAX_ELEMENTS: usize = 1500;
/// Additional requests of the first visit. Later pages use the cached files.
const MAX_FIRST_REQUESTS: usize = 5;
const MAX_LAYOUT_SHIFT: f64 = 0.01;
/// Bytes per second of an event stream during logins.
const MAX_STREAM_BYTES: usize = 2 * 1024;
/// How long the event streams are measured.
const MEASURED_TIME: Duration = Duration::from_secs(10);

const ROWS: usize = 50;
const PAGES: &[&str] = &[
    "/authenticators",
    "/authenticators/new",
    "/",
    "/denials",
    "/denials?kind=topics",
    "/bans",
    "/bans/new",
    "/groups",
    "/permissions",
    "/authenticators/password_based:built_in_database/users/device-001",
    "/changes",
    "/authenticators/new/password_based/postgresql",
    "/authenticators/new/jwt/none",
    "/authenticators/password_based:built_in_database",
    "/authenticators/password_based:built_in_database/settings",
    "/authenticators/password_based:http/settings",
    USERS,
    "/try",
    "/cluster",
    "/operators",
    "/settings",
    "/account",
    "/help",
    "/help/password_based:mysql",
];

/// Creates authenticators, and users for more than one page.
async fn create_example_data(test: &BrowserTest) -> Result<()> {
    let client = test.admin_client().await?;
    add_databases(&client, &["second", "third"]).await?;
    add_http(&client, HTTP, &unreachable_server().await?).await?;
    for number in 0..=ROWS {
        create_user(&client, &format!("device-{number:03}"), "secret").await?;
        deny_topic(&client, &format!("device-{number:03}"), &format!("config/{number}")).await?;
    }
    Ok(())
}

/// Returns the limits that the current page exceeds.
async fn exceeded_limits(browser: &Browser, web_client: &WebClient, page: &str, is_first: bool) -> Result<Vec<String>> {
    let size = page_size(browser).await?;
    let (encoding, bytes) = web_client.bytes(page).await?;
    ensure!(encoding == "br", "{page} has the content encoding `{encoding}`");
    let max_requests = if is_first { MAX_FIRST_REQUESTS } else { 0 };
    let limits = [
        (
            bytes.len() > MAX_PAGE_BYTES,
            format!("{} bytes, limit {MAX_PAGE_BYTES}", bytes.len()),
        ),
        (
            size.elements > MAX_ELEMENTS,
            format!("{} elements, limit {MAX_ELEMENTS}", size.elements),
        ),
        (
            size.requests.len() > max_requests,
            format!("{:?}, limit {max_requests} requests", size.requests),
        ),
        (
            size.shift >= MAX_LAYOUT_SHIFT,
            format!("a layout shift of {}, limit {MAX_LAYOUT_SHIFT}", size.shift),
        ),
    ];
    let exceeded = limits.into_iter().filter(|(is_exceeded, _)| *is_exceeded);
    Ok(exceeded.map(|(_, text)| format!("{page}: {text}")).collect())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pages_and_event_streams_are_small() -> Result<()> {
    run_browser_test(Options::new(node_binary!(), 3), async |test| {
        create_example_data(test).await?;
        test.part(pages_are_small_and_have_no_layout_shift).await?;
        test.part(the_event_stream_is_small_during_logins).await
    })
    .await
}

async fn pages_are_small_and_have_no_layout_shift(test: &mut BrowserTest) -> Result<()> {
    let web_client = test.sign_in(Role::Admin).await?;
    let mut exceeded = Vec::new();
    for (index, page) in PAGES.iter().enumerate() {
        test.open(1, page).await?;
        exceeded.extend(exceeded_limits(&test.browser, &web_client, page, index == 0).await?);
    }
    ensure!(exceeded.is_empty(), "{}", exceeded.join("\n"));
    Ok(())
}

/// Bytes per second of an event stream after its initial data.
async fn stream_rate(web_client: &WebClient, topic: &str) -> Result<usize> {
    let mut chunks = web_client.open_event_stream(topic).await?.bytes_stream();
    let first = timeout(TIMEOUT, chunks.next())
        .await?
        .context("the stream has ended")??;
    ensure!(!first.is_empty(), "the stream is empty");
    let started = Instant::now();
    let mut bytes = 0;
    let read = async {
        while let Some(chunk) = chunks.next().await {
            // The initial data arrives within the first second.
            if started.elapsed() >= Duration::from_secs(1) {
                bytes += chunk.map_or(0, |chunk| chunk.len());
            }
        }
    };
    timeout(MEASURED_TIME, read)
        .await
        .err()
        .context("the stream has ended")?;
    Ok(bytes / (MEASURED_TIME.as_secs() as usize - 1))
}

async fn the_event_stream_is_small_during_logins(test: &mut BrowserTest) -> Result<()> {
    let web_client = test.web_client(Role::Viewer).await?;
    let client = test.admin_client().await?;
    let logins = async {
        loop {
            if let Err(error) = login(&client, "device-001", "secret").await {
                return anyhow::Error::from(error);
            }
            pause().await;
        }
    };
    let measure = async {
        let topics = [
            "chain:global",
            "overview:,",
            "authenticator:,/global/password_based:built_in_database",
            "cluster",
        ];
        let rates = try_join_all(topics.map(|topic| stream_rate(&web_client, topic))).await?;
        for (topic, rate) in topics.into_iter().zip(rates) {
            ensure!(
                rate <= MAX_STREAM_BYTES,
                "{topic}: {rate} bytes per second, limit {MAX_STREAM_BYTES}"
            );
        }
        Ok(())
    };
    tokio::select! {
        error = logins => Err(error.context("a login failed")),
        measured = measure => measured,
    }
}
