//! Deadlines for request bodies.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::BoxError;
use axum::body::{Body, Bytes, HttpBody};
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use hyper::body::Frame;
use tokio::time::{Instant, Sleep, sleep_until};
use tonic::Status;

/// Longest pause of a body.
pub(super) const MAX_PAUSE: Duration = Duration::from_secs(10);
/// Minimum rate after the first pause.
const BYTES_PER_SECOND: u64 = 1024;
/// Longest total wait for a body.
const MAX_WAIT: Duration = Duration::from_secs(60);
const MAX_UPLOAD_WAIT: Duration = Duration::from_secs(600);

/// The deadline of one request's body. It is an extension of the request.
#[derive(Clone, Debug, Default)]
pub struct BodyDeadline(Arc<DeadlineFlags>);

#[derive(Debug, Default)]
struct DeadlineFlags {
    is_upload: AtomicBool,
    is_missed: AtomicBool,
}

impl BodyDeadline {
    /// Gives the client ten minutes instead of one, to send a file.
    pub fn extend_for_upload(&self) {
        self.0.is_upload.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_missed(&self) -> bool {
        self.0.is_missed.load(Ordering::Relaxed)
    }

    fn max_wait(&self) -> Duration {
        if self.0.is_upload.load(Ordering::Relaxed) {
            MAX_UPLOAD_WAIT
        } else {
            MAX_WAIT
        }
    }
}

/// Returns a body that fails when its client misses the deadline. Only the time counts in which the server waits for the
/// client. `tower-http` limits single pauses, but neither the rate nor the total time.
pub(super) fn with_deadline<B>(body: B, max_pause: Duration, deadline: BodyDeadline) -> TimedBody<B> {
    TimedBody {
        body: Some(body),
        max_pause,
        deadline,
        received: 0,
        waited: Duration::ZERO,
        pause: None,
    }
}

/// A body with a deadline. Most bodies arrive with their head, and need neither a clock nor a timer.
pub(super) struct TimedBody<B> {
    /// This is `None` after the end of the body.
    body: Option<B>,
    max_pause: Duration,
    deadline: BodyDeadline,
    received: u64,
    waited: Duration,
    pause: Option<Pause>,
}

/// A wait for the next part of a body.
struct Pause {
    started: Instant,
    limit: Pin<Box<Sleep>>,
}

impl<B> TimedBody<B> {
    /// Ready when the current pause is too long.
    fn poll_pause(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let pause = self.pause.get_or_insert_with(|| {
            let at_min_rate = self.max_pause + Duration::from_secs(self.received / BYTES_PER_SECOND);
            let left = at_min_rate.min(self.deadline.max_wait()).saturating_sub(self.waited);
            let now = Instant::now();
            Pause {
                started: now,
                limit: Box::pin(sleep_until(now + left.min(self.max_pause))),
            }
        });
        pause.limit.as_mut().poll(context)
    }
}

impl<B> HttpBody for TimedBody<B>
where
    B: HttpBody<Data = Bytes> + Unpin,
    B::Error: Into<BoxError>,
{
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let this = self.get_mut();
        let Some(body) = &mut this.body else {
            return Poll::Ready(None);
        };
        let Poll::Ready(frame) = Pin::new(body).poll_frame(context) else {
            ready!(this.poll_pause(context));
            this.deadline.0.is_missed.store(true, Ordering::Relaxed);
            this.body = None;
            return Poll::Ready(Some(Err(io::Error::from(io::ErrorKind::TimedOut).into())));
        };
        if let Some(pause) = this.pause.take() {
            this.waited += pause.started.elapsed();
        }
        match &frame {
            Some(Ok(frame)) => this.received += frame.data_ref().map_or(0, |data| data.len() as u64),
            Some(Err(_)) => {}
            None => this.body = None,
        }
        Poll::Ready(frame.map(|frame| frame.map_err(Into::into)))
    }
}

/// Limits the size and the duration of a gRPC request's body. Must not be used for a stream of messages, which may pause.
pub fn limit_request_body(body: Body, max_bytes: usize) -> Body {
    let body = with_deadline(body, MAX_PAUSE, BodyDeadline::default());
    Body::new(Limited::new(body, max_bytes).map_err(|error| {
        if error.is::<LengthLimitError>() {
            Status::out_of_range("the request is too large")
        } else if error
            .downcast_ref()
            .is_some_and(|error: &io::Error| error.kind() == io::ErrorKind::TimedOut)
        {
            Status::deadline_exceeded("the request took too long to arrive")
        } else {
            Status::from_error(error)
        }
    }))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use axum::body::{Body, Bytes};
    use futures_util::{StreamExt as _, stream};
    use http_body_util::BodyExt as _;
    use tokio::time::{Instant, sleep_until};
    use tonic::{Code, Status};

    use super::{BodyDeadline, MAX_PAUSE, limit_request_body, with_deadline};

    /// Sends that many bytes at an interval, without end, and returns when the body fails.
    async fn time_to_failure(bytes: usize, every: Duration, deadline: BodyDeadline) -> Duration {
        let start = Instant::now();
        let pieces = stream::unfold(start, move |last| async move {
            sleep_until(last + every).await;
            Some((Ok::<_, std::io::Error>(Bytes::from(vec![0; bytes])), last + every))
        });
        let body = Body::from_stream(pieces.boxed());
        let body = Body::new(with_deadline(body, MAX_PAUSE, deadline.clone()));
        let mut received = body.into_data_stream();
        while received.next().await.is_some_and(|piece| piece.is_ok()) {}
        assert!(deadline.is_missed());
        start.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_sends_nothing_or_too_little_misses_the_deadline() {
        let second = Duration::from_secs(1);
        for (bytes, every, expected) in [
            (1000, MAX_PAUSE * 2, 10),
            (1, second, 10),
            (512, second, 20),
            (4096, second, 60),
        ] {
            let after = time_to_failure(bytes, every, BodyDeadline::default()).await;
            assert!(
                after.as_secs().abs_diff(expected) <= 1,
                "{bytes} every {every:?}: {after:?}"
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_grpc_request_that_is_too_large_or_stalls_ends_with_a_status() {
        let code = async |body| {
            let error = limit_request_body(body, 16).collect().await.unwrap_err();
            Status::from_error(error.into()).code()
        };
        let stalled = Body::from_stream(stream::pending::<Result<Bytes, std::io::Error>>());
        assert_eq!(code(stalled).await, Code::DeadlineExceeded);
        assert_eq!(code(Body::from(vec![0; 17])).await, Code::OutOfRange);
        assert!(limit_request_body(Body::from(vec![0; 16]), 16).collect().await.is_ok());
    }

    #[tokio::test]
    async fn a_body_can_be_polled_after_its_end() {
        let mut body = limit_request_body(Body::from("login"), 16);
        assert!(body.frame().await.is_some());
        for _ in 0..2 {
            assert!(body.frame().await.is_none());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_upload_may_take_ten_minutes() {
        let deadline = BodyDeadline::default();
        deadline.extend_for_upload();
        let after = time_to_failure(4096, Duration::from_secs(1), deadline).await;
        assert_eq!(after.as_secs(), 600);
    }
}
