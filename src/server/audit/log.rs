//! Collects events in memory and writes them in batches, so that no call waits for the disk.

use std::collections::BTreeMap;
use std::io;
use std::io::Write as _;
use std::path::PathBuf;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use parking_lot::Mutex;
use portcullis_client::pb::peer::v1::{AuditQuery, AuditStatus};
use portcullis_client::pb::timestamp;
use portcullis_model::auth::{Clock, ClusterKey, Instant};
use portcullis_model::tasks::run_blocking;
use portcullis_store::Actor;
use serde::{Deserialize, Serialize};

use super::files::AuditFiles;
use super::{AuditEvent, AuditOutcome};

const MAX_WAITING: usize = 10_000;
const FLUSH_INTERVAL: Duration = Duration::from_millis(200);
/// Calls without a valid key are summed up for this time, and for this many addresses. Further addresses share one sum.
const SUM_INTERVAL: Duration = Duration::from_secs(60);
const MAX_ADDRESSES: usize = 100;
/// Each address has a sum for each method and reason, up to this many. Further ones share one sum.
const MAX_SUMS_OF_ADDRESS: usize = 8;
/// Texts that a caller chooses are cut off at this length.
const MAX_TEXT_BYTES: usize = 300;
/// Batches that wait for standard output.
const MAX_EXPORTS: usize = 16;

/// The section `audit` of the configuration.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Settings {
    on_failure: OnAuditFailure,
    export: AuditExport,
}

