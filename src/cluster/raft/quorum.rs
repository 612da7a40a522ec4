//! Ends the wait for consensus early when the leader has lost its quorum.

use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::errors::RaftError;
use tokio::time::MissedTickBehavior;

use super::error::ProposeError;
use super::handle::{CHECK_INTERVAL, Handle};
use super::status::has_lost_quorum;
use super::types::TypeConfig;

impl Handle {
    /// Like [`Self::wait_with_quorum`], on the threads of consensus. The request goes on if its caller is cancelled.
    pub(super) async fn with_quorum<T, E>(
        &self,
        timeout: Duration,
        request: impl Future<Output = Result<T, RaftError<TypeConfig, E>>> + Send + 'static,
    ) -> Result<T, ProposeError>
    where
        T: Send + 'static,
        E: Into<ProposeError> + Send + 'static,
    {
        self.run(self.wait_with_quorum(timeout, request)).await?
    }

    /// Waits for consensus to process a request. Fails early if no majority has answered this leader for the shortest election timeout
    /// and two round trips, so that a write without a quorum fails within about a second.
    pub(super) fn wait_with_quorum<T, E: Into<ProposeError>, F: Future<Output = Result<T, E>>>(
        &self,
        timeout: Duration,
        request: F,
    ) -> impl Future<Output = Result<T, ProposeError>> + use<T, E, F> {
        let metrics = self.node.raft.metrics();
        let limit = self.node.timeouts.quorum();
        async move {
            tokio::select! {
                // If the quorum is lost already, the request is not sent.
                biased;
                () = until_lost(|| has_lost_quorum(&metrics.borrow_watched(), limit)) => Err(ProposeError::NoQuorum),
                response = tokio::time::timeout(timeout, request) => response.map_err(|_| ProposeError::NoQuorum)?.map_err(Into::into),
            }
        }
    }
}

/// Returns if the first check finds the quorum lost, and later if two checks in a row do. After a pause of this process one check is not
/// enough: the followers have answered nothing meanwhile, but they answer the next heartbeat.
async fn until_lost(is_lost: impl Fn() -> bool) {
    let mut ticks = tokio::time::interval_at(tokio::time::Instant::now() + CHECK_INTERVAL, CHECK_INTERVAL);
    // After a pause, the second check must not follow the first at once.
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut was_lost = true;
    loop {
        let lost = is_lost();
        if lost && was_lost {
            return;
        }
        was_lost = lost;
        ticks.tick().await;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    /// Returns after how many checks the quorum counts as lost.
    async fn checks_until_lost(checks: &[bool]) -> usize {
        let done = AtomicUsize::new(0);
        until_lost(|| checks[done.fetch_add(1, Ordering::Relaxed)]).await;
        done.into_inner()
    }

    #[tokio::test(start_paused = true)]
    async fn a_pause_of_this_process_does_not_count_as_a_lost_quorum() {
        assert_eq!(checks_until_lost(&[true]).await, 1);
        assert_eq!(checks_until_lost(&[false, true, false, false, true, true]).await, 6);
    }

    #[tokio::test(start_paused = true)]
    async fn followers_have_time_to_answer_after_a_pause_of_this_process() {
        let start = tokio::time::Instant::now();
        let resumed = start + Duration::from_secs(2);
        let is_lost = || {
            let now = tokio::time::Instant::now();
            // They answer 50 ms after the pause.
            now >= resumed && now < resumed + Duration::from_millis(50)
        };
        let waiting = until_lost(is_lost);
        tokio::pin!(waiting);
        assert!(futures_util::poll!(&mut waiting).is_pending());
        tokio::time::advance(Duration::from_secs(2)).await;
        assert!(tokio::time::timeout(Duration::from_secs(5), waiting).await.is_err());
    }
}
