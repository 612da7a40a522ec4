//! Runs the requests of a stream concurrently.

use std::task::Poll;

use futures_util::stream::poll_fn;
use futures_util::{FutureExt as _, Stream, StreamExt as _};
use tokio::task::JoinSet;
use tonic::Status;

/// Responds to each request of a stream as soon as its response is ready. While `limit` requests are in progress, it reads no further ones, so
/// that flow control stops the client. It calls `limit` before each request. One request may always be in progress.
pub(super) fn pipeline<Request, Response, F>(
    requests: impl Stream<Item = Result<Request, Status>> + Send + 'static,
    respond: impl Fn(Request) -> F + Send + 'static,
    limit: impl Fn() -> usize + Send + 'static,
) -> impl Stream<Item = Result<Response, Status>> + Send
where
    F: Future<Output = Response> + Send + 'static,
    Response: Send + 'static,
{
    let mut requests = Box::pin(requests.fuse());
    // Requests run as tasks, so that one stream uses all cores. The tasks end with the stream.
    let mut in_progress = JoinSet::new();
    poll_fn(move |context| {
        loop {
            // Responses are polled before the next request is read, so that `limit` sees the load of the last one.
            if !in_progress.is_empty()
                && let Poll::Ready(Some(response)) = in_progress.poll_join_next(context)
            {
                return Poll::Ready(Some(response.map_err(|_| Status::internal("a request has failed"))));
            }
            if !in_progress.is_empty() && in_progress.len() >= limit() {
                return Poll::Pending;
            }
            match requests.poll_next_unpin(context) {
                Poll::Ready(Some(Ok(request))) => {
                    // Most responses are ready at once, and need no place in the set.
                    let mut pending = Box::pin(respond(request));
                    if let Poll::Ready(response) = pending.poll_unpin(context) {
                        return Poll::Ready(Some(Ok(response)));
                    }
                    in_progress.spawn(pending);
                }
                Poll::Ready(Some(Err(status))) => return Poll::Ready(Some(Err(status))),
                Poll::Ready(None) if in_progress.is_empty() => return Poll::Ready(None),
                Poll::Ready(None) | Poll::Pending => return Poll::Pending,
            }
        }
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::time::Duration;

    use futures_util::{StreamExt as _, TryStreamExt as _, stream};
    use tokio::sync::Semaphore;
    use tokio::time::{Instant, sleep_until};

    use super::pipeline;

    #[tokio::test(start_paused = true)]
    async fn a_burst_is_read_only_as_fast_as_the_responses_are_ready() {
        let thread = Arc::new(Semaphore::new(1));
        let waiting = Arc::new(AtomicUsize::new(0));
        let queue = Arc::clone(&waiting);
        // One thread hashes passwords, for 30 ms each. The result is how long a login took.
        let respond = move |_: usize| {
            let thread = Arc::clone(&thread);
            let waiting = Arc::clone(&waiting);
            let begun = Instant::now();
            async move {
                waiting.fetch_add(1, Ordering::Relaxed);
                let _turn = thread.acquire().await.unwrap();
                waiting.fetch_sub(1, Ordering::Relaxed);
                sleep_until(Instant::now() + Duration::from_millis(30)).await;
                begun.elapsed()
            }
        };
        let limit = move || if queue.load(Ordering::Relaxed) < 30 { 256 } else { 1 };
        let burst = stream::iter((0..3000).map(Ok));
        let took: Vec<_> = pipeline(burst, respond, limit).try_collect().await.unwrap();
        assert_eq!(took.len(), 3000);
        assert!(
            took.iter().max() < Some(&Duration::from_secs(1)),
            "{:?}",
            took.iter().max()
        );
    }

    #[tokio::test]
    async fn a_slow_response_does_not_delay_the_others() {
        let (release, released) = tokio::sync::oneshot::channel();
        let released = parking_lot::Mutex::new(Some(released));
        let respond = move |id| {
            let released = (id == 0).then(|| released.lock().take().unwrap());
            async move {
                if let Some(released) = released {
                    let () = released.await.unwrap();
                }
                id
            }
        };
        let mut responses = pipeline(stream::iter([0, 1, 2].map(Ok)), respond, || 2).boxed();
        assert_eq!(responses.next().await.unwrap().unwrap(), 1);
        assert_eq!(responses.next().await.unwrap().unwrap(), 2);
        release.send(()).unwrap();
        assert_eq!(responses.next().await.unwrap().unwrap(), 0);
        assert!(responses.next().await.is_none());
    }
}
