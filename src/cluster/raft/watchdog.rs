//! Background tasks of consensus: they watch the status, the disk and the API threads.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::time::Duration;
use std::{io, thread};

use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;
use portcullis_model::tasks::{VitalTask, run_blocking, supervise};
use portcullis_store::disk::Disk;
use portcullis_store::journal;
use portcullis_store::journal::Journal;
use tokio::runtime::Handle as Runtime;
use tokio::sync::watch;

use super::status::{Standing, best_successor, is_answering};
use super::types::Raft;

/// A leader that hangs for longer hands over the leadership, because its heartbeats would prevent the election of a working one.
const HAND_OVER_AFTER: Duration = Duration::from_secs(5);
/// So many checks in a row must find a successor, because disks that hang together do not recover at the same moment.
const SUCCESSOR_CHECKS: u32 = 6;
/// A node whose disk hangs for longer stops.
const STOP_AFTER: Duration = Duration::from_secs(30);
const WATCHDOG_INTERVAL: Duration = Duration::from_millis(500);
const DISK_INTERVAL: Duration = Duration::from_millis(250);

/// Watches the disk of the journal and the API threads. It has its own thread, because the threads of consensus may hang too.
pub(super) struct Watchdog {
    stop: SyncSender<()>,
}

impl Watchdog {
    /// Must run on the threads of consensus.
    pub(super) fn start(api_threads: Runtime, raft: &Raft, journal: &Journal) -> io::Result<Self> {
        let (stop, stopped) = sync_channel(1);
        let raft_threads = Runtime::current();
        let raft = raft.clone();
        let journal = journal.clone();
        let watch = move || {
            // Without this thread, a node whose disk hangs would keep running.
            let _vital = VitalTask("raft-watchdog");
            let _context = raft_threads.enter();
            run(ApiThreads::new(api_threads), &raft, &journal, &stopped);
        };
        thread::Builder::new().name("raft-watchdog".to_owned()).spawn(watch)?;
        Ok(Self { stop })
    }

    pub(super) fn stop(&self) {
        // If the channel is full, this was called before.
        let _ = self.stop.try_send(());
    }
}

fn run(mut api_threads: ApiThreads, raft: &Raft, journal: &Journal, stopped: &Receiver<()>) {
    let mut checks_with_successor = 0_u32;
    let mut stall = DiskStall::default();
    while stopped.recv_timeout(WATCHDOG_INTERVAL) == Err(RecvTimeoutError::Timeout) {
        let disk_hangs = stall.without_pauses(journal.stalled_for());
        if disk_hangs > STOP_AFTER {
            journal::stop_process(&format!("its disk has been hanging for {disk_hangs:?}"));
        }
        let api_hangs = api_threads.blocked_for();
        if raft.metrics().borrow_watched().state != ServerState::Leader {
            continue;
        }
        let candidate = answering_successor(raft);
        checks_with_successor = if candidate.is_some() {
            checks_with_successor.saturating_add(1)
        } else {
            0
        };
        let is_steady = checks_with_successor >= SUCCESSOR_CHECKS;
        let successor = if is_steady { candidate } else { None };
        if disk_hangs > HAND_OVER_AFTER {
            hand_over(raft, successor, "the disk of the journal hangs", disk_hangs);
        }
        if api_hangs > HAND_OVER_AFTER {
            hand_over(raft, successor, "the API threads are blocked", api_hangs);
        }
    }
}

/// Counts the checks that have found a write of the journal waiting.
#[derive(Default)]
struct DiskStall {
    checks: u32,
}

impl DiskStall {
    /// A write also waits while this process or its machine is paused, but that says nothing about the disk. Must be called once
    /// per [`WATCHDOG_INTERVAL`].
    fn without_pauses(&mut self, waited: Duration) -> Duration {
        self.checks = if waited < WATCHDOG_INTERVAL {
            1
        } else {
            self.checks.saturating_add(1)
        };
        waited.min(WATCHDOG_INTERVAL * self.checks)
    }
}

