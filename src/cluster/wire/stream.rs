//! A lasting call that carries messages of consensus to one node, and their responses back in the same order.

use std::time::Duration;

use bytes::Bytes;
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::Streaming;

use super::channel::{ChannelTarget, Traffic};
use super::pb::peer::v1 as pb;
use super::peer::{PeerError, PeerNode, Peers, error_of, receive, unreachable};

/// A new connection and the call take three round trips, which can wait behind other data on a thin link.
const OPEN_TIMEOUT: Duration = Duration::from_secs(10);

/// The call ends when this is dropped. After an error it is of no further use.
pub trait AppendStream: Send {
    /// Queues a message. The caller must limit how many are unanswered.
    fn send(&mut self, payload: Bytes) -> Result<(), PeerError>;

    /// Waits for the next response. Cancelling the wait loses nothing.
    fn response(&mut self) -> impl Future<Output = Result<Bytes, PeerError>> + Send;

    /// Gives up the connection after a timeout, because it is dead or still carries the abandoned data.
    fn abandon(&mut self);
}

pub struct PeerStream {
    peers: Peers,
    to: PeerNode,
    /// The address and the keys with which the call was opened.
    target: ChannelTarget,
    requests: mpsc::UnboundedSender<pb::AppendMessage>,
    responses: Streaming<pb::RaftResponse>,
}

impl PeerStream {
    pub(super) async fn open(peers: Peers, to: PeerNode) -> Result<Self, PeerError> {
        let target = peers.channels.target(peers.current(&to));
        let (requests, queue) = mpsc::unbounded_channel();
        let mut client = peers.client(&to, Traffic::Appends);
        let opened = receive(&to, OPEN_TIMEOUT, client.append(UnboundedReceiverStream::new(queue))).await;
        let responses = opened.inspect_err(|_| peers.channels.close(to.id, Traffic::Appends))?;
        Ok(Self {
            peers,
            to,
            target,
            requests,
            responses,
        })
    }

    fn ended(&self) -> PeerError {
        unreachable(&self.to, "its stream has ended".to_owned())
    }
}

impl AppendStream for PeerStream {
    fn send(&mut self, payload: Bytes) -> Result<(), PeerError> {
        // A replaced key may be stolen, so a connection that was opened with it must carry no further entries.
        if self.peers.channels.target(self.peers.current(&self.to)) != self.target {
            return Err(unreachable(&self.to, "an address or a key has changed".to_owned()));
        }
        let caller = self.peers.caller(&self.to);
        self.requests
            .send(pb::AppendMessage { caller, payload })
            .map_err(|_| self.ended())
    }

    async fn response(&mut self) -> Result<Bytes, PeerError> {
        match self.responses.message().await {
            Ok(Some(response)) => Ok(response.payload),
            Ok(None) => Err(self.ended()),
            Err(status) => Err(error_of(&self.to, &status)),
        }
    }

    fn abandon(&mut self) {
        self.peers.channels.close(self.to.id, Traffic::Appends);
    }
}
