//! Waits for conditions with a timeout.

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow};
use tokio::time::Instant;

/// Timeout for conditions without a promised duration, on a busy machine.
pub const TIMEOUT: Duration = Duration::from_secs(30);
const INTERVAL: Duration = Duration::from_millis(20);
/// Longer than [`INTERVAL`], because each check costs the browser processor time.
const PAGE_INTERVAL: Duration = Duration::from_millis(50);
/// Checks take processor time from the nodes, so the interval of a long wait grows up to this factor.
const MAX_GROWTH: u32 = 5;

/// Checks `condition` until it returns `Some`. After [`TIMEOUT`], fails with its last error.
pub async fn wait_for<T>(what: &str, condition: impl AsyncFnMut() -> Result<Option<T>>) -> Result<T> {
    poll(what, TIMEOUT, INTERVAL, condition).await
}

/// Like [`wait_for`], with another timeout.
pub async fn wait_at_most<T>(
    what: &str,
    timeout: Duration,
    condition: impl AsyncFnMut() -> Result<Option<T>>,
) -> Result<T> {
    poll(what, timeout, INTERVAL, condition).await
}

/// Like [`wait_for`], for conditions that ask the browser.
pub async fn wait_for_page<T>(what: &str, condition: impl AsyncFnMut() -> Result<Option<T>>) -> Result<T> {
    poll(what, TIMEOUT, PAGE_INTERVAL, condition).await
}

async fn poll<T>(
    what: &str,
    timeout: Duration,
    interval: Duration,
    mut condition: impl AsyncFnMut() -> Result<Option<T>>,
) -> Result<T> {
    let started = Instant::now();
    let end = started + timeout;
    let mut last = anyhow!("the condition did not hold");
    loop {
        match tokio::time::timeout_at(end, condition()).await {
            Ok(Ok(Some(value))) => return Ok(value),
            Ok(Ok(None)) | Err(_) => {}
            Ok(Err(error)) => last = error,
        }
        // `timeout_at` never fails a condition that is ready at once.
        if Instant::now() >= end {
            return Err(last).with_context(|| format!("waited {timeout:?} for {what}"));
        }
        sleep((started.elapsed() / 10).clamp(interval, MAX_GROWTH * interval)).await;
    }
}

/// Sleeps for the shortest interval between two checks of [`wait_for`].
pub async fn pause() {
    sleep(INTERVAL).await;
}

/// Lets time pass where time is the subject: the length of a fault, the pace of a client, or the life of a cached answer.
/// Whatever has a condition uses [`wait_for`].
pub async fn let_pass(time: Duration) {
    sleep(time).await;
}

#[expect(clippy::disallowed_methods, reason = "the only place where tests sleep")]
async fn sleep(interval: Duration) {
    tokio::time::sleep(interval).await;
}
