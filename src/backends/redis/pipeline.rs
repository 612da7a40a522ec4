//! Gathers the commands of concurrent logins. The next free connection sends them together, which saves system calls on both sides.
//!
//! Redis runs one command after the other in any case, so a lookup waits no longer for those beside it.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use portcullis_model::auth::{ProviderError, Reason};
use redis::{Cmd, Value as Reply};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::connection::{RedisConnector, last};
use crate::backend::unavailable;
use crate::connections::pool::ConnectionPool;

/// Lookups in progress for each connection.
pub(super) const DEPTH: usize = 16;

struct WaitingCommand {
    command: Cmd,
    caller: oneshot::Sender<Result<Reply, ProviderError>>,
}

pub(super) struct Pipeline {
    pub(super) pool: ConnectionPool<RedisConnector>,
    connections: usize,
    query_timeout: Duration,
    backlog: Mutex<Backlog>,
}

struct Backlog {
    free_connections: usize,
    /// A task holds a connection, and will send the waiting commands when the other tasks have run.
    is_gathering: bool,
    /// The limits of the authenticator bound this list.
    waiting: Vec<WaitingCommand>,
}

/// The right to use a connection. It passes to the waiting commands when it is dropped.
struct ConnectionTurn {
    pipeline: Arc<Pipeline>,
}

enum Dispatch {
    /// No other command is under way, so the caller sends its command itself.
    Now { turn: ConnectionTurn, command: Cmd },
    /// The command waits for the next group.
    Queued(oneshot::Receiver<Result<Reply, ProviderError>>),
}

impl Pipeline {
    pub(super) fn new(pool: ConnectionPool<RedisConnector>, connections: usize, query_timeout: Duration) -> Arc<Self> {
        let backlog = Mutex::new(Backlog {
            free_connections: connections,
            is_gathering: false,
            waiting: Vec::new(),
        });
        Arc::new(Self {
            pool,
            connections,
            query_timeout,
            backlog,
        })
    }

    pub(super) async fn run(self: &Arc<Self>, command: Cmd) -> Result<Reply, ProviderError> {
        match self.dispatch(command) {
            Dispatch::Now { turn, command } => {
                let replies = self.pool.run(&vec![command]).await;
                drop(turn);
                replies.map(last)
            }
            Dispatch::Queued(reply) => reply
                .await
                .unwrap_or_else(|_| Err(unavailable("the lookup was interrupted"))),
        }
    }

    fn dispatch(self: &Arc<Self>, command: Cmd) -> Dispatch {
        let mut backlog = self.backlog.lock();
        if backlog.free_connections == self.connections {
            backlog.free_connections -= 1;
            let turn = ConnectionTurn {
                pipeline: Arc::clone(self),
            };
            return Dispatch::Now { turn, command };
        }

        // Drops the commands of logins that have timed out. Otherwise the queue would grow while the server hangs.
        if backlog.waiting.len() == backlog.waiting.capacity() {
            backlog.waiting.retain(|waiting| !waiting.caller.is_closed());
        }
        let (caller, reply) = oneshot::channel();
        backlog.waiting.push(WaitingCommand { command, caller });
        if backlog.free_connections > 0 && !backlog.is_gathering {
            backlog.free_connections -= 1;
            backlog.is_gathering = true;
            tokio::spawn(Arc::clone(self).gather_and_send());
        }
        Dispatch::Queued(reply)
    }

    async fn gather_and_send(self: Arc<Self>) {
        tokio::task::yield_now().await;
        self.backlog.lock().is_gathering = false;
        if let Some(group) = self.next_group() {
            self.send_groups(group).await;
        }
    }

    /// Takes the waiting commands, or gives the connection back if there are none.
    fn next_group(&self) -> Option<Vec<WaitingCommand>> {
        let mut backlog = self.backlog.lock();
        backlog.waiting.retain(|waiting| !waiting.caller.is_closed());
        if backlog.waiting.is_empty() {
            backlog.free_connections += 1;
            return None;
        }
        Some(std::mem::take(&mut backlog.waiting))
    }

    async fn send_groups(self: Arc<Self>, first: Vec<WaitingCommand>) {
        let mut next = Some(first);
        while let Some(group) = next {
            self.send_group(group).await;
            next = self.next_group();
        }
    }

    async fn send_group(&self, group: Vec<WaitingCommand>) {
        let (commands, callers): (Vec<_>, Vec<_>) = group
            .into_iter()
            .map(|waiting| (waiting.command, waiting.caller))
            .unzip();
        match self.send(&commands).await {
            Ok(replies) => {
                for (caller, reply) in callers.into_iter().zip(replies) {
                    let _ = caller.send(Ok(reply));
                }
            }
            // The replies were too large. Each command is repeated alone, so that only the large one fails.
            Err(error) if error.reason == Reason::BackendBadResponse => {
                for (command, caller) in commands.into_iter().zip(callers) {
                    if !caller.is_closed() {
                        let reply = self.send(&vec![command]).await.map(last);
                        let _ = caller.send(reply);
                    }
                }
            }
            Err(error) => {
                for caller in callers {
                    let _ = caller.send(Err(error.clone()));
                }
            }
        }
    }

    async fn send(&self, commands: &Vec<Cmd>) -> Result<Vec<Reply>, ProviderError> {
        let limit = self.query_timeout;
        let Ok(replies) = timeout(limit, self.pool.run(commands)).await else {
            let why = format!("no response within {limit:?}");
            return Err(ProviderError::new(Reason::BackendTimeout, why));
        };
        replies
    }
}

impl Drop for ConnectionTurn {
    fn drop(&mut self) {
        if let Some(group) = self.pipeline.next_group()
            && let Ok(runtime) = Handle::try_current()
        {
            runtime.spawn(Arc::clone(&self.pipeline).send_groups(group));
        }
    }
}
