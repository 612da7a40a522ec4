//! The loop that reads each other node to its end once a second. No node waits for the round of another.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use portcullis_model::auth::{CopyPage, CopyRequest, Origin};
use tokio::time::{Instant, MissedTickBehavior, interval, timeout_at};

use super::links::{Links, PageRequest};
use super::pace::INTERVAL;
use super::peers::{Answer, Peer, SILENCE};
use super::progress::{Moment, Progress};
use crate::login::caches::LoginCaches;

/// A node that starts waits at most this long for the entries of the others.
const MAX_START_DELAY: Duration = Duration::from_secs(10);
const START_CHECK_INTERVAL: Duration = Duration::from_millis(10);
/// The log names a node after this many failures in a row, which a restart does not reach.
const LOGGED_FAILURE: u32 = 8;

impl LoginCaches {
    pub(in crate::login) async fn copy_from_all(&self, links: &dyn Links) {
        let mut loops = FuturesUnordered::new();
        let mut followed: Vec<Arc<Peer>> = Vec::new();
        let mut ticks = interval(INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                _ = ticks.tick() => {}
                Some(()) = loops.next() => {}
            }
            self.peers.set_members(&links.others());
            let members = self.peers.all();
            for peer in &members {
                if !followed.iter().any(|known| Arc::ptr_eq(known, peer)) {
                    loops.push(self.keep_copying_from(links, Arc::clone(peer)));
                }
            }
            followed = members;
        }
    }

    async fn keep_copying_from(&self, links: &dyn Links, peer: Arc<Peer>) {
        while self.peers.has(&peer) {
            let started = Instant::now();
            self.run_round(links, &peer).await;
            let next = started + peer.state.lock().pace.interval();
            let _is_early = timeout_at(next, peer.restarted.notified()).await;
        }
    }

    /// Runs one round with each node, one after the other.
    #[cfg(test)]
    pub(in crate::login) async fn copy_once(&self, links: &dyn Links) {
        self.peers.set_members(&links.others());
        for peer in self.peers.all() {
            self.run_round(links, &peer).await;
        }
    }

    /// Returns when each node has been read once, or does not answer.
    pub(in crate::login) async fn wait_for_first_copies(&self, links: &dyn Links) {
        self.peers.set_members(&links.others());
        let started = Instant::now();
        let is_awaited = |peer: &Arc<Peer>| {
            let state = peer.state.lock();
            let is_silent = started.elapsed() > SILENCE && state.direct_source().is_none();
            !state.has_had_round && !is_silent
        };
        let mut ticks = interval(START_CHECK_INTERVAL);
        while started.elapsed() < MAX_START_DELAY && self.peers.all().iter().any(is_awaited) {
            ticks.tick().await;
        }
    }

    pub(in crate::login) async fn wait_for_all_logins(&self) {
        let mut ticks = interval(INTERVAL);
        while self.peers.is_first_copy_running() {
            ticks.tick().await;
        }
        self.has_all_logins.store(true, Ordering::Release);
    }

    pub(in crate::login) fn is_copying_logins(&self) -> bool {
        !self.has_all_logins.load(Ordering::Acquire) && self.peers.is_first_copy_running()
    }

    async fn run_round(&self, links: &dyn Links, peer: &Peer) {
        let is_complete = self.catch_up(links, peer, self.peers.now()).await;
        let mut state = peer.state.lock();
        state.has_had_round = true;
        state.is_prompt = is_complete;
    }

    /// Returns whether this node now has all that the other one had at `asked_at`. After an error, the next round continues there.
    pub(super) async fn catch_up(&self, links: &dyn Links, peer: &Peer, asked_at: Moment) -> bool {
        let mut progress = peer.progress.lock().await;
        if peer.state.lock().complete_as_of > asked_at {
            return true;
        }
        loop {
            let started = self.peers.now();
            let asked = self.next_request(links, peer, &mut progress);
            let key_id = asked.request.key_id.clone();
            let Some(mut page) = self.read_page(links, peer, asked).await else {
                return false;
            };

            page.name_sender();
            self.note_served_keys(peer, &page);
            progress.cursor = page.next;
            let has_more = page.has_more;
            let has_logins = page.has_same_key;
            self.merge(links.store(), &key_id, page);
            peer.state.lock().note_page(has_more);
            if has_more {
                continue;
            }
            if has_logins {
                peer.state.lock().complete_as_of = started;
            }
            return has_logins;
        }
    }

    fn next_request(&self, links: &dyn Links, peer: &Peer, progress: &mut Progress) -> PageRequest {
        let mut others = self.peers.all();
        others.retain(|other| other.id != peer.id);
        let sources: Vec<_> = others
            .iter()
            .filter_map(|other| other.state.lock().direct_source())
            .collect();
        let mut skipped = progress.skip(&sources, self.peers.now());
        skipped.push(self.run);

        let state = peer.state.lock();
        // The first answers of all nodes show whose entries the pages can leave out.
        let is_first = progress.cursor.run == Origin::default();
        let key = self.memory.key(links.store());
        PageRequest {
            node: peer.id,
            has_copies: state.complete_as_of > Moment::default() && sources.len() == others.len(),
            timeout: state.pace.timeout(),
            request: CopyRequest {
                node: links.own_id(),
                run: self.run,
                key_id: key.map(|key| key.id.clone()).unwrap_or_default(),
                cursor: progress.cursor,
                skipped,
                max_bytes: if is_first { 0 } else { state.pace.page_bytes() },
            },
        }
    }

    async fn read_page(&self, links: &dyn Links, peer: &Peer, asked: PageRequest) -> Option<CopyPage> {
        let wants_entries = asked.request.max_bytes > 0;
        let sent_at = Instant::now();
        let result = links.read(asked).await;

        let mut state = peer.state.lock();
        match result {
            Ok(page) => {
                let run = page.next.run;
                if state.last_answer.is_none_or(|answer| answer.run != run) {
                    state.complete_as_of = Moment::default();
                }
                state.last_answer = Some(Answer {
                    run,
                    at: Instant::now(),
                });
                state
                    .pace
                    .note_answer(sent_at.elapsed(), wants_entries && page.has_more);
                Some(page)
            }
            Err(error) => {
                state.last_answer = None;
                state.pace.note_failure(sent_at.elapsed());
                if state.pace.failures() == LOGGED_FAILURE {
                    tracing::warn!(
                        node = peer.id,
                        error,
                        "login records not copied, asking the other nodes"
                    );
                }
                None
            }
        }
    }
}
