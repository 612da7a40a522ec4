//! Saves the message that only tells a follower of a commit, if the next entries follow soon and can carry the news.
//!
//! That halves the messages of a series of single writes. A write on its own is announced at once.

use std::time::Duration;

use futures_util::{Stream, StreamExt as _, stream};
use openraft::raft::AppendEntriesRequest;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use super::types::TypeConfig;

/// The longest delay of a notice.
const MAX_DELAY: Duration = Duration::from_millis(1);
/// Entries that follow a notice within this time are part of a series.
const SERIES_GAP: Duration = Duration::from_millis(2);
/// After a forwarded request, no notice is delayed for this time. Its follower waits until it has applied the entry.
const URGENT_FOR: Duration = Duration::from_millis(5);

type AppendRequest = AppendEntriesRequest<TypeConfig>;

/// Decides which notices are sent, for all followers.
#[derive(Clone)]
pub(super) struct CommitNotices {
    urgent_until: watch::Sender<Instant>,
}

struct FollowerRequests<S> {
    input: stream::Fuse<S>,
    urgent_until: watch::Receiver<Instant>,
    /// When the first notice since the last entries was ready.
    noticed_at: Option<Instant>,
    is_series: bool,
}

impl CommitNotices {
    pub(super) fn new() -> Self {
        Self {
            urgent_until: watch::Sender::new(Instant::now()),
        }
    }

    pub(super) fn hurry(&self) {
        self.urgent_until.send_replace(Instant::now() + URGENT_FOR);
    }

    /// The requests for one follower, without the notices that a later request replaces.
    pub(super) fn thin_out<S: Stream<Item = AppendRequest> + Unpin>(
        &self,
        input: S,
    ) -> impl Stream<Item = AppendRequest> + use<S> {
        let requests = FollowerRequests {
            input: input.fuse(),
            urgent_until: self.urgent_until.subscribe(),
            noticed_at: None,
            is_series: false,
        };
        stream::unfold(requests, |mut requests| async {
            Some((requests.next().await?, requests))
        })
    }
}

impl<S: Stream<Item = AppendRequest> + Unpin> FollowerRequests<S> {
    async fn next(&mut self) -> Option<AppendRequest> {
        let mut request = self.input.next().await?;
        while request.entries.is_empty() {
            let now = Instant::now();
            let end = *self.noticed_at.get_or_insert(now) + MAX_DELAY;
            if !self.is_series || now >= end || now < *self.urgent_until.borrow_and_update() {
                return Some(request);
            }
            tokio::select! {
                biased;
                Some(next) = self.input.next() => request = next,
                _ = self.urgent_until.changed() => return Some(request),
                () = sleep_until(end) => return Some(request),
            }
        }
        if let Some(noticed_at) = self.noticed_at.take() {
            self.is_series = noticed_at.elapsed() <= SERIES_GAP;
        }
        Some(request)
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt as _;
    use openraft::entry::RaftEntry as _;
    use tokio::sync::mpsc::unbounded_channel;
    use tokio_stream::wrappers::UnboundedReceiverStream;

    use super::*;
    use crate::raft::types::{LogId, RaftEntry, Vote};

    #[tokio::test(start_paused = true)]
    async fn a_notice_waits_only_within_a_series_and_unless_a_follower_needs_it() {
        let (notices, (sender, input)) = (CommitNotices::new(), unbounded_channel());
        let mut sent = pin!(notices.thin_out(UnboundedReceiverStream::new(input)));
        let offer = |entries: usize| {
            let vote = Vote::new_committed(1, 1);
            let entries = vec![RaftEntry::new_blank(LogId::new(vote.leader_id, 1)); entries];
            sender
                .send(AppendRequest {
                    vote,
                    prev_log_id: None,
                    leader_commit: None,
                    entries,
                })
                .unwrap();
        };
        let mut ready = || {
            sent.next()
                .now_or_never()
                .flatten()
                .map(|request| request.entries.len())
        };
        // The first notice goes at once. The entries after it begin a series, in which entries replace a notice.
        for (entries, expected) in [
            (1, Some(1)),
            (0, Some(0)),
            (1, Some(1)),
            (0, None),
            (2, Some(2)),
            (0, None),
        ] {
            offer(entries);
            assert_eq!(ready(), expected);
        }
        tokio::time::advance(MAX_DELAY).await;
        assert_eq!(ready(), Some(0));
        for (entries, expected) in [(1, Some(1)), (0, None)] {
            offer(entries);
            assert_eq!(ready(), expected);
        }
        notices.hurry();
        assert_eq!(ready(), Some(0));
        tokio::time::advance(2 * URGENT_FOR).await;
        for entries in [1, 0] {
            offer(entries);
            assert_eq!(ready(), Some(entries));
        }
    }
}
