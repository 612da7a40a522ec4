//! While all connections to a server are busy, gathers the waiting commands. The next free connection sends them together.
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
use crate::pool::ConnectionPool;

/// Lookups in progress for each connection.
pub(super) const DEPTH: usize = 16;

type Caller = oneshot::Sender<Result<Reply, ProviderError>>;

pub(super) struct Pipeline {
    pub(super) pool: ConnectionPool<RedisConnector>,
    query_timeout: Duration,
    backlog: Mutex<Backlog>,
}

struct Backlog {
    free_connections: usize,
    /// Bounded by the limits of the authenticator.
    waiting: Vec<(Cmd, Caller)>,
}

/// The right to use a connection. It passes to the waiting commands when it is dropped.
struct Turn(Arc<Pipeline>);

impl Pipeline {
    pub(super) fn new(pool: ConnectionPool<RedisConnector>, connections: usize, query_timeout: Duration) -> Arc<Self> {
        let backlog = Mutex::new(Backlog {
            free_connections: connections,
            waiting: Vec::new(),
        });
        Arc::new(Self {
            pool,
            query_timeout,
            backlog,
        })
    }

    pub(super) async fn run(self: &Arc<Self>, command: Cmd) -> Result<Reply, ProviderError> {
        let turn = {
            let mut backlog = self.backlog.lock();
            if let Some(free) = backlog.free_connections.checked_sub(1) {
                backlog.free_connections = free;
                Ok((Turn(Arc::clone(self)), vec![command]))
            } else {
                // Drops the commands of logins that have timed out. Otherwise the queue would grow while the server hangs.
                if backlog.waiting.len() == backlog.waiting.capacity() {
                    backlog.waiting.retain(|(_, caller)| !caller.is_closed());
                }
                let (caller, reply) = oneshot::channel();
                backlog.waiting.push((command, caller));
                Err(reply)
            }
        };
        match turn {
            Ok((_turn, commands)) => self.pool.run(&commands).await.map(last),
            Err(reply) => reply
                .await
                .unwrap_or_else(|_| Err(unavailable("the lookup was interrupted"))),
        }
    }

    /// Takes the waiting commands, or gives the connection back if there are none.
    fn next_group(&self) -> Option<Vec<(Cmd, Caller)>> {
        let mut backlog = self.backlog.lock();
        backlog.waiting.retain(|(_, caller)| !caller.is_closed());
        if backlog.waiting.is_empty() {
            backlog.free_connections += 1;
            return None;
        }
        Some(std::mem::take(&mut backlog.waiting))
    }

    async fn send_groups(self: Arc<Self>, first: Vec<(Cmd, Caller)>) {
        let mut next = Some(first);
        while let Some(group) = next {
            let (commands, callers): (Vec<_>, Vec<_>) = group.into_iter().unzip();
            match self.send(&commands).await {
                Ok(replies) => callers
                    .into_iter()
                    .zip(replies)
                    .for_each(|(caller, reply)| drop(caller.send(Ok(reply)))),
                // The replies were too large. That must fail only the lookup that it is due to.
                Err(error) if error.reason == Reason::BackendBadResponse => {
                    for (command, caller) in commands
                        .into_iter()
                        .zip(callers)
                        .filter(|(_, caller)| !caller.is_closed())
                    {
                        let _ = caller.send(self.send(&vec![command]).await.map(last));
                    }
                }
                Err(error) => callers
                    .into_iter()
                    .for_each(|caller| drop(caller.send(Err(error.clone())))),
            }
            next = self.next_group();
        }
    }

    async fn send(&self, commands: &Vec<Cmd>) -> Result<Vec<Reply>, ProviderError> {
        let limit = self.query_timeout;
        let late = |_| {
            Err(ProviderError::new(
                Reason::BackendTimeout,
                format!("no response within {limit:?}"),
            ))
        };
        timeout(limit, self.pool.run(commands)).await.unwrap_or_else(late)
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        if let (Some(group), Ok(runtime)) = (self.0.next_group(), Handle::try_current()) {
            runtime.spawn(Arc::clone(&self.0).send_groups(group));
        }
    }
}
