//! Copies remembered logins between the nodes: every second, at once when a question needs them, and at once when a login changes rights.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use portcullis_cluster::{Cluster, request};
use portcullis_model::auth::{BoxFuture, LoginCursor, LoginEntry, LoginPage};
use portcullis_store::{Store, TICKETS_VERSION};
use tokio::time::{Instant, timeout};

use super::caches::{INTERVAL, LoginCaches, ROUND_TIMEOUT};

/// How long a question or a login waits for the other nodes.
const QUESTION_TIMEOUT: Duration = Duration::from_millis(100);

/// The other nodes, by id.
#[derive(Default)]
pub(super) struct LoginSources(Mutex<BTreeMap<u64, Arc<LoginSource>>>);

#[derive(Default)]
struct LoginSource {
    /// Locked during a round, so that the questions which arrive meanwhile share the next one.
    progress: tokio::sync::Mutex<CopyProgress>,
    /// Whether the node's last round has ended in time. Questions wait only for such nodes.
    is_responsive: AtomicBool,
}

#[derive(Default)]
struct CopyProgress {
    cursor: LoginCursor,
    /// When the last complete round began.
    complete_as_of: Option<Instant>,
}

impl LoginSources {
    fn all(&self) -> Vec<(u64, Arc<LoginSource>)> {
        let sources = self.0.lock();
        sources.iter().map(|(id, source)| (*id, Arc::clone(source))).collect()
    }

    fn set_nodes(&self, ids: &[u64]) {
        let mut sources = self.0.lock();
        sources.retain(|id, _| ids.contains(id));
        for id in ids {
            sources.entry(*id).or_default();
        }
    }
}

impl LoginCaches {
    /// The next remembered logins for another node, and the run of this one.
    pub fn login_page(&self, store: &Store, cursor: &LoginCursor) -> Result<(u64, LoginPage), String> {
        self.require_key(store, &cursor.key_id)?;
        let position = if cursor.run == self.run { cursor.position } else { 0 };
        Ok((self.run, self.memory.table.page(position, !cursor.has_copies)))
    }

    /// Copies the new logins of each of these nodes.
    pub(super) async fn copy_logins(&self, cluster: &Cluster, store: &Store, nodes: &[u64]) {
        if store.cluster_version() < TICKETS_VERSION {
            return;
        }
        self.login_sources.set_nodes(nodes);
        let asked_at = Instant::now();
        let rounds = self.login_sources.all().into_iter().map(|(id, source)| async move {
            let is_complete = self.copy_logins_from(cluster, store, id, &source, asked_at).await;
            source.is_responsive.store(is_complete, Ordering::Relaxed);
        });
        join_all(rounds).await;
    }

    /// Gets the logins that the other nodes have allowed until now. A broker can ask one node right after a login at another.
    ///
    /// Returns whether there is a node to ask.
    pub(super) fn fetch_logins<'a>(&'a self, cluster: &'a Cluster, store: &'a Store) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            let asked_at = Instant::now();
            let mut sources = self.login_sources.all();
            sources.retain(|(_, source)| source.is_responsive.load(Ordering::Relaxed));
            let rounds = sources.iter().map(|(id, source)| async move {
                let round = timeout(
                    QUESTION_TIMEOUT,
                    self.copy_logins_from(cluster, store, *id, source, asked_at),
                );
                source.is_responsive.store(round.await == Ok(true), Ordering::Relaxed);
            });
            !join_all(rounds).await.is_empty()
        })
    }

    /// Gives the other nodes entries that they must have before the broker asks them about the client.
    pub(super) fn send_logins<'a>(
        &'a self,
        cluster: &'a Cluster,
        store: &'a Store,
        entries: Vec<LoginEntry>,
    ) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let Some(key) = self.memory.key(store) else {
                return;
            };
            let mut sources = self.login_sources.all();
            sources.retain(|(_, source)| source.is_responsive.load(Ordering::Relaxed));
            let calls = sources.iter().map(|(id, source)| {
                let request = request::AddLogins {
                    key_id: key.id.clone(),
                    entries: entries.clone(),
                };
                async move {
                    let response = cluster.send_to(Some(*id), request, QUESTION_TIMEOUT).await.pop();
                    source
                        .is_responsive
                        .store(matches!(response, Some((_, Ok(())))), Ordering::Relaxed);
                }
            });
            join_all(calls).await;
        })
    }

    /// Takes what [`Self::send_logins`] has sent.
    pub fn add_logins(&self, store: &Store, key_id: &str, entries: Vec<LoginEntry>) -> Result<(), String> {
        self.require_key(store, key_id)?;
        self.memory.table.merge(entries, self.clock.now());
        Ok(())
    }

    fn require_key(&self, store: &Store, key_id: &str) -> Result<(), String> {
        if self.memory.key(store).is_none_or(|key| key.id != key_id) {
            return Err("this node has another key for tickets".to_owned());
        }
        Ok(())
    }

    /// Returns whether this node now has all that the other one had at `asked_at`. After an error, the next round continues there.
    async fn copy_logins_from(
        &self,
        cluster: &Cluster,
        store: &Store,
        node: u64,
        source: &LoginSource,
        asked_at: Instant,
    ) -> bool {
        let mut progress = source.progress.lock().await;
        if progress.complete_as_of > Some(asked_at) {
            return true;
        }
        let started = Instant::now();
        while started.elapsed() < ROUND_TIMEOUT {
            let Some(key) = self.memory.key(store) else {
                return false;
            };
            progress.cursor.key_id.clone_from(&key.id);
            let request = request::ReadLogins {
                cursor: progress.cursor.clone(),
            };
            let Some((_, Ok((run, page)))) = cluster.send_to(Some(node), request, INTERVAL).await.pop() else {
                return false;
            };
            progress.cursor.run = run;
            progress.cursor.position = page.next;
            self.memory.table.merge(page.entries, self.clock.now());
            if !page.has_more {
                progress.cursor.has_copies = true;
                progress.complete_as_of = Some(started);
                return true;
            }
        }
        false
    }
}
