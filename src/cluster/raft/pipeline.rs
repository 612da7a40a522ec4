//! Sends entries to a follower on a stream, without waiting for the responses to earlier ones.

use std::collections::VecDeque;
use std::io;

use futures_util::StreamExt as _;
use futures_util::stream::FusedStream;
use openraft::raft::{AppendEntriesRequest, AppendResult};
use tokio::time::{Instant, sleep_until};

use super::messages::{AppendRequest, AppendResponse, AppendedRange};
use super::timeouts::Timeouts;
use super::types::{TypeConfig, decode, encode};
use crate::wire::{AppendStream, transfer_time};

/// A group of proposals and a notice of its commit follow every 20 ms, so this is enough for a round trip of 600 ms.
const MAX_REQUESTS: usize = 64;
/// No further request is sent while this many bytes are unanswered.
const MAX_BYTES: usize = 1 << 20;

struct SentRequest {
    range: AppendedRange,
    bytes: usize,
}

pub(super) struct Pipeline<S> {
    stream: S,
    /// The time for one response, without that which its request needs on a slow link.
    timeouts: Timeouts,
    unanswered: VecDeque<SentRequest>,
    /// Since when the first of `unanswered` is the first.
    waits_since: Instant,
}

impl<S: AppendStream> Pipeline<S> {
    pub(super) fn new(stream: S, timeouts: Timeouts) -> Self {
        Self {
            stream,
            timeouts,
            unanswered: VecDeque::new(),
            waits_since: Instant::now(),
        }
    }

    /// Sends requests until a response arrives. Returns `None` when `input` has ended and every request has its response.
    pub(super) async fn next_result(
        &mut self,
        input: &mut (impl FusedStream<Item = AppendEntriesRequest<TypeConfig>> + Unpin),
    ) -> io::Result<Option<AppendResult<TypeConfig>>> {
        while !input.is_terminated() || !self.unanswered.is_empty() {
            let oldest_bytes = self.unanswered.front().map_or(0, |oldest| oldest.bytes);
            let deadline = self.waits_since + self.timeouts.entries() + transfer_time(oldest_bytes);
            let takes_more = self.has_room() && !input.is_terminated();
            tokio::select! {
                biased;
                response = self.stream.response() => return self.read(&response.map_err(io::Error::other)?).map(Some),
                request = input.next(), if takes_more => {
                    if let Some(request) = request {
                        self.send(&request.into())?;
                    }
                }
                () = sleep_until(deadline), if !self.unanswered.is_empty() => {
                    self.stream.abandon();
                    return Err(io::ErrorKind::TimedOut.into());
                }
            }
        }
        Ok(None)
    }

    fn has_room(&self) -> bool {
        let bytes: usize = self.unanswered.iter().map(|sent| sent.bytes).sum();
        self.unanswered.len() < MAX_REQUESTS && bytes < MAX_BYTES
    }

    fn send(&mut self, request: &AppendRequest) -> io::Result<()> {
        let payload = encode(request)?;
        if self.unanswered.is_empty() {
            self.waits_since = Instant::now();
        }
        self.unanswered.push_back(SentRequest {
            range: request.range(),
            bytes: payload.len(),
        });
        self.stream.send(payload).map_err(io::Error::other)
    }

    fn read(&mut self, response: &[u8]) -> io::Result<AppendResult<TypeConfig>> {
        let Some(sent) = self.unanswered.pop_front() else {
            return Err(io::Error::other("the node has sent a response without a request"));
        };
        self.waits_since = Instant::now();
        decode::<AppendResponse>(response)?.into_result(sent.range)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use bytes::Bytes;
    use futures_util::stream;
    use openraft::EntryPayload;

    use super::*;
    use crate::raft::types::{LogId, Proposal, RaftEntry, Vote};
    use crate::wire::PeerError;

    const TIMEOUT: Duration = Duration::from_secs(1);

    /// Takes `delay` for each response.
    #[derive(Default)]
    struct SlowFollower {
        delay: Duration,
        received: usize,
        is_abandoned: bool,
    }

    impl AppendStream for SlowFollower {
        fn send(&mut self, _: Bytes) -> Result<(), PeerError> {
            self.received += 1;
            Ok(())
        }

        async fn response(&mut self) -> Result<Bytes, PeerError> {
            sleep_until(Instant::now() + self.delay).await;
            Ok(encode(&AppendResponse::Success).unwrap())
        }

        fn abandon(&mut self) {
            self.is_abandoned = true;
        }
    }

    fn pipeline(delay: Duration) -> Pipeline<SlowFollower> {
        Pipeline::new(
            SlowFollower {
                delay,
                ..SlowFollower::default()
            },
            Timeouts::new(TIMEOUT),
        )
    }

    fn hundred_requests(bytes: usize) -> impl FusedStream<Item = AppendEntriesRequest<TypeConfig>> + Unpin {
        let vote = Vote::new_committed(1, 1);
        let request = move |index| AppendEntriesRequest {
            vote,
            prev_log_id: None,
            leader_commit: None,
            entries: vec![RaftEntry {
                log_id: LogId::new(vote.leader_id, index),
                payload: EntryPayload::Normal(Proposal(vec![0; bytes].into())),
            }],
        };
        stream::iter(0..100).map(request).fuse()
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_follower_gets_one_window_and_then_loses_its_stream() {
        for (bytes, window) in [(1, MAX_REQUESTS), (MAX_BYTES / 4, 4), (2 * MAX_BYTES, 1)] {
            let mut pipeline = pipeline(1000 * TIMEOUT);
            let error = pipeline.next_result(&mut hundred_requests(bytes)).await.unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::TimedOut);
            assert_eq!(pipeline.stream.received, window);
            assert!(pipeline.stream.is_abandoned);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn each_response_has_its_own_time_and_acknowledges_only_its_request() {
        let mut pipeline = pipeline(TIMEOUT / 2);
        let mut input = hundred_requests(1);
        let mut acknowledged = Vec::new();
        while let Some(result) = pipeline.next_result(&mut input).await.unwrap() {
            acknowledged.push(result.unwrap().unwrap().index());
        }
        assert_eq!(acknowledged, Vec::from_iter(0..100));
    }
}
