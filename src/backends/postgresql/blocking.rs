//! Keeps a future that computes for long off the async threads.

use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

use portcullis_model::tasks::run_blocking;
use tokio::sync::Notify;

#[derive(Default)]
struct Wakeups(Notify);

impl Wake for Wakeups {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

/// The future has a thread only while it computes, so a server that hangs holds none. Dropping the result drops the future.
pub(super) async fn poll_on_blocking_threads<F>(future: F) -> F::Output
where
    F: Future<Output: Send> + Send + 'static,
{
    let mut future = Box::pin(future);
    let wakeups = Arc::new(Wakeups::default());
    loop {
        let waker = Waker::from(Arc::clone(&wakeups));
        let poll_once = move || (future.as_mut().poll(&mut Context::from_waker(&waker)), future);
        match run_blocking(poll_once).await {
            (Poll::Ready(output), _) => return output,
            (Poll::Pending, unfinished) => future = unfinished,
        }
        wakeups.0.notified().await;
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::poll_on_blocking_threads;

    #[tokio::test]
    async fn the_only_async_thread_runs_on_while_the_future_blocks() {
        let (started, has_started) = tokio::sync::oneshot::channel();
        let (release, is_released) = std::sync::mpsc::channel();
        let blocking = poll_on_blocking_threads(async move {
            tokio::task::yield_now().await;
            started.send(()).unwrap();
            is_released.recv_timeout(Duration::from_secs(30))
        });
        let other_task = async {
            has_started.await.unwrap();
            release.send(7).unwrap();
        };
        assert_eq!(tokio::join!(blocking, other_task).0, Ok(7));
    }
}
