//! Copies remembered logins at once: when a question may lack one, and when a login changes the rights of its names.
//!
//! A broker can ask one node right after a login at another. Its nodes are usually near each other, so the wait is for the near
//! nodes, and for those that have lately served the same API key.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use portcullis_cluster::request;
use portcullis_model::auth::{BoxFuture, CopyPage, LoginEntry};
use tokio::time::timeout;

use super::links::ClusterLinks;
use super::peers::Peer;
use crate::login::caches::LoginCaches;
use crate::permissions::operator_digest;

/// How long a question or a login waits for the other nodes.
const QUESTION_TIMEOUT: Duration = Duration::from_millis(100);
/// The longest round trip to a near node.
const NEAR: Duration = Duration::from_millis(30);
/// A node counts as serving a key for this time after a login with it.
const SERVES_FOR: Duration = Duration::from_secs(3600);
const MAX_SERVED_KEYS: usize = 4096;

impl LoginCaches {
    /// Gets the logins that the other nodes have allowed until now. Returns whether there is a node to ask.
    ///
    /// `operator` is the id of the caller's API key.
    pub(in crate::login) fn fetch_logins<'a>(
        &'a self,
        links: ClusterLinks<'a>,
        operator: &'a str,
    ) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            let asked_at = self.peers.now();
            let rounds = self.awaited_peers(operator).into_iter().map(|peer| async move {
                let round = timeout(QUESTION_TIMEOUT, self.catch_up(&links, &peer, asked_at)).await;
                peer.state.lock().is_prompt = round == Ok(true);
            });
            !join_all(rounds).await.is_empty()
        })
    }

    /// Gives the other nodes entries that they must have before the broker asks them about the client.
    pub(in crate::login) fn send_logins<'a>(
        &'a self,
        links: ClusterLinks<'a>,
        operator: &'a str,
        entries: Vec<LoginEntry>,
    ) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let Some(key) = self.memory.key(links.store) else {
                return;
            };
            let calls = self.awaited_peers(operator).into_iter().map(|peer| {
                let request = request::AddLogins {
                    key_id: key.id.clone(),
                    entries: entries.clone(),
                };
                async move {
                    let response = links.send(peer.id, request, QUESTION_TIMEOUT).await;
                    peer.state.lock().is_prompt = response.is_ok();
                }
            });
            join_all(calls).await;
        })
    }

    fn awaited_peers(&self, operator: &str) -> Vec<Arc<Peer>> {
        let mut peers = self.peers.all();
        peers.retain(|peer| {
            let state = peer.state.lock();
            let Some(round_trip) = state.pace.round_trip() else {
                return false;
            };
            let serves_key = || {
                let last_login = state.served_keys.get(&operator_digest(operator));
                last_login.is_some_and(|at| self.clock.now() < at.plus(SERVES_FOR))
            };
            state.is_prompt && (round_trip <= NEAR || round_trip < QUESTION_TIMEOUT && serves_key())
        });
        peers
    }

    pub(super) fn note_served_keys(&self, peer: &Peer, page: &CopyPage) {
        let served = &mut peer.state.lock().served_keys;
        for login in page.logins.iter().filter(|login| login.origin == page.next.run) {
            if served.len() >= MAX_SERVED_KEYS {
                served.clear();
            }
            let last = served.entry(login.entry.key.operator).or_default();
            *last = login.entry.written_at.max(*last);
        }
    }
}
