//! Runs the calls of one HTTP/2 connection.
//!
//! A task for each call costs more than a login: other threads wake up to steal it, compete for the lock of the connection, and each
//! response is written on its own. So one task starts the calls that have arrived together, and their responses leave together.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::task::Poll;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _, poll};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::{Instant, timeout};

/// After this time, the other calls of a batch are divided between two new tasks. So a connection with expensive calls uses all cores.
const MAX_BATCH_TIME: Duration = Duration::from_millis(1);
/// A call that waits for longer gets a task of its own, because it may be a stream with much work.
const MAX_SHARED_WAIT: Duration = Duration::from_millis(100);

type PendingCall = BoxFuture<'static, ()>;

#[derive(Clone)]
pub(super) enum CallExecutor {
    TaskPerCall,
    /// The limits of the connection bound the queue: `max_streams`, and those for reset streams.
    Batches(UnboundedSender<PendingCall>),
}

impl CallExecutor {
    pub(super) fn in_batches() -> Self {
        let (sender, queue) = unbounded_channel();
        tokio::spawn(run_batches(queue));
        Self::Batches(sender)
    }
}

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for CallExecutor {
    fn execute(&self, call: F) {
        match self {
            Self::TaskPerCall => {
                tokio::spawn(call);
            }
            Self::Batches(queue) => {
                // Sending fails only while the runtime stops.
                let _ = queue.send(Box::pin(call));
            }
        }
    }
}

/// Starts the queued calls until the connection ends.
async fn run_batches(mut queue: UnboundedReceiver<PendingCall>) {
    let mut batch = Vec::new();
    while queue.recv_many(&mut batch, usize::MAX).await > 0 {
        run_batch(batch.drain(..));
    }
}

fn run_batch(mut calls: impl ExactSizeIterator<Item = PendingCall>) {
    let end = Instant::now() + MAX_BATCH_TIME;
    let mut waiting = Vec::new();
    for mut call in calls.by_ref() {
        if !ends_at_once(&mut call) {
            waiting.push(call);
        }
        if Instant::now() >= end {
            break;
        }
    }
    if waiting.len() > 1 {
        tokio::spawn(finish_together(waiting));
    } else if let Some(call) = waiting.pop() {
        tokio::spawn(call);
    }
    let half = calls.len().div_ceil(2);
    while calls.len() > 0 {
        let part: Vec<_> = calls.by_ref().take(half).collect();
        tokio::spawn(async move { run_batch(part.into_iter()) });
    }
}

/// Calls that have arrived together mostly wait for the same thing, such as one commit. In one task, their responses leave together.
async fn finish_together(calls: Vec<PendingCall>) {
    let mut calls: FuturesUnordered<_> = calls
        .into_iter()
        .map(|call| AssertUnwindSafe(call).catch_unwind())
        .collect();
    let _ = timeout(MAX_SHARED_WAIT, run_while_cheap(&mut calls)).await;
    for call in calls {
        tokio::spawn(call);
    }
}

/// Returns when all calls have ended, or when those that have ended in a row took [`MAX_BATCH_TIME`].
async fn run_while_cheap(calls: &mut FuturesUnordered<impl Future>) {
    while calls.next().await.is_some() {
        let end = Instant::now() + MAX_BATCH_TIME;
        while let Poll::Ready(Some(_)) = poll!(calls.next()) {
            if Instant::now() >= end {
                return;
            }
        }
    }
}

/// Runs a call until it has to wait. A panic ends only this call, as it would in a task.
fn ends_at_once(call: &mut PendingCall) -> bool {
    match catch_unwind(AssertUnwindSafe(|| call.now_or_never())) {
        Ok(ended) => ended.is_some(),
        Err(_panic) => true,
    }
}

#[cfg(test)]
mod tests {
    use std::hint::spin_loop;

    use futures_util::future::try_join_all;
    use hyper::rt::Executor as _;
    use tokio::sync::oneshot;
    use tokio::task;
    use tokio::time::sleep_until;

    use super::*;

    fn work_hard() {
        let started = Instant::now();
        while started.elapsed() < MAX_BATCH_TIME {
            spin_loop();
        }
    }

    /// Runs `work` as a call. Returns the task in which it has ended.
    fn start(executor: &CallExecutor, work: impl Future<Output = ()> + Send + 'static) -> oneshot::Receiver<task::Id> {
        let (sender, ended) = oneshot::channel();
        executor.execute(async move {
            work.await;
            sender.send(task::id()).unwrap();
        });
        ended
    }

    #[tokio::test(start_paused = true)]
    async fn short_calls_share_a_task_and_neither_a_waiting_call_nor_a_panic_delays_them() {
        let executor = CallExecutor::in_batches();
        let (release, released) = oneshot::channel();
        let first = start(&executor, async {});
        let waiting = start(&executor, async { released.await.unwrap() });
        let broken = start(&executor, async { panic!("a planted fault") });
        let last = start(&executor, async {});
        let shared = first.await.unwrap();
        assert_eq!(last.await.unwrap(), shared);
        assert!(broken.await.is_err());
        release.send(()).unwrap();
        assert_ne!(waiting.await.unwrap(), shared);
    }

    #[tokio::test]
    async fn calls_behind_an_expensive_one_move_to_other_tasks() {
        let executor = CallExecutor::in_batches();
        let expensive = start(&executor, async { work_hard() });
        let next = start(&executor, async {});
        assert_ne!(expensive.await.unwrap(), next.await.unwrap());
    }

    #[tokio::test(start_paused = true)]
    async fn waiting_calls_share_a_task_unless_they_last_long() {
        let executor = CallExecutor::in_batches();
        let broken = start(&executor, async {
            task::yield_now().await;
            panic!("a planted fault")
        });
        let short = [1, 2].map(|_| start(&executor, sleep_until(Instant::now() + MAX_SHARED_WAIT / 2)));
        let long = [1, 2].map(|_| start(&executor, sleep_until(Instant::now() + MAX_SHARED_WAIT * 2)));
        assert!(broken.await.is_err());
        let short = try_join_all(short).await.unwrap();
        assert_eq!(short[0], short[1]);
        let long = try_join_all(long).await.unwrap();
        assert_ne!(long[0], long[1]);
    }

    #[tokio::test]
    async fn calls_that_are_expensive_after_a_wait_move_to_other_tasks() {
        let executor = CallExecutor::in_batches();
        let calls = [(); 4].map(|()| {
            start(&executor, async {
                task::yield_now().await;
                work_hard();
            })
        });
        let tasks = try_join_all(calls).await.unwrap();
        assert!(tasks.iter().any(|task| *task != tasks[0]));
    }
}
