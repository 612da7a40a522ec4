//! Sends a series of requests to one follower: in single calls until its stream is open, and then on that stream.
//!
//! So no entry waits for a new connection, and a node of a release without streams needs no case of its own. A heartbeat and a search
//! for the end of a log are series of one request, and open no stream.

use std::io;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream, Fuse};
use openraft::raft::{AppendEntriesRequest, AppendResult};
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

use super::messages::{AppendRequest, AppendResponse, message_type};
use super::pipeline::Pipeline;
use super::timeouts::Timeouts;
use super::types::{TypeConfig, decode, encode};
use crate::wire::{PeerNode, Transport};

/// The first attempt to open a stream can fail on a connection from before the restart of the node. So the second follows soon.
const FIRST_RETRY: Duration = Duration::from_millis(100);
/// A node that keeps refusing a stream is still asked this often, because it may have been upgraded.
const MAX_RETRY: Duration = Duration::from_secs(30);

type Requests = BoxStream<'static, AppendEntriesRequest<TypeConfig>>;

#[derive(Clone)]
pub(super) struct Follower<T> {
    pub(super) transport: T,
    pub(super) node: PeerNode,
    pub(super) timeouts: Timeouts,
}

enum Stage<S> {
    FirstRequest,
    SecondRequest,
    Opening(AbortOnDropHandle<S>),
    Streaming(Pipeline<S>),
}

struct Series<T: Transport> {
    follower: Follower<T>,
    input: Fuse<Requests>,
    stage: Stage<T::Stream>,
}

impl<T: Transport> Follower<T> {
    pub(super) async fn append(&self, request: AppendRequest) -> io::Result<AppendResult<TypeConfig>> {
        let timeout = if request.has_entries() {
            self.timeouts.entries()
        } else {
            self.timeouts.heartbeat
        };
        let call = self
            .transport
            .send(&self.node, message_type::APPEND_ENTRIES, encode(&request)?, timeout);
        let response = call.await.map_err(io::Error::other)?;
        decode::<AppendResponse>(&response)?.into_result(request.range())
    }

    /// The results end with the requests, or after the first error or refusal.
    pub(super) fn append_all(self, input: Requests) -> BoxStream<'static, io::Result<AppendResult<TypeConfig>>> {
        let series = Box::new(Series {
            follower: self,
            input: input.fuse(),
            stage: Stage::FirstRequest,
        });
        Box::pin(stream::unfold(Some(series), |series| async {
            let mut series = series?;
            let result = series.next_result().await.transpose()?;
            let goes_on = matches!(result, Ok(Ok(_)));
            Some((result, goes_on.then_some(series)))
        }))
    }

    fn open_stream(self) -> BoxFuture<'static, T::Stream> {
        Box::pin(async move {
            let mut backoff = FIRST_RETRY;
            loop {
                match self.transport.open_stream(&self.node).await {
                    Ok(stream) => return stream,
                    Err(error) => tracing::debug!(%error, "no stream; sending entries in single calls"),
                }
                #[expect(clippy::disallowed_methods, reason = "backoff")]
                sleep(backoff).await;
                backoff = (backoff * 2).min(MAX_RETRY);
            }
        })
    }
}

impl<T: Transport> Series<T> {
    async fn next_result(&mut self) -> io::Result<Option<AppendResult<TypeConfig>>> {
        if let Stage::Opening(opening) = &mut self.stage
            && opening.is_finished()
        {
            self.stage = Stage::Streaming(Pipeline::new(opening.await?, self.follower.timeouts.clone()));
        }
        if let Stage::Streaming(pipeline) = &mut self.stage {
            return pipeline.next_result(&mut self.input).await;
        }

        let Some(request) = self.input.next().await else {
            return Ok(None);
        };
        match self.stage {
            Stage::FirstRequest => self.stage = Stage::SecondRequest,
            Stage::SecondRequest => {
                let opening = tokio::spawn(self.follower.clone().open_stream());
                self.stage = Stage::Opening(AbortOnDropHandle::new(opening));
            }
            Stage::Opening(_) | Stage::Streaming(_) => {}
        }
        self.follower.append(request.into()).await.map(Some)
    }
}