impl Settings {
    /// Whether calls go on when their events are lost.
    pub fn drops_events(&self) -> bool {
        self.on_failure != OnAuditFailure::Refuse
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum OnAuditFailure {
    #[default]
    Refuse,
    Drop,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum AuditExport {
    #[default]
    #[serde(rename = "")]
    None,
    Stdout,
}

/// Returns the key of the MACs; `None` while the node is sealed.
type AuditKey = Box<dyn Fn() -> Option<ClusterKey> + Send + Sync>;

pub struct AuditLog {
    pub(super) node: u64,
    pub(super) clock: Arc<dyn Clock>,
    on_failure: OnAuditFailure,
    key: AuditKey,
    queue: Mutex<EventQueue>,
    files: Mutex<AuditFiles>,
    export: Option<mpsc::SyncSender<String>>,
}

#[derive(Default)]
struct EventQueue {
    events: Vec<AuditEvent>,
    sums: BTreeMap<String, AddressSums>,
    status: AuditStatus,
    /// Lost events that the files already mention.
    recorded_losses: u64,
}

/// The calls without a valid key from one address.
struct AddressSums {
    first_call: Instant,
    /// There is one sum for each method and reason. Its first call is recorded at once, and not counted.
    sums: Vec<AuditEvent>,
}

impl EventQueue {
    /// Adds a call without a valid key to its sum. Returns the event if it starts a new sum, and so must be recorded now.
    fn add_to_sum(&mut self, mut event: AuditEvent, now: Instant) -> Option<AuditEvent> {
        if self.sums.len() >= MAX_ADDRESSES && !self.sums.contains_key(&event.address) {
            event.address = "other addresses".to_owned();
        }
        let of_address = self.sums.entry(event.address.clone()).or_insert(AddressSums {
            first_call: now,
            sums: Vec::new(),
        });
        let sums = &mut of_address.sums;

        if sums.len() >= MAX_SUMS_OF_ADDRESS && !sums.iter().any(|sum| is_alike(sum, &event)) {
            event.method = "other methods".to_owned();
            event.reason.clear();
        }
        if let Some(sum) = sums.iter_mut().find(|sum| is_alike(sum, &event)) {
            event.count = sum.count + 1;
            *sum = event;
            return None;
        }
        sums.push(event.clone());
        Some(event)
    }
}

fn is_alike(sum: &AuditEvent, event: &AuditEvent) -> bool {
    sum.method == event.method && sum.reason == event.reason
}

fn cut_long_texts(event: &mut AuditEvent) {
    let texts = [
        &mut event.method,
        &mut event.chain,
        &mut event.authenticator,
        &mut event.name,
        &mut event.request_id,
    ];
    for text in texts {
        if text.len() > MAX_TEXT_BYTES {
            text.truncate(text.floor_char_boundary(MAX_TEXT_BYTES));
            text.shrink_to_fit();
        }
    }
}

/// Starts a thread that prints batches of lines, so that a blocked standard output does not delay the files.
fn start_export() -> mpsc::SyncSender<String> {
    let (sender, batches) = mpsc::sync_channel::<String>(MAX_EXPORTS);
    std::thread::spawn(move || {
        batches
            .iter()
            .try_for_each(|lines| io::stdout().write_all(lines.as_bytes()))
    });
    sender
}

impl AuditLog {
    pub fn new(settings: &Settings, folder: PathBuf, node: u64, clock: Arc<dyn Clock>, key: AuditKey) -> Arc<Self> {
        let export = match settings.export {
            AuditExport::None => None,
            AuditExport::Stdout => Some(start_export()),
        };
        Arc::new(Self {
            node,
            clock,
            on_failure: settings.on_failure,
            key,
            queue: Mutex::default(),
            files: Mutex::new(AuditFiles::new(folder, node)),
            export,
        })
    }

    /// Queues an event. Never blocks.
    pub fn record(&self, mut event: AuditEvent) {
        cut_long_texts(&mut event);
        // Failed sign-ins to an existing account have a name. Their rate is limited.
        let is_anonymous = event.actor.is_empty() && event.name.is_empty();
        let mut queue = self.queue.lock();
        if !is_anonymous || AuditOutcome::of(&event) == Some(AuditOutcome::Ok) {
            self.push(&mut queue, event);
        } else if let Some(first_of_sum) = queue.add_to_sum(event, self.clock.instant()) {
            self.push(&mut queue, first_of_sum);
        }
    }

    fn push(&self, queue: &mut EventQueue, mut event: AuditEvent) {
        if queue.status.waiting < MAX_WAITING as u64 {
            event.time = Some(timestamp(self.clock.now()));
            queue.events.push(event);
            queue.status.waiting += 1;
        } else {
            queue.status.lost += 1;
        }
    }

    pub fn status(&self) -> AuditStatus {
        self.queue.lock().status.clone()
    }

    /// Whether sensitive calls must be refused, because their events would be lost.
    pub fn refuses_calls(&self) -> bool {
        self.on_failure == OnAuditFailure::Refuse && self.queue.lock().status.waiting >= MAX_WAITING as u64
    }

    pub async fn keep_writing(self: Arc<Self>) {
        let mut ticks = tokio::time::interval(FLUSH_INTERVAL);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            let log = Arc::clone(&self);
            run_blocking(move || log.flush(SUM_INTERVAL)).await;
        }
    }

    /// Writes the waiting events, and the sums of at least this age. Blocking.
    pub fn flush(&self, age: Duration) {
        let Some(key) = (self.key)() else { return };
        let mut files = self.files.lock();
        let mut events = self.take_events(age);
        let written = files.append(&key, &mut events);
        let mut queue = self.queue.lock();
        queue.status.head = files.head();
        match written {
            Ok(lines) => {
                queue.status.waiting -= events.len() as u64;
                queue.status.error.clear();
                if !lines.is_empty()
                    && let Some(export) = &self.export
                    && export.try_send(lines).is_err()
                {
                    tracing::warn!(
                        events = events.len(),
                        "audit events not exported, because standard output is not read"
                    );
                }
            }
            Err(error) => {
                queue.events.splice(..0, events);
                let is_first_failure = queue.status.error.is_empty();
                queue.status.error = error.to_string();
                if is_first_failure {
                    tracing::error!(%error, "audit events not written");
                }
            }
        }
    }

    fn take_events(&self, age: Duration) -> Vec<AuditEvent> {
        let queue = &mut *self.queue.lock();
        let now = self.clock.instant();
        let due: Vec<_> = queue
            .sums
            .extract_if(.., |_, of_address| now.since(of_address.first_call) >= age)
            .flat_map(|(_, of_address)| of_address.sums)
            .collect();
        for sum in due {
            if sum.count > 0 {
                self.push(queue, sum);
            }
        }

        let count = queue.status.lost - queue.recorded_losses;
        if count > 0 && queue.events.len() < MAX_WAITING {
            queue.recorded_losses += count;
            self.push(
                queue,
                AuditEvent {
                    actor: Actor::SYSTEM_NAME.into(),
                    method: "LostEvents".into(),
                    outcome: AuditOutcome::Failed.into(),
                    count,
                    ..AuditEvent::default()
                },
            );
        }
        // The next batch is mostly as large, and growing would copy each event again.
        let next = Vec::with_capacity(queue.events.len());
        std::mem::replace(&mut queue.events, next)
    }

    /// The matching lines, newest first, and the sequence number from which a watch continues. Blocking.
    pub fn read(&self, query: AuditQuery) -> io::Result<(Vec<String>, u64)> {
        self.current_files()?
            .search(&query.filter.unwrap_or_default(), query.after.get(&self.node).copied())
    }

    /// The number of events, and what is wrong with the files. Blocking.
    pub fn verify(&self, checkpoints: &[String]) -> io::Result<(u64, Vec<String>)> {
        self.current_files()?.verify(&self.require_key()?, checkpoints)
    }

    fn require_key(&self) -> io::Result<ClusterKey> {
        (self.key)().ok_or_else(|| io::Error::other("the node is sealed"))
    }

    /// Writes the waiting events and returns a copy of the handle, so that long reads do not delay writes.
    fn current_files(&self) -> io::Result<AuditFiles> {
        self.require_key()?;
        self.flush(SUM_INTERVAL);
        Ok(self.files.lock().clone())
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use portcullis_model::auth::TestClock;

    use super::*;
    use crate::audit::{AuditClass, parse_event};

    fn log_in(folder: PathBuf) -> Arc<AuditLog> {
        AuditLog::new(
            &Settings::default(),
            folder,
            1,
            Arc::new(TestClock::at(1)),
            Box::new(|| Some(ClusterKey::new([1; 32]))),
        )
    }

    fn event(actor: &str, address: usize) -> AuditEvent {
        AuditEvent {
            actor: actor.into(),
            address: address.to_string(),
            outcome: AuditOutcome::Denied.into(),
            ..AuditEvent::default()
        }
    }

    fn newest(log: &AuditLog) -> AuditEvent {
        parse_event(&log.read(AuditQuery::default()).unwrap().0[0]).unwrap()
    }

    #[test]
    fn calls_without_a_key_are_summed_up() {
        let folder = tempfile::tempdir().unwrap();
        let log = log_in(folder.path().into());
        (0..2000).for_each(|call| log.record(event("", call / 2)));
        assert_eq!(log.status().waiting, 101);
        log.flush(Duration::ZERO);
        assert_eq!((&*newest(&log).address, newest(&log).count), ("other addresses", 1799));
    }

    #[test]
    fn a_sum_counts_only_calls_of_its_own_method() {
        let folder = tempfile::tempdir().unwrap();
        let log = log_in(folder.path().into());
        let call = |method: &str| {
            log.record(AuditEvent {
                method: method.into(),
                ..event("", 1)
            })
        };
        (0..16).for_each(|_| call("Nodes/ListNodes"));
        call("POST /setup");
        (0..100).for_each(|number| call(&number.to_string()));
        log.flush(Duration::ZERO);
        let lines = log.read(AuditQuery::default()).unwrap().0;
        let events: Vec<_> = lines.iter().filter_map(|line| parse_event(line)).collect();
        let counts = |method: &str| {
            events
                .iter()
                .filter(|event| event.method == method)
                .map(|event| event.count)
                .collect::<Vec<_>>()
        };
        assert_eq!(
            ["POST /setup", "Nodes/ListNodes", "other methods"].map(counts),
            [vec![0], vec![15, 0], vec![93, 0]]
        );
    }

    #[test]
    fn events_wait_while_the_files_cannot_be_written_and_losses_are_recorded() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("audit");
        std::fs::write(&path, "").unwrap();
        let log = log_in(path.clone());
        (0..MAX_WAITING + 5).for_each(|_| log.record(event("ann", 1)));
        log.flush(SUM_INTERVAL);
        assert!(log.refuses_calls() && !log.status().error.is_empty());
        std::fs::remove_file(path).unwrap();
        log.flush(SUM_INTERVAL);
        assert!(!log.refuses_calls() && log.status().error.is_empty());
        assert_eq!((newest(&log).sequence, newest(&log).count), (10_001, 5));
    }

    #[test]
    fn a_call_that_is_cancelled_leaves_its_event() {
        let folder = tempfile::tempdir().unwrap();
        let log = log_in(folder.path().into());
        log.record_call(AuditClass::Change, Box::default(), std::future::pending::<()>())
            .now_or_never();
        assert_eq!(newest(&log).outcome, "cancelled");
    }
}