/// Checks whether the API runtime still runs tasks.
struct ApiThreads {
    runtime: Runtime,
    /// Set by a task on that runtime.
    has_run: Arc<AtomicBool>,
    /// Checks since that task was spawned. They are counted instead of the time, which also passes while the process is paused.
    checks: u32,
}

impl ApiThreads {
    fn new(runtime: Runtime) -> Self {
        let has_run = Arc::new(AtomicBool::new(true));
        Self {
            runtime,
            has_run,
            checks: 0,
        }
    }

    /// Returns how long the runtime has run no task. Must be called once per [`WATCHDOG_INTERVAL`].
    fn blocked_for(&mut self) -> Duration {
        if self.has_run.swap(false, Ordering::Relaxed) {
            let has_run = Arc::clone(&self.has_run);
            self.runtime
                .spawn(async move { has_run.store(true, Ordering::Relaxed) });
            self.checks = 0;
        } else {
            self.checks = self.checks.saturating_add(1);
            if WATCHDOG_INTERVAL * self.checks == HAND_OVER_AFTER {
                tracing::error!("the API threads are blocked: this node answers no requests");
            }
        }
        WATCHDOG_INTERVAL * self.checks
    }
}

/// If a write hangs on all nodes, as on shared storage, no voter answers, and none could take over.
fn answering_successor(raft: &Raft) -> Option<u64> {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    best_successor(&metrics).filter(|voter| is_answering(&metrics, *voter))
}

fn hand_over(raft: &Raft, to: Option<u64>, why: &'static str, blocked: Duration) {
    let Some(to) = to else {
        tracing::warn!(why, ?blocked, "no other node can take over the leadership");
        return;
    };
    tracing::warn!(why, ?blocked, to, "handing over the leadership");
    let raft = raft.clone();
    tokio::spawn(async move {
        if let Err(error) = raft.trigger().transfer_leader(to).await {
            tracing::warn!(%error, "cannot hand over the leadership");
        }
    });
}

/// Counts the changes of the role, the leader and the members, and logs those of the leader.
pub(super) fn watch_status(raft: &Raft) -> watch::Receiver<u64> {
    let (changes, receiver) = watch::channel(0);
    tokio::spawn(supervise(
        "raft-status",
        (raft.metrics(), changes),
        |(mut metrics, changes)| async move {
            let mut last = Standing::of(&metrics.borrow_and_update());
            while metrics.changed().await.is_ok() {
                let standing = Standing::of(&metrics.borrow_and_update());
                if standing == last {
                    continue;
                }
                if standing.leader != last.leader || standing.term != last.term {
                    log_leader(&standing);
                }
                last = standing;
                changes.send_modify(|count| *count += 1);
            }
        },
    ));
    receiver
}

fn log_leader(standing: &Standing) {
    let role = standing.role;
    let term = standing.term;
    match standing.leader {
        Some(leader) => tracing::info!(leader, term, ?role, "the cluster has a leader"),
        None => tracing::warn!(term, ?role, "the cluster has no leader: writes wait for an election"),
    }
}

/// Keeps the free space and the reserve file up to date.
pub(super) async fn update_disk(disk: Disk) {
    let mut ticks = tokio::time::interval(DISK_INTERVAL);
    loop {
        ticks.tick().await;
        let disk = disk.clone();
        run_blocking(move || disk.update()).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_of_the_process_is_no_hanging_disk() {
        let mut stall = DiskStall::default();
        stall.without_pauses(Duration::ZERO);
        assert!(stall.without_pauses(2 * STOP_AFTER) < HAND_OVER_AFTER);

        stall.without_pauses(Duration::ZERO);
        let hangs = (1..=61).map(|check| stall.without_pauses(WATCHDOG_INTERVAL * check));
        assert!(hangs.max() > Some(STOP_AFTER));
    }
}
